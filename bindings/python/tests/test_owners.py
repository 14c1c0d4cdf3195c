"""A hold belongs to the thread, the task or the `with` block that has acquired it."""

import asyncio
import contextlib
import math
import queue
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import TypeVar

import pytest

import pyleasehold
from pyleasehold import Fenced, Held, Lock, Store, Timeout, aio
from support import is_free, wait_for_queue, wait_until

T = TypeVar("T")


@pytest.fixture
def store() -> Store:
    return pyleasehold.open("mem:")


def in_thread(function: Callable[[], T]) -> T:
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


def in_main_thread(function: Callable[[], T]) -> T:
    return function()


Runner = Callable[[Callable[[], None]], None]
in_each_thread = pytest.mark.parametrize("run", [in_main_thread, in_thread])


def try_once(lock: Lock) -> bool:
    try:
        lock.acquire(blocking=False)
    except Timeout:
        return False
    return True


@in_each_thread
def test_failed_try_keeps_the_hold_of_its_thread(store: Store, run: Runner) -> None:
    lock = store.lock("job")

    def tick() -> None:
        assert [(try_once(lock), lock.owned()) for _ in range(3)] == [(True, True)] + 2 * [(False, True)]
        lock.release()

    run(tick)
    assert not lock.locked()


def test_failed_try_keeps_the_hold_of_an_ended_generator(store: Store) -> None:
    lock = store.lock("job")

    def tick() -> None:
        # The first generator is closed, and the second one is exhausted.
        for consume in any, list:
            consume(lock.acquire() for _ in range(1))
            assert not try_once(lock) and lock.owned()
            lock.release()

    in_thread(tick)
    assert not lock.locked()


def test_failed_try_keeps_the_hold_of_a_running_generator(store: Store) -> None:
    lock = store.lock("job")
    ticks = ((try_once(lock), lock.owned()) for _ in range(2))
    assert in_thread(lambda: list(ticks)) == [(True, True), (False, True)]


def test_failed_try_keeps_the_hold_of_its_task() -> None:
    async def main() -> None:
        lock = (await aio.open("mem:")).lock("job")
        await lock.acquire()
        with pytest.raises(Timeout, match="holds 'job' already"):
            await lock.acquire(blocking=False)
        assert lock.owned()
        await lock.release()
        assert not await lock.locked()

    asyncio.run(main())


def test_requests_through_to_thread_take_turns(store: Store) -> None:
    lock, inside = store.lock("job"), []

    async def request(number: int) -> None:
        while not await asyncio.to_thread(try_once, lock):
            pass
        inside.append(number)
        assert not await asyncio.to_thread(try_once, lock)
        assert inside.pop() == number and not inside
        await asyncio.to_thread(lock.release)

    async def main() -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        await asyncio.gather(*map(request, range(20)))

    asyncio.run(main())
    assert not lock.locked()


def test_thread_of_a_pool_that_failed_needs_held_to_release(store: Store) -> None:
    # The thread cannot know whether it releases for the request that has failed, or for the other.
    lock = store.lock("job")
    with ThreadPoolExecutor(1) as first, ThreadPoolExecutor(1) as second:
        held = first.submit(lock.acquire, blocking=False).result()
        assert not second.submit(try_once, lock).result()
        with pytest.raises(RuntimeError, match=r"held\.release\(\)"):
            second.submit(lock.release).result()
        assert held.valid
        second.submit(held.release).result()
    assert not lock.locked()


def test_background_task_waits_for_its_own_hold() -> None:
    async def work(lock: aio.Lock, started: asyncio.Event, left: asyncio.Event) -> bool:
        started.set()
        async with contextlib.nullcontext() if lock.owned() else lock:
            await left.wait()
            return await lock.locked()

    async def main() -> None:
        lock, started, left = (await aio.open("mem:")).lock("job"), asyncio.Event(), asyncio.Event()
        async with lock:
            task = asyncio.create_task(work(lock, started, left))
            await started.wait()
        left.set()
        assert await task

    asyncio.run(main())


def test_cleanup_of_a_background_task_spares_the_holder() -> None:
    async def clean_up(lock: aio.Lock) -> None:
        if lock.owned():
            await lock.release()

    async def main() -> None:
        lock = (await aio.open("mem:")).lock("job")
        async with lock as held:
            await asyncio.gather(clean_up(lock), asyncio.create_task(clean_up(lock)))
            assert held.valid and lock.owned()

    asyncio.run(main())


def test_other_tasks_do_not_own_the_lock() -> None:
    async def use_a_permit(permit: aio.Lock) -> bool:
        async with permit:
            pass
        return permit.owned()

    async def main() -> None:
        permit, go = (await aio.open("mem:")).semaphore("job", 2), asyncio.Event()

        async def is_owned_later() -> bool:
            await go.wait()
            return permit.owned()

        tasks = [asyncio.create_task(is_owned_later())]
        async with permit:
            tasks.append(asyncio.create_task(is_owned_later()))
        async with permit:
            go.set()
            assert not any(await asyncio.gather(*tasks, use_a_permit(permit)))

    asyncio.run(main())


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


@pytest.mark.parametrize("timeout", [0, 0.01])
def test_cancelled_task_owns_and_releases_nothing(timeout: float) -> None:
    async def fail(lock: aio.Lock) -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(lock.acquire(), timeout)
        assert not lock.owned()
        with pytest.raises(RuntimeError, match="not acquired"):
            await lock.release()

    async def main() -> None:
        lock = (await aio.open("mem:")).lock("job")
        async with lock as held:
            await asyncio.create_task(fail(lock))
            assert lock.owned() and held.valid

    asyncio.run(main())


@pytest.mark.parametrize("has_started", [False, True])
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_task_with_an_attempt_releases_no_other_hold(has_started: bool, is_cancelled: bool) -> None:
    async def take(lock: aio.Lock) -> aio.Held:
        return await lock.acquire()

    async def main() -> None:
        lock = (await aio.open("mem:")).lock("job")
        first = await asyncio.create_task(take(lock))
        attempt = asyncio.create_task(lock.acquire())
        if has_started:
            await asyncio.sleep(0)
        if is_cancelled:
            attempt.cancel()
        with pytest.raises(RuntimeError, match=r"held\.release\(\)"):
            await lock.release()
        assert first.valid
        await first.release()
        assert is_cancelled or ((await attempt).valid and lock.owned())

    asyncio.run(main())


def test_hold_can_be_handed_over(store: Store) -> None:
    permit = store.semaphore("uploads", 2)
    first, second = permit.acquire(), permit.acquire()
    in_thread(first.release)
    first.release()
    assert (first.valid, second.valid) == (False, True)
    with pytest.raises(RuntimeError, match="not acquired"):
        in_thread(permit.release)
    permit.release()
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


class Wrapper:
    def __init__(self, lock: Lock) -> None:
        self.lock = lock

    def __enter__(self) -> Held:
        return self.lock.__enter__()

    def __exit__(self, *_: object) -> None:
        self.lock.__exit__(None, None, None)


def through_a_class(lock: Lock) -> Iterator[Held]:
    with Wrapper(lock) as held:
        yield held


def with_held(lock: Lock) -> Iterator[Held]:
    with lock.acquire() as held:
        yield held


DEPENDENCIES = [directly, through_a_stack, by_hand, through_a_class, with_held]
Manager = Callable[[Lock], AbstractContextManager[object]]
MANAGERS: list[Manager] = [lambda lock: lock, Wrapper, Lock.acquire]
MANAGERS += [contextlib.contextmanager(dependency) for dependency in DEPENDENCIES]


@pytest.mark.parametrize("dependency", DEPENDENCIES)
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


@pytest.mark.parametrize("dependency", DEPENDENCIES)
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


def test_stack_ends_in_a_thread_whose_acquire_failed(store: Store) -> None:
    lock, stack = store.lock("job"), contextlib.ExitStack()
    held = stack.enter_context(lock)
    in_thread(lambda: try_once(lock) or stack.__exit__(None, None, None))
    assert not held.valid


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

    nest_all()
    in_thread(nest_all)


@in_each_thread
@pytest.mark.parametrize("manager", MANAGERS)
def test_block_of_any_manager_is_the_callers_own(store: Store, manager: Manager, run: Runner) -> None:
    lock = store.lock("job")

    def nest() -> Iterator[None]:
        with manager(lock):
            with pytest.raises(RuntimeError, match="wait for itself"):
                lock.acquire()
            assert not try_once(lock) and lock.owned()
            yield

    def repeat() -> None:
        # Python replaces the instructions of a function that runs often.
        for _ in range(20):
            list(nest())

    run(repeat)
    assert not lock.locked()


def test_endless_wait_in_an_own_async_block_raises() -> None:
    @contextlib.asynccontextmanager
    async def manager(lock: aio.Lock) -> AsyncIterator[None]:
        async with lock:
            yield

    async def nest(lock: aio.Lock, block: AbstractAsyncContextManager[object]) -> None:
        async with block:
            with pytest.raises(RuntimeError, match="wait for itself"):
                await lock.acquire()
        assert not await lock.locked()

    async def main() -> None:
        lock = (await aio.open("mem:")).lock("job")
        await nest(lock, lock)
        await nest(lock, manager(lock))
        await nest(lock, await lock.acquire(1))

    asyncio.run(main())


def test_blocking_wait_for_another_task_of_the_thread_raises(store: Store) -> None:
    async def job() -> None:
        with store.lock("job"):
            await asyncio.sleep(0)

    async def main() -> None:
        with pytest.raises(RuntimeError, match="wait for itself"):
            await asyncio.gather(job(), job())

    asyncio.run(main())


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


@in_each_thread
def test_loop_acquires_and_a_worker_releases(store: Store, run: Runner) -> None:
    lock = store.lock("job")

    @contextlib.contextmanager
    def reserved() -> Iterator[Held]:
        yield lock.acquire()

    def by_the_lock() -> Callable[[], object]:
        return lock.acquire().release

    def by_a_stack() -> Callable[[], object]:
        with contextlib.ExitStack() as stack:
            stack.enter_context(lock)
            return stack.pop_all().close

    def after_a_manager() -> Callable[[], object]:
        with reserved() as held:
            return held.release

    def loop() -> None:
        for take in by_the_lock, by_a_stack, after_a_manager:
            release_when_awaited(store, take())
            in_thread(take())

    run(loop)
    assert not lock.locked()


def test_task_acquires_and_a_worker_releases() -> None:
    async def main() -> None:
        lock = (await aio.open("mem:")).lock("job")

        async def work(stack: contextlib.AsyncExitStack) -> None:
            await stack.aclose()

        for _ in range(3):
            stack = contextlib.AsyncExitStack()
            await stack.enter_async_context(lock)
            # The worker starts only when this task waits.
            first = asyncio.create_task(work(stack))
            held = await lock.acquire()
            await first
            stack.push_async_callback(held.release)
            last = asyncio.create_task(work(stack))
        await last
        assert not await lock.locked()

    asyncio.run(main())


def test_loop_waits_for_the_block_of_a_worker(store: Store) -> None:
    lock, entered = store.lock("job"), threading.Event()

    def work(held: Held) -> None:
        with held:
            entered.set()
            wait_for_queue(store, 1)

    with ThreadPoolExecutor(1) as pool:
        pool.submit(work, lock.acquire())
        entered.wait()
        lock.acquire().release()


@pytest.mark.parametrize("manager", MANAGERS)
def test_worker_enters_managers_for_two_requests(store: Store, manager: Manager) -> None:
    # Like a thread of AnyIO under FastAPI, one function enters the manager of each request.
    lock = store.lock("job")
    entered: queue.SimpleQueue[AbstractContextManager[object]] = queue.SimpleQueue()

    def leave() -> None:
        entered.get().__exit__(None, None, None)

    def serve() -> None:
        for _ in range(2):
            request = manager(lock)
            request.__enter__()
            entered.put(request)

    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(serve)
        wait_until(lambda: not entered.empty())
        release_when_awaited(store, leave)
        worker.result()
    leave()
    assert not lock.locked()


def test_result_of_acquire_is_a_context_manager(store: Store) -> None:
    lock = store.lock("job")
    with pytest.raises(KeyError), lock.acquire(timeout=1) as held:
        assert held.valid and lock.owned()
        raise KeyError
    assert not lock.locked()
    with pytest.raises(Fenced, match="was released"), held:
        pass
