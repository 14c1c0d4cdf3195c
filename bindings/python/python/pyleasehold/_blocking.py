"""The blocking API. `aio` is its twin, and a test keeps their signatures and docstrings equal."""

from __future__ import annotations

import builtins
import os
import threading
from collections.abc import Callable, Coroutine
from types import EllipsisType
from typing import TypeVar

from . import _native
from ._base import BaseHeld, BaseLock, BaseStore, BaseTransaction, Leader
from .errors import Error

T = TypeVar("T")


def open(url: str | os.PathLike[str], *, node: str | None = None, create: bool = True) -> Store:
    """Opens a directory, a stack file, or a URL such as `s3://bucket/prefix`.

    `node` is the name that others see for this process; the default is the host name with the
    process ID. With `create=False`, a missing directory is an error. A bucket is never created.
    """
    store, call = Store._open(url, node, create)
    call.wait()
    return store


class Lock(BaseLock):
    """A lock, a semaphore or an election. It is a context manager, and is not reentrant."""

    def acquire(self, timeout: float | EllipsisType | None = ..., *, blocking: bool = True) -> Held:
        """Waits until the lock is acquired, or raises `Timeout`.

        `timeout` replaces that of the lock, and `blocking=False` means `timeout=0`. If the wait is
        interrupted or cancelled, nothing is held.
        """
        return Held(self._acquired(self._start(timeout, blocking).wait(), threading.current_thread()))

    def release(self) -> None:
        """Releases the caller's last acquisition, or else the only one of this object.

        Raises `Fenced` if another process has taken the lock away. After any other error, the lock
        is released in the background, or expires.
        """
        if call := self._release(threading.current_thread()):
            call.wait()

    def __enter__(self) -> Held:
        return self.acquire()

    def __exit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        try:
            self.release()
        except Error as failure:
            self._report(failure, raised)


class Held(BaseHeld):
    """An acquired lock, permit or leadership. It is renewed in the background."""

    def fenced(self, namespace: str) -> FencedStore:
        """Returns the keys under `namespace/` as a fenced store.

        Raises `InvalidInput` for a shared lock or a semaphore, whose holders would fence each other.
        """
        return FencedStore(self._held.fenced(namespace))

    def wait_ended(self, timeout: float | None = None) -> str | None:
        """Waits until the lock is lost or released, and returns the reason.

        Returns `None` if it is still held after `timeout` seconds.
        """
        return self._held.ended(timeout).wait()


class _Values:
    def get(self, key: str) -> bytes | None:
        """Reads a value. Returns `None` if the key does not exist."""
        return self._values().get(key).wait()

    def delete(self, key: str) -> None:
        """Deletes a value. The key does not have to exist."""
        self._values().delete(key).wait()

    def list(self, prefix: str = "") -> builtins.list[str]:
        """Returns the keys that start with `prefix`, in byte order.

        They include the records of Leasehold. If you delete these, two processes can hold one lock.
        """
        return self._values().list(prefix).wait()

    def increment(self, key: str, delta: int = 1) -> int:
        """Adds `delta` to a 64-bit counter, and returns the sum. A missing key counts as 0."""
        return self._values().increment(key, delta).wait()

    def update(self, key: str, change: Callable[[bytes | None], bytes | None]) -> bytes | None:
        """Replaces a value with `change(value)`, and returns the value that is stored then.

        `change` receives `None` for a missing key, and returns `None` to write nothing. It runs
        again if another writer was first, so it should have no side effects.
        """
        attempts = self._values().update(key)
        old = new = None
        while attempt := attempts.next(True, new).wait():
            (old,) = attempt
            new = change(old)
        return old if new is None else new

    def transaction(self, body: Callable[[Transaction], T]) -> T:
        """Applies all writes of `body` or none, and returns its result.

        `body` runs again if a key that it has read has changed, so it should have no side effects.
        A directory or a bucket needs the layer `atomic` in a stack file.
        """
        attempts = self._values().transaction()
        raised = None
        while attempt := attempts.next(raised is None, None).wait():
            try:
                result, raised = body(Transaction(*attempt)), None
                if isinstance(result, Coroutine):
                    result.close()
                    raise TypeError("the body of the transaction is asynchronous; use pyleasehold.aio")
            except Exception as error:
                # Values of different moments can be the cause. Then another attempt follows.
                raised = error
        if raised is not None:
            raise raised
        return result

    def _values(self) -> _native.Values:
        raise NotImplementedError


class Store(BaseStore[Lock], _Values):
    """A key-value store, returned by `open`. It can be shared by threads, forked and pickled."""

    _lock_type = Lock

    def put(
        self, key: str, value: bytes | bytearray, *, if_absent: bool = False, if_match: str | None = None
    ) -> str:
        """Writes a value, and returns its version.

        Raises `Conflict` if the key exists despite `if_absent`, or its version is not `if_match`.
        """
        return self._store.put(key, value, if_absent, if_match).wait()

    def get_with_version(self, key: str) -> tuple[bytes, str] | None:
        """Reads a value and its version. Returns `None` if the key does not exist."""
        return self._store.get_with_version(key).wait()

    def list_own(self, prefix: str = "") -> builtins.list[str]:
        """Works like `list`, but leaves out the records of Leasehold, such as those of locks."""
        return self._store.list_own(prefix).wait()

    def delete_prefix(self, prefix: str) -> int:
        """Deletes the keys that `list_own` returns for `prefix`, and returns their number."""
        return self._store.delete_prefix(prefix).wait()

    def read_unfenced(self, key: str) -> bytes | None:
        """Reads the value of a fenced store at `namespace/key`, without a lock."""
        return self._store.read_unfenced(key).wait()

    def leader(self, name: str) -> Leader | None:
        """Returns the leader of an election, or `None`. A dead leader stays until it is replaced."""
        leader = self._store.leader(name).wait()
        return Leader(*leader) if leader else None


class FencedStore(_Values):
    """A store whose calls raise `Fenced` once the lock has ended or a newer holder has used the key."""

    def __init__(self, fenced: _native.Values) -> None:
        self._fenced = fenced

    def put(self, key: str, value: bytes | bytearray, *, if_absent: bool = False) -> None:
        """Writes a value. Raises `Conflict` if the key exists despite `if_absent`."""
        self._fenced.put(key, value, if_absent).wait()

    def _values(self) -> _native.Values:
        return self._fenced


class Transaction(BaseTransaction):
    """The reads and writes of one attempt of a transaction: at most 100 keys and 4 MiB."""

    def get(self, key: str) -> bytes | None:
        """Reads a value, or the one that this attempt has written. Returns `None` if there is none."""
        return self._transaction.get(key).wait()
