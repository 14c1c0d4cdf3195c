"""Waits for native calls in the blocking API, and lets the other greenlets of gevent run meanwhile."""

import importlib
import itertools
import os
import sys
import threading
import weakref
from typing import Any, TypeVar

from . import _native

T = TypeVar("T")

_READABLE = 1
_ids = itertools.count()
_waiters_of_hubs: weakref.WeakKeyDictionary[object, "_Waiters"] = weakref.WeakKeyDictionary()


def wait(call: _native.Call[T]) -> T:
    """Returns the result of `call`. An exception, such as a timeout of gevent, drops the call."""
    # The public `get_hub` would create a hub in a thread that has no greenlets.
    hub = (module := sys.modules.get("gevent._hub_local")) and module.get_hub_if_exists()
    # The hub itself runs callbacks, which cannot switch to another greenlet.
    if hub is None or hub is current_caller():
        return call.wait()
    waiters = _waiters_of_hubs.get(hub)
    if waiters is None or waiters.process != os.getpid():
        waiters = _waiters_of_hubs[hub] = _Waiters(hub.loop)
    return waiters.wait(call)


def current_caller() -> object:
    """Returns the running greenlet, or the thread if that is its main greenlet."""
    if (current := getattr(sys.modules.get("greenlet"), "getcurrent", None)) and current().parent is not None:
        return current()
    return threading.current_thread()


class _Waiters:
    """The greenlets of one hub that wait for calls."""

    def __init__(self, loop: Any) -> None:
        self.process = os.getpid()
        self._completions = _native.Completions()
        self._watcher = loop.io(self._completions.fileno(), _READABLE)
        self._events: dict[int, Any] = {}

    def wait(self, call: _native.Call[T]) -> T:
        if not self._events:
            self._watcher.start(self._wake)
        event = self._events[call_id := next(_ids)] = importlib.import_module("gevent.event").Event()
        try:
            call.start(self._completions, call_id)
            event.wait()
            return call.wait()
        finally:
            call.cancel()
            del self._events[call_id]
            # An active watcher keeps the loop running.
            if not self._events:
                self._watcher.stop()

    def _wake(self) -> None:
        # In a forked child, the calls of the parent never end. Their greenlets receive `Fenced`.
        for call_id in self._completions.take() if self.process == os.getpid() else self._events:
            if event := self._events.get(call_id):
                event.set()
