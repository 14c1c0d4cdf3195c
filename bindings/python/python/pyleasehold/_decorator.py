"""Refuses decorated functions whose body would run after the release of the lock."""

import inspect
from collections.abc import AsyncGenerator, Coroutine, Generator
from contextlib import _AsyncGeneratorContextManager, _GeneratorContextManager
from typing import TypeVar

T = TypeVar("T")

_BLOCKING = "a generator or a context manager would run after the release; use `with lock` in it"
_ASYNC = "asynchronous code would run after the release; use `async with` and a lock of pyleasehold.aio in it"


def check_function(function: object, is_awaited: bool) -> None:
    """Raises `TypeError` if the kind of `function` shows that a call only prepares its body."""
    if inspect.isgeneratorfunction(function):
        raise TypeError(_BLOCKING)
    if inspect.isasyncgenfunction(function) or (inspect.iscoroutinefunction(function) and not is_awaited):
        raise TypeError(_ASYNC)


def checked(result: T) -> T:
    """Returns `result`, unless its code has not run yet. Another decorator hides this until the call."""
    if isinstance(result, Generator | _GeneratorContextManager):
        raise TypeError(_BLOCKING)
    if isinstance(result, Coroutine):
        # Otherwise Python also warns that it was never awaited.
        result.close()
    if isinstance(result, Coroutine | AsyncGenerator | _AsyncGeneratorContextManager):
        raise TypeError(_ASYNC)
    return result
