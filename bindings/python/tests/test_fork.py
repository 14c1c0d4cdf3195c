"""A forked child works, and never renews or releases a lock of its parent."""

import asyncio
import contextlib
import fcntl
import gc
import json
import multiprocessing
import os
import signal
import socket
import subprocess
import sys
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import pyleasehold
from pyleasehold import Fenced, Store, Timeout, aio
from support import LONG_TTL, command, is_free, python, run_python, wait_until


def fork_under_a_lock(url: str) -> None:
    store, twin = pyleasehold.open(url), asyncio.run(aio.open(url))
    with store.lock("job", ttl=LONG_TTL) as held, store.election("job", ttl=LONG_TTL):
        data = held.fenced("data")
        if os.fork():
            assert os.wait()[1] == 0
            assert not is_free(store.lock("job")) and store.leader("job")
            assert (data.increment("count"), store.increment("count")) == (1, 3)
            return
        assert not held.valid
        with pytest.raises(Fenced, match="parent"):
            data.increment("count")
    del held, data
    gc.collect()
    # This needs a timer.
    with pytest.raises(Timeout):
        store.lock("job").acquire(0.5)
    if os.fork():
        assert os.wait()[1] == 0
    with store.lock("other"):
        asyncio.run(twin.increment("count"))


def test_descendants_work_and_leave_the_lock_held(url: str) -> None:
    run_python(fork_under_a_lock, url)


def leave_a_child(url: str) -> None:
    store = pyleasehold.open(url)
    store.lock("job", ttl=3).acquire()
    if os.fork():
        os._exit(0)
    with store.lock("job", ttl=LONG_TTL):
        print("acquired")


def test_lock_of_dead_parent_expires_beside_its_child(url: str) -> None:
    with python(leave_a_child, url) as parent:
        assert parent.read() == "acquired"


def die_during_a_write(path: str) -> None:
    store = pyleasehold.open(path, create=True)
    store.put("key", b"first")
    store.put("key", b"second")
    if not os.fork():
        input("started\n")
        return
    # Takes the file lock that a write holds for some microseconds.
    lock_files = [file.stat() for file in Path(path, ".leasehold/locks").iterdir()]
    for descriptor in map(int, os.listdir("/dev/fd")):
        with contextlib.suppress(OSError):
            if any(os.path.samestat(os.fstat(descriptor), file) for file in lock_files):
                fcntl.flock(descriptor, fcntl.LOCK_EX)
                os._exit(0)
    sys.exit("no lock file is open")


def test_child_keeps_no_file_lock_of_its_dead_parent(tmp_path: Path) -> None:
    with python(die_during_a_write, str(tmp_path)) as parent:
        assert (parent.read(), parent.wait()) == ("started", 0)
        pyleasehold.open(tmp_path).put("key", b"other")


def fork_beside_writers(url: str) -> None:
    store = pyleasehold.open(url)

    def write(count: int) -> None:
        # On a directory, the writers of one key wait for a mutex.
        for _ in range(count):
            store.increment(str(os.getpid()) if url.startswith("fs:") else str(uuid.uuid4()))

    for _ in range(8):
        threading.Thread(target=write, args=[sys.maxsize], daemon=True).start()
    for _ in range(10):
        if not os.fork():
            list(ThreadPoolExecutor(32).map(write, 32 * [1]))
            os._exit(0)
        assert os.wait()[1] == 0


def test_fork_during_calls_of_other_threads_works(url: str) -> None:
    run_python(fork_beside_writers, url)


def test_package_has_no_global_table_of_waiting_threads() -> None:
    # Cargo only warns if the patch with `std-locks` no longer applies, and the crash is rare.
    assert "parking_lot_core" not in (Path(__file__).parents[1] / "Cargo.lock").read_text()


def acquire(store: Store) -> None:
    store.lock("job", ttl=LONG_TTL).acquire()


def run_worker(url: str, method: str) -> None:
    multiprocessing.set_start_method(method)
    worker = multiprocessing.Process(target=acquire, args=[pyleasehold.open(url)])
    worker.start()
    worker.join()
    sys.exit(worker.exitcode)


@pytest.mark.parametrize("method", ["fork", "forkserver", "spawn"])
def test_worker_closes_its_session_at_exit(url: str, store: Store, method: str) -> None:
    run_python(run_worker, url, method)
    assert store.list("_locks/.sessions/") == []


def become_a_daemon(url: str) -> None:
    store = pyleasehold.open(url)
    with store.lock("job"):
        store.put("key", b"parent")
    if os.fork():
        assert os.wait()[1] == 0
        return
    os.closerange(3, 1024)
    # These sockets receive the numbers of the closed descriptors.
    pairs = [socket.socketpair() for _ in range(100)]
    for left, right in pairs:
        left.send(b"left")
        right.send(b"right")
    for opened in store, pyleasehold.open(url):
        with opened.lock("job"):
            opened.put("key", b"daemon")
    assert asyncio.run(asyncio.run(aio.open(url)).get("key")) == b"daemon"
    del opened, store
    gc.collect()
    for left, right in pairs:
        assert (left.recv(99, socket.MSG_DONTWAIT), right.recv(99, socket.MSG_DONTWAIT)) == (
            b"right",
            b"left",
        )


def test_daemon_works_and_keeps_its_descriptors(url: str) -> None:
    run_python(become_a_daemon, url)


def use_a_credential_process(endpoint: str, folder: str) -> None:
    key = {"Version": 1, "AccessKeyId": os.environ.pop("AWS_ACCESS_KEY_ID")}
    key["SecretAccessKey"] = os.environ.pop("AWS_SECRET_ACCESS_KEY")
    Path(folder, "config").write_text(f"[default]\ncredential_process = echo '{json.dumps(key)}'\n")
    os.environ["AWS_CONFIG_FILE"] = f"{folder}/config"
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    assert pyleasehold.open(f"s3://bucket?endpoint={endpoint}").get("missing") is None


def test_credential_process_works_without_sigchld(endpoint: str, tmp_path: Path) -> None:
    run_python(use_a_credential_process, endpoint, str(tmp_path))


def exit_without_closing(url: str) -> None:
    with pyleasehold.open(url).lock("job", ttl=1):
        os._exit(0)


def test_maintain_removes_the_session_of_an_ended_process(url: str, store: Store) -> None:
    run_python(exit_without_closing, url)
    with store.lock("other", ttl=LONG_TTL) as held:
        wait_until(lambda: not store.lock("job").locked())
        assert len(store.list("_locks/.sessions/")) == 2
        wait_until(lambda: b"removed 1 session" in subprocess.check_output(command(url, "maintain")))
        assert len(store.list("_locks/.sessions/")) == 1
    assert held.wait_ended() == "it was released"
