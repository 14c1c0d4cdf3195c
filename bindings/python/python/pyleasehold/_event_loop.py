"""Waits for native calls in an event loop of asyncio."""

import asyncio
import itertools
import weakref
from typing import TypeVar

from . import _native

T = TypeVar("T")

_ids = itertools.count()
_completions: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _native.Completions]
_completions = weakref.WeakKeyDictionary()
_waiters: dict[int, asyncio.Future[None]] = {}


async def run(call: _native.Call[T]) -> T:
    """Returns the result of `call`. Cancelling the task drops the call, or its result."""
    loop, call_id = asyncio.get_running_loop(), next(_ids)
    try:
        if (completions := _completions.get(loop)) is None:
            completions = _native.Completions()
            loop.add_reader(completions.fileno(), _wake, completions)
            _completions[loop] = completions
        _waiters[call_id] = loop.create_future()
        call.start(completions, call_id)
        await _waiters[call_id]
        return call.wait()
    finally:
        # A traceback can keep the call alive, and with it a lock.
        call.cancel()
        _waiters.pop(call_id, None)


def _wake(completions: _native.Completions) -> None:
    for call_id in completions.take():
        if (waiter := _waiters.get(call_id)) and not waiter.done():
            waiter.set_result(None)
