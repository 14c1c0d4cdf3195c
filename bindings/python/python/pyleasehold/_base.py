"""The parts of the API that do not wait, and so are the same with and without asyncio."""

import math
import operator
import os
from collections.abc import Callable
from types import EllipsisType
from typing import Any, Generic, NamedTuple, NoReturn, Self, TypeVar

from . import _native, _process, _settings
from ._holds import Hold, Holds, Index
from ._origin import Origin, frame_of_user
from .errors import Error, Fenced, InvalidInput, Timeout

Request = Callable[[float | None], _native.Call[_native.Held | None]]
Value = bytes | bytearray | memoryview
L = TypeVar("L", bound="BaseLock")


class Holder(NamedTuple):
    """A holder of a lock, with its fencing token."""

    node: str
    token: int


class Leader(NamedTuple):
    """The leader of an election, with its fencing token and the value that it has proclaimed."""

    node: str
    token: int
    proclaimed: bytes | None


class _Connection:
    """The state that a store shares with its `latest` handle."""

    # The store and its latest handle.
    opened: tuple[_native.Store, _native.Store] | None = None
    is_closed = False


class BaseStore(Generic[L]):
    _lock_type: type[L]

    def __init__(
        self, url: str, node: str | None, variables: _settings.Variables | None = None, latest: bool = False
    ) -> None:
        self._url, self._node, self._variables = url, node, variables or {}
        self._server = _settings.server_variables()
        self._connection, self._is_latest = _Connection(), latest
        self._holds: Index = {}

    def latest(self) -> Self:
        """Returns a handle of this store that bypasses caches, replicas and delayed writes.

        Locks need it if a stack file has such layers. Also read through it while you hold a lock.
        Closing either handle closes both.
        """
        latest = object.__new__(type(self))
        vars(latest).update(vars(self), _is_latest=True)
        return latest

    def lock(
        self,
        name: str,
        *,
        timeout: float | None = None,
        ttl: float = 10,
        shared: bool = False,
        table: str | None = None,
    ) -> L:
        """Returns a lock, which is not acquired yet.

        `timeout` limits the wait in seconds: 0 does not wait, and `None` has no limit. `ttl` is the
        number of seconds for which the lock outlasts a dead holder. Shared locks exclude only
        exclusive ones. In a `table`, a free name leaves no record, so use one for orders or files.
        """
        return self._lock_type(
            self,
            "lock",
            name,
            math.inf if shared else 1,
            timeout,
            lambda wait: self._store.lock((table, name), shared, None, ttl, wait),
            table,
        )

    def semaphore(
        self,
        name: str,
        permits: int,
        *,
        timeout: float | None = None,
        ttl: float = 10,
        table: str | None = None,
    ) -> L:
        """Returns a `lock` that has up to `permits` holders. All must pass the same number."""
        permits = operator.index(permits)
        return self._lock_type(
            self,
            "semaphore",
            name,
            permits,
            timeout,
            lambda wait: self._store.lock((table, name), False, permits, ttl, wait),
            table,
        )

    def election(
        self, name: str, *, proclaim: bytes | None = None, timeout: float | None = None, ttl: float = 10
    ) -> L:
        """Returns a `lock` whose holder is the leader. `leader` shows `proclaim` to other nodes."""
        return self._lock_type(
            self, "election", name, 1, timeout, lambda wait: self._store.campaign(name, proclaim, ttl, wait)
        )

    def __reduce__(self) -> tuple[type[Self], tuple[object, ...]]:
        if self._url == "mem:":
            raise TypeError("a store in memory cannot be pickled; use a directory")
        return type(self), (self._url, self._node, self._variables, self._is_latest)

    def __repr__(self) -> str:
        # The library has opened this URL, and it refuses URLs that contain credentials.
        return f"<Store {self._url!r}>"

    @classmethod
    def _open(
        cls, url: str | os.PathLike[str], node: str | None, create: bool, variables: _settings.Variables
    ) -> tuple[Self, _native.Call[object]]:
        url = _settings.expand_home(os.fsdecode(url))
        store = cls(_settings.absolute(url), node, variables)
        return store, store._store.open(url, create)

    @property
    def _store(self) -> _native.Store:
        # Read once, because another thread can close the store.
        if (opened := self._connection.opened) is None or opened[0].is_inherited():
            if self._connection.is_closed:
                raise InvalidInput("the store is closed; open it again")
            _process.register_exit()
            node = _settings.default_node() if self._node is None else self._node
            store = _native.Store(self._url, node, self._server | self._variables)
            opened = self._connection.opened = store, store.latest()
        return opened[self._is_latest]

    def _close(self) -> _native.Call[object] | None:
        self._connection.is_closed = True
        opened, self._connection.opened = self._connection.opened, None
        return None if opened is None or opened[0].is_inherited() else opened[0].close()

    def _put(
        self, key: str, value: Value, if_absent: bool, if_match: str | EllipsisType | None
    ) -> _native.Call[str]:
        if if_match is None and not if_absent:
            advice = "for a key that must not exist yet, also pass if_absent=version is None"
            raise TypeError(f"if_match is None, which is no version; {advice}")
        return self._store.put(key, value, if_absent, None if if_match is ... else if_match)

    def _values(self) -> _native.Values:
        return self._store.values()


class BaseLock:
    def __init__(
        self,
        store: "BaseStore[Any]",
        kind: str,
        name: str,
        capacity: float,
        timeout: float | None,
        request: Request,
        table: str | None = None,
    ) -> None:
        self._store, self._kind, self._name = store, kind, name
        self._timeout, self._request, self._table = timeout, request, table
        self._holds = Holds(store._holds, kind if table is None else f"{kind} in {table}", name, capacity)

    def owned(self) -> bool:
        """Returns whether the calling thread or task holds the lock through this object.

        It is false in a task that the holder has started, which can outlast the hold. Use
        `Held.valid` there.
        """
        holds = self._holds.owned_by(self._caller(), frame_of_user())
        return any(hold.native.is_valid() for hold in holds)

    def __reduce__(self) -> NoReturn:
        raise TypeError("a lock cannot be pickled; pass its store and its name")

    def __repr__(self) -> str:
        return f"<Lock {self._name!r}>"

    @staticmethod
    def _caller() -> object:
        raise NotImplementedError

    def _start(
        self, timeout: float | EllipsisType | None, blocking: bool, caller: object
    ) -> _native.Call[_native.Held | None]:
        limit = (self._timeout if timeout is ... else timeout) if blocking else 0
        if limit is None and self._holds.is_blocked_by(lambda hold: hold.entry.encloses(caller)):
            raise RuntimeError(
                f"this thread or task is in a `with` block of {self._name!r}, and would wait for itself; "
                "leave the block first, or pass a timeout if another one calls `held.release()`"
            )
        return self._request(limit)

    def _timed_out(self, caller: object) -> Timeout:
        if self._holds.is_blocked_by(lambda hold: hold.is_of_job(caller)):
            return Timeout(f"this thread or task holds {self._name!r} already; retry after its release")
        return Timeout(f"{self._name!r} has another holder; retry, or use a longer timeout")

    def _read_holders(self) -> _native.Call[list[tuple[str, int]]]:
        return self._store._store.holders((self._table, self._name), self._kind == "election")

    def _is_locked(self, holders: list[Holder]) -> bool:
        return len(holders) >= (self._holds.capacity if self._kind == "semaphore" else 1)


class BaseHeld:
    def __init__(self, hold: Hold) -> None:
        self._hold, self._held = hold, hold.native

    @property
    def token(self) -> int:
        """The fencing token. It is greater than the token of every earlier holder."""
        return self._held.token

    @property
    def valid(self) -> bool:
        """Whether the lock is held. It can end at any moment, so protect data with `fenced`."""
        return self._held.is_valid()

    def __repr__(self) -> str:
        return f"<Held token={self.token} valid={self.valid}>"

    def _enter(self, entry: Origin) -> Self:
        if self._hold.is_released:
            raise Fenced("the lock was released; acquire it again")
        self._hold.entry = entry
        return self


class BaseTransaction:
    def __init__(self, transaction: _native.Transaction) -> None:
        self._transaction = transaction

    def put(self, key: str, value: Value) -> None:
        """Writes a value at the commit."""
        self._transaction.put(key, value)

    def delete(self, key: str) -> None:
        """Deletes a value at the commit. The key does not have to exist."""
        self._transaction.delete(key)


def report(failure: Error, raised: BaseException | None, action: str = "the release of the lock") -> None:
    """Raises a failure at the end of `with`, unless that hides an exception such as `UnknownOutcome`."""
    if raised is None:
        raise failure
    raised.add_note(f"{action} also failed: {failure}")
