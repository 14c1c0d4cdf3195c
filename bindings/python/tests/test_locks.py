"""Locks, semaphores and elections, also beside the command."""

import asyncio
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import pyleasehold
from pyleasehold import Conflict, Fenced, InvalidInput, Store, Timeout, UnknownOutcome, aio
from support import LONG_TTL, Program, command, is_free, python, stack_file, wait_for_queue, wait_until


def break_lock(url: str) -> None:
    subprocess.run(command(url, "locks", "break", "--now", "job"), check=True)


def test_lock_excludes_until_it_is_released(store: Store) -> None:
    lock = store.lock("job", ttl=LONG_TTL)
    with lock as first:
        assert (first.valid, lock.owned(), first.wait_ended(0)) == (True, True, None)
        with pytest.raises(Timeout):
            store.lock("job", timeout=0.1).acquire()
    assert (first.valid, lock.owned(), first.wait_ended()) == (False, False, "it was released")
    with lock as second:
        assert second.token > first.token


def test_lock_without_a_reference_stays_held() -> None:
    fenced = pyleasehold.open("mem:").lock("job").acquire().fenced("data")
    fenced.put("key", b"value")


def test_lock_shared_by_threads_excludes_them(store: Store) -> None:
    lock = store.lock("job", ttl=LONG_TTL)

    def append(_: int) -> None:
        with lock:
            store.put("key", (store.get("key") or b"") + b".")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(append, range(20)))
    assert store.get("key") == b"." * 20


def test_shared_lock_and_semaphore_have_several_holders(store: Store) -> None:
    reader, permit = store.lock("index", shared=True), store.semaphore("uploads", 2)
    with reader, reader, permit, permit:
        assert not is_free(store.lock("index"))
        assert not is_free(permit)


def test_election_has_one_visible_leader(url: str, store: Store) -> None:
    with pyleasehold.open(url, node="one").election("job", proclaim=b"address") as held:
        assert store.leader("job") == ("one", held.token, b"address")
        assert not is_free(store.election("job"))
        held.fenced("plans").put("today", b"restock")
    assert store.leader("job") is None


def test_fenced_store_works_until_the_release(atomic: str) -> None:
    store = pyleasehold.open(atomic)
    with store.lock("job") as held:
        data = held.fenced("data")
        assert data.increment("a") == 1
        assert data.update("a", lambda old: (old or b"") + b"0") == b"10"
        with pytest.raises(Conflict):
            data.put("a", b"", if_absent=True)
        data.transaction(lambda transaction: transaction.put("b", transaction.get("a") or b""))
        data.delete("a")
        assert (data.list(), data.get("b")) == (["b"], b"10")
    with pytest.raises(Fenced):
        data.put("b", b"late")
    assert (store.read_unfenced("data/a"), store.read_unfenced("data/b")) == (None, b"10")


def test_holder_that_is_unaware_of_its_loss_is_fenced(url: str, store: Store) -> None:
    with pytest.raises(Fenced, match="before it was released"), store.lock("job", ttl=LONG_TTL) as old:
        break_lock(url)
        with pyleasehold.open(url).lock("job") as new:
            new.fenced("data").put("key", b"new")
        with pytest.raises(Fenced):
            old.fenced("data").put("key", b"old")
    assert store.read_unfenced("data/key") == b"new"


def test_loss_is_signalled_and_spares_the_next_holder(url: str, store: Store) -> None:
    lock = store.lock("job")
    old = lock.acquire()
    break_lock(url)
    assert old.wait_ended() and not old.valid
    with ThreadPoolExecutor(1) as other_thread:
        new = other_thread.submit(lock.acquire).result()
    with pytest.raises(Fenced):
        lock.release()
    with pytest.raises(RuntimeError, match="not acquired"):
        lock.release()
    assert new.valid
    new.release()


def test_failed_release_keeps_the_exception_of_the_block(url: str, store: Store) -> None:
    with pytest.raises(UnknownOutcome, match="also failed"), store.lock("job"):
        break_lock(url)
        raise UnknownOutcome
    with pytest.raises(UnknownOutcome, match="also failed"), store.lock("job").acquire():
        break_lock(url)
        raise UnknownOutcome


def test_dropped_store_closes_its_session(url: str, store: Store) -> None:
    with pyleasehold.open(url).lock("job"):
        assert store.list("_locks/.sessions/")
    wait_until(lambda: not store.list("_locks/.sessions/"))


def test_python_and_the_command_exclude_each_other(url: str, store: Store) -> None:
    subprocess.run(command(url, "init"), check=True)
    lock, try_command = store.lock("job"), command(url, "lock", "-n", "-E", "42", "job", "--", "true")
    with lock:
        assert subprocess.call(try_command) == 42
    with Program(*command(url, "lock", "job", "--", "cat")) as holder:
        assert holder.ask("running") == "running"
        assert not is_free(lock)
        holder.communicate()
    assert is_free(lock)


def test_holders_of_all_processes_are_visible(url: str, store: Store) -> None:
    other = pyleasehold.open(url, node="other")
    for kind, name, arguments in ("lock", "a", []), ("election", "b", []), ("semaphore", "c", [1]):
        lock = getattr(store, kind)(name, *arguments)
        with getattr(other, kind)(name, *arguments) as held:
            assert (lock.locked(), lock.holders()) == (True, [("other", held.token)])
        assert (lock.locked(), lock.holders()) == (False, [])
    with other.semaphore("d", 2):
        assert not store.semaphore("d", 2).locked()


def lead(url: str) -> None:
    with pyleasehold.open(url, node="dead").election("job", ttl=2):
        input("leads\n")


def test_election_of_a_dead_leader_is_not_locked(url: str, store: Store) -> None:
    election = store.election("job")
    assert not election.locked()
    with python(lead, url) as leader:
        assert leader.read() == "leads"
        wait_until(election.locked)
    wait_until(lambda: not election.locked())
    last = store.leader("job")
    assert not election.holders() and last and last.node == "dead"


def test_idle_store_closes_its_session(store: Store) -> None:
    with store.lock("held", ttl=2) as held:
        with store.lock("job", ttl=1):
            assert len(store.list("_locks/.sessions/")) == 2
        wait_until(lambda: len(store.list("_locks/.sessions/")) == 1)
        assert held.valid and is_free(store.lock("job", ttl=1))


def test_close_flushes_and_spares_held_locks(url: str, store: Store, tmp_path: Path) -> None:
    closed = pyleasehold.open(stack_file(tmp_path, url, 'batch = { mode = "write-behind", wait = "1m" }'))
    closed.put("key", b"value")
    closed.close()
    assert store.get("key") == b"value"
    with pytest.raises(InvalidInput, match="closed"):
        closed.get("key")
    closed = pyleasehold.open(url)
    assert is_free(closed.lock("job"))
    with closed.lock("job", ttl=LONG_TTL) as held:
        closed.close()
        closed.close()
        assert held.valid and len(store.list("_locks/.sessions/")) == 1
    wait_until(lambda: not store.list("_locks/.sessions/"))


def test_close_ends_a_waiting_acquire(url: str, store: Store) -> None:
    closed = pyleasehold.open(url)
    with ThreadPoolExecutor(2) as pool, store.lock("job"), store.election("job"):
        locks = closed.election("job", ttl=LONG_TTL), closed.lock("job", ttl=LONG_TTL)
        waiters = [pool.submit(lock.acquire) for lock in locks]
        wait_for_queue(store, 1)
        closed.close()
        for waiter in waiters:
            with pytest.raises(InvalidInput, match="closed"):
                waiter.result(60)
    store.lock("job").acquire(60).release()
    assert is_free(store.election("job"))
    wait_until(lambda: len(store.list("_locks/.sessions/")) <= 1)


def test_store_is_closed_at_the_end_of_its_block(url: str, store: Store) -> None:
    async def main() -> None:
        async with await aio.open(url) as twin:
            waiter = asyncio.create_task(twin.lock("job").acquire())
            await asyncio.to_thread(wait_for_queue, store, 1)
        with pytest.raises(InvalidInput, match="closed"):
            await asyncio.wait_for(waiter, 60)

    with pyleasehold.open(url) as closed, closed.lock("job"):
        asyncio.run(main())
    with pytest.raises(InvalidInput, match="closed"):
        closed.get("key")


def test_table_has_locks_of_its_own(store: Store) -> None:
    lock = store.lock("job", table="orders", ttl=LONG_TTL)
    with lock as held, store.lock("job", timeout=0), store.semaphore("job", 2, table="other", timeout=0):
        assert [holder.token for holder in lock.holders()] == [held.token]
        with pytest.raises(Timeout):
            store.lock("job", table="orders", timeout=0).acquire()
    assert not lock.locked()


def test_fenced_updates_of_threads_each_run_once(store: Store) -> None:
    calls = []

    def add(old: bytes | None) -> bytes:
        calls.append(old)
        return b"%d" % (int(old or 0) + 1)

    with store.lock("job", ttl=LONG_TTL) as held, ThreadPoolExecutor(16) as pool:
        fenced = held.fenced("data")
        list(pool.map(lambda _: fenced.update("count", add), range(64)))
        assert fenced.get("count") == b"64"
    # A thread that stalls for a second loses its turn.
    assert len(calls) < 100
