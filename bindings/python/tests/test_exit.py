"""Ctrl-C and the exit of the interpreter."""

import asyncio
import atexit
import signal
import threading
from pathlib import Path

import pytest

import pyleasehold
from pyleasehold import Store, aio
from support import LONG_TTL, is_free, python, run_python, serve_s3, stack_file, wait_for_queue


def wait_for_lock(url: str, form: str) -> None:
    # A shell makes its background jobs ignore the signal.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if form == "asyncio":
        asyncio.run(asyncio.run(aio.open(url)).lock("job", ttl=LONG_TTL).acquire())
    else:
        pyleasehold.open(url).lock("job", ttl=LONG_TTL).acquire()


@pytest.mark.parametrize("form", ["blocking", "asyncio"])
def test_ctrl_c_ends_a_wait_and_leaves_nothing(url: str, store: Store, form: str) -> None:
    with store.lock("job", ttl=LONG_TTL), python(wait_for_lock, url, form) as waiter:
        wait_for_queue(store, 1)
        waiter.send_signal(signal.SIGINT)
        assert waiter.wait() == -signal.SIGINT
    assert is_free(store.lock("job"))


def leak(value: object) -> None:
    """Keeps `value` alive during the exit. Its destructor could do the work of the exit handler."""
    threading.Thread(target=lambda _: threading.Event().wait(), args=[value], daemon=True).start()


def hold(url: str) -> None:
    store = pyleasehold.open(url)
    leak(store.lock("job", ttl=LONG_TTL).acquire())
    leak(store.election("job", ttl=LONG_TTL).acquire())
    input("held\n")


def test_exit_releases_held_locks(url: str, store: Store, capfd: pytest.CaptureFixture[str]) -> None:
    with python(hold, url) as holder:
        assert (holder.ask(), holder.wait(), capfd.readouterr().err) == ("held", 0, "")
    assert (store.list("_locks/.sessions/"), store.leader("job")) == ([], None)
    assert is_free(store.lock("job"))


def release_at_exit() -> None:
    lock = pyleasehold.open("mem:").lock("job")
    # The handlers run in reverse order, so the package's own handler is the last.
    atexit.register(lambda: print(lock.locked()))
    atexit.register(lock.release)
    lock.acquire()


def test_release_as_an_exit_handler_frees_the_lock(capfd: pytest.CaptureFixture[str]) -> None:
    with python(release_at_exit) as holder:
        assert (holder.read(), holder.wait(), capfd.readouterr().err) == ("False", 0, "")


def test_exit_during_an_outage_ends() -> None:
    with serve_s3() as (server, endpoint), python(hold, f"s3://bucket?endpoint={endpoint}") as holder:
        assert holder.read() == "held"
        server.send_signal(signal.SIGSTOP)
        holder.ask()
        assert holder.wait() == 0


def work_in_daemon_threads(url: str) -> None:
    store, started = pyleasehold.open(url), threading.Barrier(5)

    def work() -> None:
        with store.lock("job", ttl=LONG_TTL):
            started.wait()
            while True:
                store.update("key", lambda _: b"")

    def poll() -> None:
        memory = pyleasehold.open("mem:")
        started.wait()
        while True:
            memory.get("key")

    def lead() -> None:
        with pyleasehold.open("mem:").election("job") as held:
            started.wait()
            held.wait_ended()

    async def read() -> None:
        memory = await aio.open("mem:")
        started.wait()
        while True:
            await memory.get("key")

    for function in work, poll, lead:
        threading.Thread(target=function, daemon=True).start()
    threading.Thread(target=asyncio.run, args=[read()], daemon=True).start()
    started.wait()


def test_exit_keeps_the_lock_of_a_running_thread(
    url: str, store: Store, capfd: pytest.CaptureFixture[str]
) -> None:
    run_python(work_in_daemon_threads, url)
    assert capfd.readouterr().err == ""
    # A directory shows that the process has ended. On a bucket, the lock must expire.
    assert is_free(store.lock("job")) == url.startswith("fs:")


def put(url: str) -> None:
    leak(store := pyleasehold.open(url))
    store.put("key", b"value")


def test_exit_flushes_pending_writes(url: str, store: Store, tmp_path: Path) -> None:
    run_python(put, stack_file(tmp_path, url, 'batch = { mode = "write-behind", wait = "1m" }'))
    assert store.get("key") == b"value"
