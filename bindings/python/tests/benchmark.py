"""Compares a free lock and large gets with their peers. `scripts/test-python --benchmark` runs it."""

import asyncio
import os
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

import boto3
import filelock

import pyleasehold
from pyleasehold import _process, aio
from support import Program, serve_s3, use_test_credentials

ROUNDS = int(os.environ.get("ROUNDS", 21))
LOCKS = 200

NewLock = Callable[[], AbstractContextManager[object]]


def main() -> None:
    use_test_credentials()
    with tempfile.TemporaryDirectory() as folder:
        file_lock = filelock.FileLock(f"{folder}/lock")
        compare("directory", f"fs:{folder}/a", "filelock", lambda: file_lock)
        compare("directory, durable=false", f"fs:{folder}/b?durable=false", "filelock", lambda: file_lock)
        for mebibytes in 1, 8, 64:
            compare_get(Path(folder), os.urandom(mebibytes << 20))
    with serve_s3() as (_, endpoint):
        client = boto3.client("s3", endpoint_url=endpoint)
        compare("bucket", f"s3://bucket?endpoint={endpoint}", "boto3", lambda: lock_by_hand(client))


@contextmanager
def lock_by_hand(client: Any) -> Iterator[None]:
    client.put_object(Bucket="bucket", Key="lock", Body=b"holder", IfNoneMatch="*")
    yield
    client.delete_object(Bucket="bucket", Key="lock")


def compare(title: str, url: str, other: str, other_lock: NewLock) -> None:
    store, twin = pyleasehold.open(url, create=True), asyncio.run(aio.open(url))
    with Program(os.environ["LEASEHOLD_LOCK_EXAMPLE"], url, "rust") as rust:
        contenders: list[tuple[str, Callable[[], object]]] = [
            ("Rust", lambda: rust.ask(str(LOCKS))),
            ("blocking", lambda: repeat(lambda: store.lock("blocking"))),
            ("asyncio", lambda: asyncio.run(repeat_async(twin))),
            (other, lambda: repeat(other_lock)),
        ]
        rounds = []
        for _ in range(1 + ROUNDS):
            rounds.append({name: measure(run) for name, run in contenders})
            contenders.append(contenders.pop(0))
    # The directory and the server are gone before the exit.
    _process._close()
    print(title)
    for form in "blocking", "asyncio":
        for base, clock in ("Rust", "time"), (other, "time"), (other, "CPU time"):
            # The first round opens the connections and the sessions.
            low, median, high = statistics.quantiles(
                times[form][clock] / times[base][clock] for times in rounds[1:]
            )
            print(f"  {form}: {median:.2f} of the {clock} of {base} (quartiles {low:.2f}, {high:.2f})")


def compare_get(folder: Path, value: bytes) -> None:
    store = pyleasehold.open(f"fs:{folder}/values", create=True)
    store.put("value", value)
    (folder / "file").write_bytes(value)
    ratio = statistics.median(
        measure(lambda: store.get("value"))["CPU time"] / measure((folder / "file").read_bytes)["CPU time"]
        for _ in range(ROUNDS)
    )
    print(f"a get of {len(value) >> 20} MiB: {ratio:.2f} of the CPU time of reading a file")


def repeat(lock: NewLock) -> None:
    for _ in range(LOCKS):
        with lock():
            pass


async def repeat_async(store: aio.Store) -> None:
    for _ in range(LOCKS):
        async with store.lock("asyncio"):
            pass


def measure(run: Callable[[], object]) -> dict[str, float]:
    start, cpu_start = time.perf_counter(), time.process_time()
    run()
    return {"time": time.perf_counter() - start, "CPU time": time.process_time() - cpu_start}


if __name__ == "__main__":
    main()
