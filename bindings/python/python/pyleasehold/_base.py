"""The parts of the API that do not wait, and so are the same with and without asyncio."""

import operator
import os
import re
import threading
from collections.abc import Callable
from types import EllipsisType
from typing import Generic, NamedTuple, NoReturn, Self, TypeVar

from . import _native, _process
from .errors import Error, Timeout

Request = Callable[[float | None], _native.Call[_native.Held | None]]
L = TypeVar("L", bound="BaseLock")


class Leader(NamedTuple):
    """The leader of an election, with its fencing token and the value that it has proclaimed."""

    node: str
    token: int
    proclaimed: bytes | None


class BaseStore(Generic[L]):
    _lock_type: type[L]

    def __init__(self, url: str, node: str | None) -> None:
        self._url, self._node = url, node
        self._opened: _native.Store | None = None

    def lock(self, name: str, *, timeout: float | None = None, ttl: float = 10, shared: bool = False) -> L:
        """Returns a lock, which is not acquired yet.

        `timeout` limits the wait in seconds: 0 does not wait, and `None` has no limit. `ttl` is the
        number of seconds for which the lock outlasts a dead holder. Shared locks exclude only
        exclusive ones.
        """
        return self._lock_type(name, timeout, lambda wait: self._store.lock(name, shared, None, ttl, wait))

    def semaphore(self, name: str, permits: int, *, timeout: float | None = None, ttl: float = 10) -> L:
        """Returns a `lock` that has up to `permits` holders. All must pass the same number."""
        permits = operator.index(permits)
        return self._lock_type(name, timeout, lambda wait: self._store.lock(name, False, permits, ttl, wait))

    def election(
        self, name: str, *, proclaim: bytes | None = None, timeout: float | None = None, ttl: float = 10
    ) -> L:
        """Returns a `lock` whose holder is the leader. `leader` shows `proclaim` to other nodes."""
        return self._lock_type(name, timeout, lambda wait: self._store.campaign(name, proclaim, ttl, wait))

    def __reduce__(self) -> tuple[type[Self], tuple[str, str | None]]:
        if self._url == "mem:":
            raise TypeError("a store in memory cannot be pickled; use a directory")
        # The library has opened this URL, and it refuses URLs that contain credentials.
        return type(self), (self._url, self._node)

    def __repr__(self) -> str:
        return f"<Store {self._url!r}>"

    @classmethod
    def _open(
        cls, url: str | os.PathLike[str], node: str | None, create: bool
    ) -> tuple[Self, _native.Call[object]]:
        url = os.fsdecode(url)
        store = cls(_absolute(url), node)
        return store, store._store.open(url, create)

    @property
    def _store(self) -> _native.Store:
        if self._opened is None or self._opened.is_inherited():
            _process.register_exit()
            self._opened = _native.Store(self._url, _default_node() if self._node is None else self._node)
        return self._opened

    def _values(self) -> _native.Values:
        return self._store.values()


class BaseLock:
    def __init__(self, name: str, timeout: float | None, request: Request) -> None:
        self._name, self._timeout, self._request = name, timeout, request
        # Each acquisition with its thread or task. There can be several even for an exclusive lock,
        # if an earlier holder has lost it. That holder must not release the lock of its successor.
        self._owners: dict[_native.Held, object] = {}

    def owned(self) -> bool:
        """Returns whether an acquisition through this object is valid at this moment."""
        return any(held.is_valid() for held in self._owners.copy())

    def __reduce__(self) -> NoReturn:
        raise TypeError("a lock cannot be pickled; pass its store and its name")

    def __repr__(self) -> str:
        return f"<Lock {self._name!r}>"

    def _start(
        self, timeout: float | EllipsisType | None, blocking: bool
    ) -> _native.Call[_native.Held | None]:
        if not blocking:
            return self._request(0)
        return self._request(self._timeout if timeout is ... else timeout)

    def _acquired(self, held: _native.Held | None, owner: object) -> _native.Held:
        if held is None:
            raise Timeout(f"{self._name!r} has another holder; retry, or use a longer timeout")
        _process.holders[held] = threading.current_thread()
        self._owners[held] = owner
        return held

    def _release(self, caller: object) -> _native.Call[object] | None:
        owners = self._owners.copy()
        own = [held for held, owner in owners.items() if owner is caller]
        if not own and len(owners) != 1:
            raise RuntimeError(f"this thread or task has not acquired {self._name!r}")
        held = (own or list(owners))[-1]
        self._owners.pop(held, None)
        _process.holders.pop(held, None)
        return held.release()

    @staticmethod
    def _report(failure: Error, raised: BaseException | None) -> None:
        """Raises the failure of a release, unless that would hide an exception such as `UnknownOutcome`."""
        if raised is None:
            raise failure
        raised.add_note(f"the release of the lock also failed: {failure}")


class BaseHeld:
    def __init__(self, held: _native.Held) -> None:
        self._held = held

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


class BaseTransaction:
    def __init__(self, transaction: _native.Transaction) -> None:
        self._transaction = transaction

    def put(self, key: str, value: bytes | bytearray) -> None:
        """Writes a value at the commit."""
        self._transaction.put(key, value)

    def delete(self, key: str) -> None:
        """Deletes a value at the commit. The key does not have to exist."""
        self._transaction.delete(key)


def _absolute(url: str) -> str:
    """Returns a URL that means the same store in a process with another working directory."""
    scheme = match[0] if (match := re.match(r"[A-Za-z][A-Za-z0-9+.-]*:", url)) else ""
    path = url.removeprefix(scheme)
    is_relative = scheme in ("", "fs:") and not os.path.isabs(path)
    return scheme + os.path.join(os.getcwd(), path) if is_relative else url


def _default_node() -> str:
    return f"{re.sub(r'[^A-Za-z0-9._-]', '', os.uname().nodename)[:48]}-{os.getpid()}"
