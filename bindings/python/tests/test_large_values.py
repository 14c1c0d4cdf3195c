"""Large values are in memory once, and do not stop an event loop."""

import asyncio
import os
import re
import sys
from pathlib import Path

import pytest

import pyleasehold
from pyleasehold import Store, aio
from support import run_python

MIB = 1 << 20


@pytest.mark.parametrize("size", [4 * MIB - 1, 4 * MIB, 9 * MIB + 1])
def test_value_of_several_parts_is_read_whole(store: Store, size: int) -> None:
    value = os.urandom(size)
    version = store.put("key", memoryview(value))
    assert store.get("key") == value
    assert store.get_with_version("key") == (value, version)
    with store.lock("job") as held:
        held.fenced("fenced").put("key", value)
        assert held.fenced("fenced").get("key") == value
    with pytest.raises(pyleasehold.InvalidInput, match="fenced value"):
        store.get("fenced/key")


def test_put_releases_its_value(store: Store) -> None:
    value = bytes(5 * MIB)
    references = sys.getrefcount(value)
    store.put("key", value)
    store.delete("key")
    assert sys.getrefcount(value) == references


def peak_mib() -> int:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[0]) >> 10


def put_and_get(url: str) -> None:
    async def main() -> None:
        store, before = await aio.open(url, create=True), peak_mib()
        await store.put("key", b"v" * (100 * MIB))
        assert peak_mib() - before < 150
        await store.delete("other")
        assert len(await store.get("key") or b"") == 100 * MIB
        assert peak_mib() - before < 150

    asyncio.run(main())


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_put_and_get_need_one_copy(tmp_path: Path) -> None:
    run_python(put_and_get, f"fs:{tmp_path}/store?durable=false")
