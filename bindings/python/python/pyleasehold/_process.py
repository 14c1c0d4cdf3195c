"""Releases locks when the interpreter exits, and separates a forked child from its parent."""

import atexit
import contextlib
import fcntl
import os
import re
import sys
import threading

from . import _native

# The time limit in seconds for closing the stores. A mirror waits 5 s for its replicas.
_MAX_EXIT_TIME = 6

_LOCK_FILE = re.compile(r"/\.leasehold/(locks/[0-9a-f]+|stage/[0-9a-f]+\.lock)$")

# The held locks with the threads that acquired them. Without this reference, the garbage collector
# would release a lock while the program still depends on it.
holders: dict[_native.Held, threading.Thread] = {}

_is_registered = False


def register_exit() -> None:
    """Makes this process close its stores when it exits."""
    global _is_registered
    # A forked child of `multiprocessing` runs its finalizers, but no inherited handler of `atexit`.
    if not _is_registered and "multiprocessing.util" in sys.modules:
        from multiprocessing import parent_process, util

        if parent_process():
            util.Finalize(None, _close, exitpriority=-100)
    _is_registered = True


@atexit.register
def _close() -> None:
    if not _is_registered:
        return
    # Another thread that is still running may work under its lock until the process has ended.
    others = set(threading.enumerate()) - {threading.current_thread()}
    idle = [held for held, thread in holders.copy().items() if thread not in others]
    releases = [call for held in idle if (call := held.release())]
    if not _native.close_stores(releases, _MAX_EXIT_TIME).wait():
        print("pyleasehold: a store did not close in time; its locks will expire", file=sys.stderr)


def _after_fork() -> None:
    global _is_registered
    if _is_registered:
        _is_registered = False
        _native.after_fork()
        holders.clear()
        _close_lock_files()


def _close_lock_files() -> None:
    """Closes the lock files that a child has inherited from stores in directories.

    A file lock lasts while any process has its descriptor. If the parent were killed during a write,
    the child would block other writers. The child never uses or drops the owners of the descriptors.
    """
    with contextlib.suppress(OSError):
        for descriptor in map(int, os.listdir("/dev/fd")):
            with contextlib.suppress(OSError):
                if _LOCK_FILE.search(_path_of(descriptor)):
                    os.close(descriptor)


def _path_of(descriptor: int) -> str:
    if sys.platform == "darwin":
        return os.fsdecode(fcntl.fcntl(descriptor, fcntl.F_GETPATH, bytes(1024)).partition(b"\0")[0])
    return os.readlink(f"/dev/fd/{descriptor}")


os.register_at_fork(after_in_child=_after_fork)
