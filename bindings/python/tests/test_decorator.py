"""A decorated function runs under the lock, or raises."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator

import pytest

import pyleasehold
from pyleasehold import aio


def generator() -> Iterator[None]:
    yield


async def async_generator() -> AsyncIterator[None]:
    yield


async def coroutine() -> None:
    pass


FUNCTIONS = [(generator, "`with lock`"), (async_generator, "pyleasehold.aio"), (coroutine, "pyleasehold.aio")]
MANAGERS = [
    (contextlib.contextmanager(generator), "`with lock`"),
    (contextlib.asynccontextmanager(async_generator), "pyleasehold.aio"),
]


def test_decorator_holds_the_lock_during_each_call() -> None:
    store, twin = pyleasehold.open("mem:"), asyncio.run(aio.open("mem:"))

    @store.lock("job")
    def job(number: int) -> tuple[int, bool]:
        return number, store.lock("job").locked()

    @twin.lock("job")
    async def task() -> bool:
        return await twin.lock("job").locked()

    assert (job(1), job(number=2), job.__name__) == ((1, True), (2, True), "job")
    assert asyncio.run(task()) and not asyncio.run(twin.lock("job").locked())


@pytest.mark.parametrize(("function", "advice"), FUNCTIONS)
def test_function_that_runs_later_is_refused(function: Callable[[], object], advice: str) -> None:
    with pytest.raises(TypeError, match=f"after the release.*{advice}"):
        pyleasehold.open("mem:").lock("job")(function)


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(("function", "advice"), FUNCTIONS + MANAGERS)
def test_result_that_runs_later_is_refused(function: Callable[[], object], advice: str) -> None:
    lock, twin = pyleasehold.open("mem:").lock("job"), asyncio.run(aio.open("mem:")).lock("job")

    @lock
    def job() -> object:
        return function()

    @twin
    async def task() -> object:
        return function()

    for call in job, lambda: asyncio.run(task()):
        with pytest.raises(TypeError, match=f"after the release.*{advice}"):
            call()
    assert not lock.locked() and not asyncio.run(twin.locked())


def test_decorator_above_contextmanager_raises() -> None:
    manager = pyleasehold.open("mem:").lock("job")(contextlib.contextmanager(generator))
    with pytest.raises(TypeError, match="after the release"), manager():
        pass


def test_result_of_a_finished_body_is_returned() -> None:
    lock = pyleasehold.open("mem:").lock("job")
    for result in contextlib.ExitStack(), iter([1]):
        assert lock(lambda value: value)(result) is result
