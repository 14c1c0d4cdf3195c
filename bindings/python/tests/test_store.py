"""Values, updates, transactions and pickling."""

import importlib.metadata
import pickle
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import pyleasehold
from pyleasehold import Conflict, Error, InvalidInput, Store, Transaction
from support import SECRET, stack_file


def test_list_with_a_delimiter_returns_one_level(store: Store) -> None:
    with store.lock("job") as held:
        for values in (store, held.fenced("fenced")):
            for key in ["a/b/1", "a/b/2", "a/c", "a/d/"]:
                values.put(key, b"1")
            assert values.list("a/", delimiter="/") == ["a/b/", "a/c", "a/d/"]


def test_values_are_written_listed_and_deleted(store: Store) -> None:
    large = bytes(range(256)) * 4096
    store.put("a/ä", bytearray(large))
    store.put("a/empty", b"")
    assert (store.increment("count"), store.increment("count", -3)) == (1, -2)
    assert [store.get(key) for key in store.list("a/")] == [b"", large]
    store.delete("a/empty")
    assert store.get("a/empty") is None
    assert store.get_with_version("a/empty") is None


def test_put_with_false_condition_conflicts(store: Store) -> None:
    first = store.put("key", b"1", if_absent=True)
    second = store.put("key", b"2", if_match=first)
    with pytest.raises(Conflict):
        store.put("key", b"3", if_absent=True)
    with pytest.raises(Conflict):
        store.put("key", b"3", if_match=first)
    assert store.get_with_version("key") == (b"2", second)


def test_update_after_another_write_runs_again(store: Store) -> None:
    def append(old: bytes | None) -> bytes:
        if old is None:
            store.put("key", b"other")
        return (old or b"") + b"!"

    assert store.update("key", append) == store.get("key") == b"other!"


def test_update_inside_an_update_of_its_key_ends(store: Store) -> None:
    def append(old: bytes | None) -> bytes:
        if old is None:
            store.update("key", lambda _: b"inner")
        return (old or b"") + b"!"

    assert store.update("key", append) == b"inner!"


def test_updates_of_threads_take_turns(store: Store) -> None:
    runs: list[bytes | None] = []

    def append(old: bytes | None) -> bytes:
        runs.append(old)
        return (old or b"") + b"."

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: store.update("key", append), range(64)))
    # A thread that the machine stops for a second loses its turn.
    assert 64 <= len(runs) < 80


def test_update_from_threads_loses_nothing(store: Store) -> None:
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: store.update("key", lambda old: (old or b"") + b"."), range(64)))
    assert store.get("key") == b"." * 64


def test_update_without_result_writes_nothing(store: Store) -> None:
    version = store.put("key", b"old")
    assert store.update("key", lambda _: None) == b"old"
    with pytest.raises(ZeroDivisionError):
        store.update("key", lambda _: bytes(1 // 0))
    assert store.get_with_version("key") == (b"old", version)


def test_transaction_that_raises_on_stale_reads_runs_again(atomic: str) -> None:
    store = pyleasehold.open(atomic)

    def body(transaction: Transaction) -> bytes | None:
        if (a := transaction.get("a")) is None:
            store.put("a", b"1")
            store.put("b", b"1")
        assert a == transaction.get("b")
        transaction.put("a", b"2")
        transaction.delete("b")
        return a

    assert store.transaction(body) == b"1"
    assert (store.get("a"), store.get("b")) == (b"2", None)


@pytest.mark.parametrize("error", [LookupError, KeyboardInterrupt])
def test_transaction_that_raises_writes_nothing(atomic: str, error: type[BaseException]) -> None:
    def body(transaction: Transaction) -> None:
        transaction.put("a", b"1")
        raise error

    store = pyleasehold.open(atomic)
    with pytest.raises(error):
        store.transaction(body)
    assert store.get("a") is None


def test_transaction_without_the_layer_names_it(store: Store) -> None:
    with pytest.raises(Error, match="add the layer Atomic"):
        store.transaction(lambda _: None)


def test_pickle_and_repr_contain_no_secret(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KEY", key := "0123456789abcdef" * 4)
    for address in url, stack_file(tmp_path, url, 'encrypt = { keys = [{ id = "1", env = "KEY" }] }'):
        store = pyleasehold.open(address)
        store.put("key", b"value")
        shown = pickle.dumps(store) + repr(store).encode()
        assert not any(secret in shown for secret in (SECRET.encode(), key.encode(), bytes.fromhex(key)))
        assert pickle.loads(pickle.dumps(store)).get("key") == b"value"


@pytest.mark.parametrize("path", ["store", "fs:store?durable=false", "stack.toml"])
def test_pickle_of_relative_path_finds_the_store(
    path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stack_file(tmp_path, "fs:store", "atomic = {}")
    monkeypatch.chdir(tmp_path)
    store = pyleasehold.open(path, create=True)
    store.put("key", b"value")
    monkeypatch.chdir(tmp_path.parent)
    assert pickle.loads(pickle.dumps(store)).get("key") == b"value"


def test_missing_store_is_not_replaced_by_an_empty_one(tmp_path: Path) -> None:
    pickled = pickle.dumps(pyleasehold.open(tmp_path / "store", create=True))
    shutil.rmtree(tmp_path / "store")
    with pytest.raises(Error):
        pickle.loads(pickled).get("key")
    with pytest.raises(Error, match="create=True"):
        pyleasehold.open(tmp_path / "store")
    assert not (tmp_path / "store").exists()
    pickled = pickle.dumps(pyleasehold.open(stack_file(tmp_path, "mem:", "verify = {}")))
    with pytest.raises(InvalidInput, match="in memory"):
        pickle.loads(pickled).get("key")


def test_examples_of_the_guide_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    guide = (Path(__file__).parents[3] / "docs/python.md").read_text()
    examples = re.findall(r"```python\n(.*?)```", guide, re.DOTALL)
    assert examples
    monkeypatch.chdir(tmp_path)
    exec("\n".join(examples), {})


def test_version_is_that_of_the_wheel() -> None:
    assert pyleasehold.__version__ == importlib.metadata.version("pyleasehold")


def test_counter_is_read_as_its_number(store: pyleasehold.Store) -> None:
    assert (store.increment("n"), store.get("n")) == (1, b"1")


def test_own_keys_are_deleted_and_locks_stay(store: Store) -> None:
    with store.lock("job") as held:
        store.put("a", b"1")
        assert (store.list_own(), store.delete_prefix(""), store.list_own()) == (["a"], 1, [])
        assert held.valid and "_locks/job" in store.list(all=True)
        assert store.list() == store.list(delimiter="/") == [] != store.list("_locks/")


def test_stored_form_of_a_value_is_refused(url: str, tmp_path: Path) -> None:
    layered = pyleasehold.open(stack_file(tmp_path, url, "compress = {}"))
    layered.put("packed", b"text" * 1000)
    with layered.lock("job") as held:
        held.fenced("data").put("key", b"value")
    plain = pyleasehold.open(url)
    for key, advice in ("packed", "layer compress"), ("data/key", "read_unfenced"):
        with pytest.raises(InvalidInput, match=advice):
            plain.get(key)
        with pytest.raises(InvalidInput, match=advice):
            plain.get_with_version(key)
        with pytest.raises(InvalidInput, match=advice):
            plain.update(key, lambda old: b"")
    assert (layered.get("packed"), plain.read_unfenced("data/key")) == (b"text" * 1000, b"value")


def test_transaction_refuses_a_fenced_value() -> None:
    store = pyleasehold.open("mem:")
    with store.lock("job") as held:
        held.fenced("data").put("key", b"value")
    with pytest.raises(InvalidInput, match="read_unfenced"):
        store.transaction(lambda tx: tx.get("data/key"))


def test_update_that_raises_ends_its_turn_at_once(store: Store) -> None:
    with pytest.raises(ZeroDivisionError) as raised:
        store.update("key", lambda _: bytes(1 // 0))
    # While the exception keeps its attempts alive, each other update of the key waits.
    kept = [type(it).__name__ for entry in raised.traceback for it in entry.frame.f_locals.values()]
    assert "Attempts" not in kept


def test_latest_bypasses_the_cache_and_has_locks(url: str, tmp_path: Path) -> None:
    cache = 'cache = { mode = "bounded-staleness", capacity = "1MiB", max-age = "1h" }'
    fast, other = pyleasehold.open(stack_file(tmp_path, url, cache)), pyleasehold.open(url)
    other.put("key", b"old")
    assert fast.get("key") == b"old"
    other.put("key", b"new")
    assert fast.get("key") == b"old"
    latest = fast.latest()
    with latest.lock("job"):
        assert latest.get("key") == b"new"
    with pytest.raises(pyleasehold.Error, match=r"store\.latest\(\)"):
        fast.lock("job").acquire()
    with pickle.loads(pickle.dumps(latest)).lock("job"):
        fast.close()
    with pytest.raises(pyleasehold.InvalidInput, match="closed"):
        latest.get("key")
