"""The API for asyncio. It needs no thread for a call, and each call can be cancelled."""

from __future__ import annotations

import asyncio
import builtins
import os
from collections.abc import Awaitable, Callable, Coroutine
from types import EllipsisType
from typing import Any, TypeVar

from . import _native
from ._base import BaseHeld, BaseLock, BaseStore, BaseTransaction, Leader
from ._event_loop import run
from .errors import Error

__all__ = ["FencedStore", "Held", "Lock", "Store", "Transaction", "open"]

T = TypeVar("T")


async def open(url: str | os.PathLike[str], *, node: str | None = None, create: bool = True) -> Store:
    """Opens a directory, a stack file, or a URL such as `s3://bucket/prefix`.

    `node` is the name that others see for this process; the default is the host name with the
    process ID. With `create=False`, a missing directory is an error. A bucket is never created.
    """
    store, call = Store._open(url, node, create)
    await run(call)
    return store


class Lock(BaseLock):
    """A lock, a semaphore or an election. It is a context manager, and is not reentrant."""

    def acquire(
        self, timeout: float | EllipsisType | None = ..., *, blocking: bool = True
    ) -> Coroutine[Any, Any, Held]:
        """Waits until the lock is acquired, or raises `Timeout`.

        `timeout` replaces that of the lock, and `blocking=False` means `timeout=0`. If the wait is
        interrupted or cancelled, nothing is held.
        """
        # The owner is the calling task, also if `wait_for` or `shield` runs the coroutine in another.
        owner = _current_task()

        async def acquire() -> Held:
            return Held(self._acquired(await run(self._start(timeout, blocking)), owner))

        return acquire()

    def release(self) -> Coroutine[Any, Any, None]:
        """Releases the caller's last acquisition, or else the only one of this object.

        Raises `Fenced` if another process has taken the lock away. After any other error, the lock
        is released in the background, or expires.
        """
        owner = _current_task()

        async def release() -> None:
            if call := self._release(owner):
                await run(call)

        return release()

    async def __aenter__(self) -> Held:
        return await self.acquire()

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        try:
            await self.release()
        except Error as failure:
            self._report(failure, raised)


class Held(BaseHeld):
    """An acquired lock, permit or leadership. It is renewed in the background."""

    def fenced(self, namespace: str) -> FencedStore:
        """Returns the keys under `namespace/` as a fenced store.

        Raises `InvalidInput` for a shared lock or a semaphore, whose holders would fence each other.
        """
        return FencedStore(self._held.fenced(namespace))

    async def wait_ended(self, timeout: float | None = None) -> str | None:
        """Waits until the lock is lost or released, and returns the reason.

        Returns `None` if it is still held after `timeout` seconds.
        """
        return await run(self._held.ended(timeout))


class _Values:
    async def get(self, key: str) -> bytes | None:
        """Reads a value. Returns `None` if the key does not exist."""
        return await run(self._values().get(key))

    async def delete(self, key: str) -> None:
        """Deletes a value. The key does not have to exist."""
        await run(self._values().delete(key))

    async def list(self, prefix: str = "") -> builtins.list[str]:
        """Returns the keys that start with `prefix`, in byte order.

        They include the records of Leasehold. If you delete these, two processes can hold one lock.
        """
        return await run(self._values().list(prefix))

    async def increment(self, key: str, delta: int = 1) -> int:
        """Adds `delta` to a 64-bit counter, and returns the sum. A missing key counts as 0."""
        return await run(self._values().increment(key, delta))

    async def update(self, key: str, change: Callable[[bytes | None], bytes | None]) -> bytes | None:
        """Replaces a value with `change(value)`, and returns the value that is stored then.

        `change` receives `None` for a missing key, and returns `None` to write nothing. It runs
        again if another writer was first, so it should have no side effects.
        """
        attempts = self._values().update(key)
        old = new = None
        while attempt := await run(attempts.next(True, new)):
            (old,) = attempt
            new = change(old)
        return old if new is None else new

    async def transaction(self, body: Callable[[Transaction], Awaitable[T]]) -> T:
        """Applies all writes of `body` or none, and returns its result.

        `body` runs again if a key that it has read has changed, so it should have no side effects.
        A directory or a bucket needs the layer `atomic` in a stack file.
        """
        attempts = self._values().transaction()
        raised = None
        while attempt := await run(attempts.next(raised is None, None)):
            try:
                result, raised = await body(Transaction(*attempt)), None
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

    async def put(
        self, key: str, value: bytes | bytearray, *, if_absent: bool = False, if_match: str | None = None
    ) -> str:
        """Writes a value, and returns its version.

        Raises `Conflict` if the key exists despite `if_absent`, or its version is not `if_match`.
        """
        return await run(self._store.put(key, value, if_absent, if_match))

    async def get_with_version(self, key: str) -> tuple[bytes, str] | None:
        """Reads a value and its version. Returns `None` if the key does not exist."""
        return await run(self._store.get_with_version(key))

    async def list_own(self, prefix: str = "") -> builtins.list[str]:
        """Works like `list`, but leaves out the records of Leasehold, such as those of locks."""
        return await run(self._store.list_own(prefix))

    async def delete_prefix(self, prefix: str) -> int:
        """Deletes the keys that `list_own` returns for `prefix`, and returns their number."""
        return await run(self._store.delete_prefix(prefix))

    async def read_unfenced(self, key: str) -> bytes | None:
        """Reads the value of a fenced store at `namespace/key`, without a lock."""
        return await run(self._store.read_unfenced(key))

    async def leader(self, name: str) -> Leader | None:
        """Returns the leader of an election, or `None`. A dead leader stays until it is replaced."""
        leader = await run(self._store.leader(name))
        return Leader(*leader) if leader else None


class FencedStore(_Values):
    """A store whose calls raise `Fenced` once the lock has ended or a newer holder has used the key."""

    def __init__(self, fenced: _native.Values) -> None:
        self._fenced = fenced

    async def put(self, key: str, value: bytes | bytearray, *, if_absent: bool = False) -> None:
        """Writes a value. Raises `Conflict` if the key exists despite `if_absent`."""
        await run(self._fenced.put(key, value, if_absent))

    def _values(self) -> _native.Values:
        return self._fenced


class Transaction(BaseTransaction):
    """The reads and writes of one attempt of a transaction: at most 100 keys and 4 MiB."""

    async def get(self, key: str) -> bytes | None:
        """Reads a value, or the one that this attempt has written. Returns `None` if there is none."""
        return await run(self._transaction.get(key))


def _current_task() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        # No loop runs yet in `asyncio.run(lock.acquire())`.
        return None
