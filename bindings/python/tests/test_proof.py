"""32 processes increment under one lock, while some are killed and one never releases the GIL."""

import multiprocessing
import os
import signal
import sys
import time
from pathlib import Path

import pytest

import pyleasehold
from pyleasehold import Store
from support import run_python, wait_for_queue

TTL = 5
ROUNDS = 2
ROLES = ["spins"] + 2 * ["dies waiting"] + 2 * ["dies holding"] + 27 * ["works"]


def work(store: Store, role: str, path: str) -> None:
    # The kernel orders the appends, so the log does not depend on clocks or on Leasehold.
    with open(path, "ab", buffering=0) as log:
        for _ in range(ROUNDS if role == "works" else 1):
            with store.lock("job", ttl=TTL) as held:
                log.write(b"%d\n" % held.token)
                # Neither fenced nor conditional: only the lock protects the sum.
                count = int(store.get("sum") or 0)
                if role == "spins":
                    sys.setswitchinterval(1000)
                    end = time.monotonic() + 3 * TTL
                    while time.monotonic() < end:
                        pass
                store.put("sum", b"%d" % (count + 1))
                log.write(b"%d\n" % held.token)
                if role == "dies holding":
                    os.kill(os.getpid(), signal.SIGKILL)


def run_workers(url: str, method: str, log: str) -> None:
    multiprocessing.set_start_method(method)
    store = pyleasehold.open(url)
    workers = [multiprocessing.Process(target=work, args=[store, role, log]) for role in ROLES]
    with store.lock("job"):
        # The spinning worker is first in the queue, so all others wait for it.
        for length, worker in enumerate(workers[:3], start=1):
            worker.start()
            wait_for_queue(store, length)
        for worker in workers[1:3]:
            worker.kill()
        for worker in workers[3:]:
            worker.start()
    for role, worker in zip(ROLES, workers, strict=True):
        worker.join()
        assert worker.exitcode == (-signal.SIGKILL if role.startswith("dies") else 0), role


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_32_processes_never_overlap_and_count_exactly(
    url: str, store: Store, method: str, tmp_path: Path
) -> None:
    run_python(run_workers, url, method, str(tmp_path / "log"))
    tokens = [int(line) for line in (tmp_path / "log").read_text().split()]
    assert tokens[::2] == tokens[1::2] == sorted(set(tokens))
    expected = ROUNDS * ROLES.count("works") + ROLES.count("dies holding") + ROLES.count("spins")
    assert int(store.get("sum") or 0) == len(set(tokens)) == expected
