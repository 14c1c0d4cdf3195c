"""The API for asyncio. It needs no thread for a call, and each call can be cancelled."""

from __future__ import annotations

import asyncio
import builtins
import functools
import io
import os
import threading
from collections.abc import Awaitable, Callable, Coroutine
from types import EllipsisType
from typing import Any, ParamSpec, Self, TypeVar

from . import _native, _settings
from ._base import BaseHeld, BaseLock, BaseStore, BaseTransaction, Holder, Leader, Value, report
from ._decorator import check_function, checked
from ._event_loop import run
from ._origin import Origin, frame_of_user
from .errors import Error

__all__ = ["FencedStore", "Held", "Lock", "Store", "Transaction", "open"]

P = ParamSpec("P")
T = TypeVar("T")


async def open(
    url: str | os.PathLike[str],
    *,
    node: str | None = None,
    create: bool = False,
    endpoint: str | None = None,
    region: str | None = None,
    access_key_id: str | None = None,
    secret_access_key: str | None = None,
    session_token: str | None = None,
    password: str | None = None,
) -> Store:
    """Opens a directory, a stack file, or a URL such as `s3://bucket/prefix`.

    `node` is the name that others see for this process; the default is the host name with the
    process ID. A missing store is an error, unless you pass `create=True` to set it up.

    The other arguments replace environment variables: `password` that of PostgreSQL, and the rest
    those of AWS. Parameters of the URL take precedence.
    """
    variables = _settings.variables(
        endpoint, region, access_key_id, secret_access_key, session_token, password
    )
    store, call = Store._open(url, node, create, variables)
    await run(call)
    return store


class Lock(BaseLock):
    """A lock, a semaphore or an election. It is a context manager and a decorator, and not reentrant."""

    def acquire(
        self, timeout: float | EllipsisType | None = ..., *, blocking: bool = True
    ) -> Coroutine[Any, Any, Held]:
        """Waits until the lock is acquired, or raises `Timeout`.

        `timeout` replaces that of the lock, and `blocking=False` means `timeout=0`. If the wait is
        interrupted or cancelled, nothing is held. Raises `RuntimeError` if the caller would wait
        for its own `with` block without a timeout.
        """
        # The owner is the calling task, also if `wait_for` or `shield` runs the coroutine in another.
        return self._acquire(timeout, blocking, Origin(self._caller(), False), False)

    def release(self) -> Coroutine[Any, Any, None]:
        """Releases the caller's last acquisition, as `Held.release` does.

        Raises `RuntimeError` if this thread or task has none.
        """
        caller, frame = self._caller(), frame_of_user()

        async def release() -> None:
            if call := self._holds.of_caller(caller, frame).release():
                await run(call)

        return release()

    async def holders(self) -> builtins.list[Holder]:
        """Returns the holders in all processes. They can change at any moment."""
        return [Holder(*holder) for holder in await run(self._read_holders())]

    async def locked(self) -> bool:
        """Returns whether any process holds the lock, or all permits of a semaphore are held."""
        return self._is_locked(await self.holders())

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Returns a function that holds the lock during each call of `function`.

        A call raises `TypeError` if its result would run after the release: a coroutine, a generator
        or the manager of a `@contextmanager`.
        """
        check_function(function, is_awaited=True)

        @functools.wraps(function)
        async def locked(*arguments: P.args, **keywords: P.kwargs) -> T:
            async with self:
                return checked(await function(*arguments, **keywords))

        return locked

    async def __aenter__(self) -> Held:
        return await self._acquire(..., True, Origin(self._caller(), True), True)

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        try:
            if call := self._holds.end_block(self._caller(), frame_of_user()).release():
                await run(call)
        except Error as failure:
            report(failure, raised)

    @staticmethod
    def _caller() -> object:
        try:
            return asyncio.current_task() or threading.current_thread()
        except RuntimeError:
            # No loop runs yet in `asyncio.run(lock.acquire())`.
            return threading.current_thread()

    async def _acquire(
        self, timeout: float | EllipsisType | None, blocking: bool, origin: Origin, in_block: bool
    ) -> Held:
        # If another task waits for the caller, the caller can still release its own hold.
        if held := await run(self._start(timeout, blocking, self._caller())):
            return Held(self._holds.add(held, origin, in_block))
        raise self._timed_out(origin.caller)


class Held(BaseHeld):
    """An acquired lock, permit or leadership. It is renewed in the background.

    As a context manager, it is released at the end of the block.
    """

    def fenced(self, namespace: str) -> FencedStore:
        """Returns the keys under `namespace/` as a fenced store.

        Raises `InvalidInput` for a shared lock or a semaphore, whose holders would fence each other.
        """
        return FencedStore(self._held.fenced(namespace))

    async def release(self) -> None:
        """Releases this acquisition, in any thread or task. A second call has no effect.

        Raises `Fenced` if another process has taken the lock away. After any other error, the lock
        is released in the background, or expires.
        """
        if call := self._hold.release():
            await run(call)

    async def wait_ended(self, timeout: float | None = None) -> str | None:
        """Waits until the lock is lost or released, and returns the reason.

        Returns `None` if it is still held after `timeout` seconds.
        """
        return await run(self._held.ended(timeout))

    async def __aenter__(self) -> Self:
        return self._enter(Origin(Lock._caller(), True))

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        try:
            await self.release()
        except Error as failure:
            report(failure, raised)


async def _read(content: bytes | _native.Download) -> bytes:
    if isinstance(content, bytes):
        return content
    # `getvalue` returns this buffer without a copy.
    value = io.BytesIO()
    while part := await run(content.next()):
        value.write(part)
    return value.getvalue()


class _Values:
    async def get(self, key: str) -> bytes | None:
        """Reads a value. Returns `None` if the key does not exist."""
        content = await run(self._values().get(key))
        return None if content is None else await _read(content)

    async def delete(self, key: str) -> None:
        """Deletes a value. The key does not have to exist."""
        await run(self._values().delete(key))

    async def list(
        self, prefix: str = "", *, delimiter: str | None = None, all: bool = False
    ) -> builtins.list[str]:
        """Returns the keys that start with `prefix`, in byte order.

        The records of Leasehold, such as `_locks/`, are left out unless `prefix` names them or `all`
        is set. A fenced store lists only its values.

        With a character as `delimiter`, such as `"/"`, returns one level: the keys that contain it
        after `prefix` appear as one folder, which ends with it. A bucket may also list empty folders.
        """
        return await run(self._values().list(prefix, delimiter, all))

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
        try:
            while attempt := await run(attempts.next(True, new)):
                (old,) = attempt
                new = change(old)
        finally:
            # A traceback keeps the local variables, and this one has the turn of the key.
            del attempts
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
        self, key: str, value: Value, *, if_absent: bool = False, if_match: str | EllipsisType | None = ...
    ) -> str:
        """Writes a value, and returns its version.

        Raises `Conflict` if the key exists despite `if_absent`, or its version is not `if_match`.
        `if_match=None` raises `TypeError`, unless `if_absent` is true.
        """
        return await run(self._put(key, value, if_absent, if_match))

    async def get_with_version(self, key: str) -> tuple[bytes, str] | None:
        """Reads a value and its version. Returns `None` if the key does not exist."""
        found = await run(self._store.get_with_version(key))
        return None if found is None else (await _read(found[0]), found[1])

    async def list_own(self, prefix: str = "") -> builtins.list[str]:
        """Works like `list`, but leaves out the records of Leasehold even if `prefix` names them."""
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

    async def close(self) -> None:
        """Flushes pending writes, and closes the connections. The end of a `with` block calls this.

        Later calls raise `InvalidInput`, and so does a waiting `acquire`. A lock that is held stays
        valid until it is released.
        """
        if call := self._close():
            await run(call)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, raised: BaseException | None, traceback: object) -> None:
        try:
            await self.close()
        except Error as failure:
            report(failure, raised, "closing the store")


class FencedStore(_Values):
    """A store whose calls raise `Fenced` once the lock has ended or a newer holder has used the key."""

    def __init__(self, fenced: _native.Values) -> None:
        self._fenced = fenced

    async def put(self, key: str, value: Value, *, if_absent: bool = False) -> None:
        """Writes a value. Raises `Conflict` if the key exists despite `if_absent`."""
        await run(self._fenced.put(key, value, if_absent))

    def _values(self) -> _native.Values:
        return self._fenced


class Transaction(BaseTransaction):
    """The reads and writes of one attempt of a transaction: at most 100 keys and 4 MiB."""

    async def get(self, key: str) -> bytes | None:
        """Reads a value, or the one that this attempt has written. Returns `None` if there is none."""
        return await run(self._transaction.get(key))
