"""Finds the holds under which a task was started, such as one of `gather` or `wait_for`."""

import itertools
from collections.abc import Mapping
from contextvars import ContextVar
from types import MappingProxyType
from weakref import WeakKeyDictionary

from ._origin import Origin

_numbers = itertools.count(1)
# The number of the last request of this task, and of the tasks that have started it. A new task
# inherits the value, so it is replaced and never changed.
_last_requests: ContextVar[Mapping[object, int]] = ContextVar("pyleasehold", default=MappingProxyType({}))


def record(origin: Origin) -> None:
    """Makes a request known to the tasks that the running one starts later."""
    requests = WeakKeyDictionary(_last_requests.get())
    requests[origin.caller] = origin.number = next(_numbers)
    _last_requests.set(requests)


def was_started_after(origin: Origin) -> bool:
    """Returns whether the caller of a request has started the running task after that request."""
    return origin.number <= _last_requests.get().get(origin.caller, 0)
