"""A greenlet that waits lets the others run."""

import os

import pytest

import pyleasehold
from support import LONG_TTL, is_free, run_python


def share_a_lock(url: str, form: str) -> None:
    import gevent.monkey

    if form == "patched":
        gevent.monkey.patch_all()
    store = pyleasehold.open(url)
    lock = store.lock("job", ttl=LONG_TTL)

    def append() -> None:
        assert not lock.owned()
        with lock:
            old = store.get("key") or b""
            gevent.sleep(0.001)
            store.put("key", old + b".")

    def work() -> None:
        greenlets = [gevent.spawn(append) for _ in range(15)]
        gevent.sleep(0)
        append()
        gevent.joinall(greenlets, raise_error=True)

    work()
    if not os.fork():
        work()
        return
    assert (os.wait()[1], store.get("key")) == (0, b"." * 32)
    with lock:
        waiter = gevent.spawn(gevent.with_timeout, 0.1, lock.acquire, timeout_value="late")
        assert waiter.get() == "late"
    with store.lock("job", timeout=60):
        assert not is_free(lock)
    # No watcher keeps the loop running.
    assert gevent.wait(timeout=60)


@pytest.mark.parametrize("form", ["patched", "unpatched"])
def test_greenlets_exclude_each_other(url: str, form: str) -> None:
    run_python(share_a_lock, url, form)


def spawn_methods() -> None:
    import gevent

    lock = pyleasehold.open("mem:").lock("job")
    held = lock.acquire()
    gevent.spawn_later(0, held.release).get()
    assert not held.valid
    held = gevent.spawn(lock.acquire).get()
    assert held.valid and not gevent.spawn(lock.owned).get()
    held.release()


def test_method_as_the_function_of_a_greenlet_works() -> None:
    # Such a greenlet has no Python frame that calls the method.
    run_python(spawn_methods)
