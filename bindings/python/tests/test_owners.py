"""A hold belongs to the thread, the task or the `with` block that has acquired it."""

import asyncio
import contextlib
import math
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

import pytest

import pyleasehold
from pyleasehold import Held, Lock, Store, Timeout, aio
from support import is_free, wait_for_queue

T = TypeVar("T")


@pytest.fixture
def store() -> Store:
    return pyleasehold.open("mem:")


def in_thread(function: Callable[[], T]) -> T:
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


def test_caller_whose_acquire_failed_owns_and_releases_nothing(store: Store) -> None:
    lock = store.lock("job")

    def fail() -> None:
        with pytest.raises(Timeout, match="another holder"):
            lock.acquire(0.01)
        assert not lock.owned()
        with pytest.raises(RuntimeError, match="not acquired"):
            lock.release()

    with lock as held:
        in_thread(fail)
        assert lock.owned() and held.valid


def test_cancelled_task_owns_and_releases_nothing() -> None:
    async def fail(lock: aio.Lock) -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(lock.acquire(), 0.01)
        assert not lock.owned()
        with pytest.raises(RuntimeError, match="not acquired"):
            await lock.release()

    async def main() -> None:
        lock = (await aio.open("mem:")).lock("job")
        async with lock as held:
            await asyncio.create_task(fail(lock))
            assert lock.owned() and held.valid

    asyncio.run(main())


def test_hold_can_be_handed_over(store: Store) -> None:
    permit = store.semaphore("uploads", 2)
    first, second = permit.acquire(), permit.acquire()
    in_thread(first.release)
    first.release()
    assert (first.valid, second.valid) == (False, True)
    in_thread(permit.release)
    assert not second.valid


def directly(lock: Lock) -> Iterator[Held]:
    with lock as held:
        yield held


def through_a_stack(lock: Lock) -> Iterator[Held]:
    with contextlib.ExitStack() as stack:
        yield stack.enter_context(lock)


def by_hand(lock: Lock) -> Iterator[Held]:
    yield lock.acquire()
    if lock.owned():
        lock.release()


@pytest.mark.parametrize("dependency", [directly, through_a_stack, by_hand])
def test_failed_job_of_a_pool_spares_a_suspended_one(
    store: Store, dependency: Callable[[Lock], Iterator[Held]]
) -> None:
    lock = store.lock("job")
    block = dependency(lock)
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(lambda: next(block)).result()
        assert isinstance(pool.submit(lock.acquire, 0).exception(), Timeout)
        assert not pool.submit(lock.owned).result()
        assert isinstance(pool.submit(lock.release).exception(), RuntimeError)
        assert held.valid
        pool.submit(lambda: list(block)).result()
    assert not held.valid


@pytest.mark.parametrize("dependency", [directly, through_a_stack, by_hand])
def test_block_frees_its_own_hold_in_any_thread(
    store: Store, dependency: Callable[[Lock], Iterator[Held]]
) -> None:
    permit = store.semaphore("uploads", 3)
    blocks = [dependency(permit) for _ in range(3)]
    holds = [next(block) for block in blocks]
    in_thread(lambda: list(blocks[1]))
    assert [held.valid for held in holds] == [True, False, True]
    list(blocks[0])
    assert [held.valid for held in holds] == [False, False, True]
    list(blocks[2])


def test_async_block_frees_its_own_hold_in_any_task() -> None:
    async def dependency(lock: aio.Lock) -> AsyncIterator[aio.Held]:
        async with lock as held:
            yield held

    async def finish(block: AsyncIterator[aio.Held]) -> None:
        await anext(block, None)

    async def main() -> None:
        permit = (await aio.open("mem:")).semaphore("uploads", 2)
        blocks = [dependency(permit), dependency(permit)]
        holds = [await anext(block) for block in blocks]
        await asyncio.create_task(finish(blocks[0]))
        assert [held.valid for held in holds] == [False, True]
        await holds[1].release()
        assert not holds[1].valid
        await finish(blocks[1])

    asyncio.run(main())


def test_block_that_has_released_spares_the_next_holder(store: Store) -> None:
    lock = store.lock("job")
    with lock:
        lock.release()
        other = in_thread(lock.acquire)
    assert other.valid
    other.release()
    with lock:
        lock.release()
        again = lock.acquire()
    assert not again.valid


def test_endless_wait_for_an_own_hold_raises(store: Store) -> None:
    def nest(outer: Lock, inner: Lock) -> None:
        with outer:
            with pytest.raises(RuntimeError, match="wait for itself"):
                inner.acquire()
            with pytest.raises(Timeout, match="holds 'job' already"):
                inner.acquire(0.01)
        assert is_free(inner)

    def nest_all() -> None:
        nest(store.lock("job"), store.lock("job"))
        nest(store.lock("job", shared=True), store.lock("job"))
        nest(store.lock("job"), store.lock("job", shared=True))
        nest(store.election("job"), store.election("job"))
        nest(store.semaphore("job", 1), store.semaphore("job", 1))

    async def nest_in_task() -> None:
        lock = (await aio.open("mem:")).lock("job")
        await lock.acquire()
        with pytest.raises(RuntimeError, match="wait for itself"):
            await lock.acquire()

    nest_all()
    in_thread(nest_all)
    asyncio.run(nest_in_task())


def release_when_awaited(store: Store, release: Callable[[], object]) -> None:
    def run() -> None:
        wait_for_queue(store, 1)
        release()

    threading.Thread(target=run).start()


def test_wait_for_a_hold_that_another_thread_frees_succeeds(store: Store) -> None:
    lock, permit = store.lock("job"), store.semaphore("job", 1)
    # The thread of a pool serves a second request, while the first one is suspended.
    with ThreadPoolExecutor(1) as pool:
        first, second = directly(lock), directly(lock)
        pool.submit(lambda: next(first)).result()
        release_when_awaited(store, lambda: list(first))
        assert pool.submit(lambda: next(second)).result().valid
        list(second)
    release_when_awaited(store, lock.acquire().release)
    lock.acquire(math.inf).release()
    release_when_awaited(store, permit.acquire().release)
    permit.acquire().release()


def test_decorator_holds_the_lock_during_each_call(store: Store) -> None:
    @store.lock("job")
    def job(number: int) -> tuple[int, bool]:
        return number, store.lock("job").locked()

    twin = asyncio.run(aio.open("mem:"))

    @twin.lock("job")
    async def task() -> bool:
        return await twin.lock("job").locked()

    assert (job(1), job(number=2), job.__name__) == ((1, True), (2, True), "job")
    assert asyncio.run(task()) and not asyncio.run(twin.lock("job").locked())
    for function in task, directly:
        with pytest.raises(TypeError, match="after the release"):
            store.lock("job")(function)
