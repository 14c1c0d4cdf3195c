"""The API for asyncio, and cancellation."""

import asyncio
import gc
import inspect
import os
import select

import pytest

import pyleasehold
from pyleasehold import Store, Timeout, _event_loop, aio
from support import LONG_TTL, is_free, run_python, wait_for_queue, wait_until


@pytest.mark.parametrize("name", aio.__all__)
def test_twins_have_the_same_parameters_and_docstrings(name: str) -> None:
    def describe(item: object) -> object:
        if inspect.isfunction(item):
            return item.__doc__, [
                (p.name, p.kind, p.default) for p in inspect.signature(item).parameters.values()
            ]
        methods = inspect.getmembers(item, inspect.isfunction)
        return item.__doc__, {name: describe(method) for name, method in methods if name[0] != "_"}

    assert describe(getattr(aio, name)) == describe(getattr(pyleasehold, name))


def test_each_operation_can_be_awaited(atomic: str) -> None:
    async def copy(transaction: aio.Transaction) -> str:
        transaction.put("k/b", await transaction.get("k/a") or b"")
        return "done"

    async def main() -> None:
        store = await aio.open(atomic, node="one")
        version = await store.put("k/a", b"1", if_absent=True)
        assert await store.get_with_version("k/a") == (b"1", version)
        assert await store.update("k/a", lambda old: (old or b"") + b"0") == b"10"
        assert await store.transaction(copy) == "done"
        await store.delete("k/a")
        assert (await store.list("k/"), await store.increment("k/b")) == (["k/b"], 11)
        async with store.election("job") as held:
            ended = asyncio.create_task(held.wait_ended())
            await held.fenced("data").put("key", b"value")
            assert await store.leader("job") == ("one", held.token, None)
            with pytest.raises(Timeout):
                await store.election("job").acquire(0.1)
        assert (await ended, await store.read_unfenced("data/key")) == ("it was released", b"value")

    asyncio.run(main())


def test_lock_shared_by_tasks_excludes_them(url: str) -> None:
    async def main() -> None:
        store = await aio.open(url)
        lock = store.lock("job")

        async def append() -> None:
            async with lock:
                await store.put("key", (await store.get("key") or b"") + b".")

        await asyncio.gather(*(append() for _ in range(10)))
        assert set(await asyncio.gather(*(store.get("key") for _ in range(500)))) == {b"." * 10}

    asyncio.run(main())


def test_acquire_in_a_helper_task_belongs_to_the_caller() -> None:
    async def main() -> None:
        permit = (await aio.open("mem:")).semaphore("job", 2)
        async with permit as first:
            second = await asyncio.shield(permit.acquire())
            await asyncio.shield(permit.release())
            assert (first.valid, second.valid) == (True, False)

    asyncio.run(main())


def test_acquire_cancelled_in_the_queue_leaves_it(url: str, store: Store) -> None:
    async def main() -> None:
        task = asyncio.create_task((await aio.open(url)).lock("job", ttl=LONG_TTL).acquire())
        await asyncio.to_thread(wait_for_queue, store, 1)
        task.cancel()
        await asyncio.wait([task])
        wait_for_queue(store, 0)

    with store.lock("job", ttl=LONG_TTL):
        asyncio.run(main())
    assert is_free(store.lock("job"))


@pytest.mark.parametrize("kind", ["lock", "election"])
def test_acquire_cancelled_after_the_grant_releases(url: str, store: Store, kind: str) -> None:
    async def main() -> None:
        task = asyncio.create_task(getattr(await aio.open(url), kind)("job", ttl=LONG_TTL).acquire())
        await asyncio.sleep(0)
        # Blocks the loop until the result is ready, so the task cannot receive it.
        select.select([_event_loop._completions[asyncio.get_running_loop()]], [], [])
        assert not is_free(getattr(store, kind)("job"))
        task.cancel()
        await asyncio.wait([task])
        wait_until(lambda: is_free(getattr(store, kind)("job")))

    asyncio.run(main())


def test_cancelled_release_continues(url: str, store: Store) -> None:
    async def main() -> None:
        lock = (await aio.open(url)).lock("job", ttl=LONG_TTL)
        await lock.acquire()
        task = asyncio.create_task(lock.release())
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        wait_until(lambda: is_free(store.lock("job")))

    asyncio.run(main())


def use_many_loops() -> None:
    store = asyncio.run(aio.open("mem:"))
    descriptors = len(os.listdir("/dev/fd"))
    for _ in range(100):
        asyncio.run(store.increment("count"))
    gc.collect()
    assert len(os.listdir("/dev/fd")) <= descriptors


def test_closed_loops_leak_no_descriptors() -> None:
    run_python(use_many_loops)
