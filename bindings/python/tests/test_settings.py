"""Credentials and servers as arguments, and PostgreSQL."""

import os
import pickle
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import pyleasehold
from pyleasehold import PermissionDenied
from support import SECRET, is_free, run_python, stack_file, wait_until


def test_arguments_replace_the_environment(
    endpoint: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    monkeypatch.setenv("AWS_DEFAULT_REGION", "no region")
    monkeypatch.setenv("AWS_ENDPOINT_URL", "no URL")
    server: dict[str, Any] = {"endpoint": endpoint, "region": "us-east-1"}
    with pytest.raises(PermissionDenied):
        pyleasehold.open("s3://bucket/arguments", **server).put("key", b"")
    for url in "s3://bucket/arguments", stack_file(tmp_path, "s3://bucket/arguments", "read-only = {}"):
        store = pyleasehold.open(url, access_key_id="test", secret_access_key=SECRET, **server)
        assert store.get("key") is None and pickle.loads(pickle.dumps(store)).get("key") is None
        assert SECRET not in repr(store)


def change_the_server_in_a_child(endpoint: str) -> None:
    os.environ["AWS_ENDPOINT_URL"] = endpoint
    store = pyleasehold.open("s3://bucket/forked")
    store.put("key", b"value")
    if os.fork():
        assert os.wait()[1] == 0
    else:
        os.environ["AWS_ENDPOINT_URL_S3"] = "no URL"
        assert store.get("key") == b"value"


def test_forked_child_keeps_the_server(endpoint: str) -> None:
    run_python(change_the_server_in_a_child, endpoint)


def test_tilde_is_the_home_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    pyleasehold.open("~/store", create=True).put("key", b"value")
    assert pyleasehold.open("fs:~/store").get("key") == (tmp_path / "store/key").read_bytes() == b"value"


@pytest.fixture
def postgres() -> Iterator[str]:
    programs, user = Path(os.environ["LEASEHOLD_TEST_POSTGRES"]), "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder, socket.create_server(("127.0.0.1", 0)) as reserved:
        os.chmod(folder, 0o777)
        Path(folder, "password").write_text(SECRET)
        options = ["-U", "app", "-A", "scram-sha-256", "--pwfile=password", "-E", "UTF8", "--locale=C"]
        subprocess.run(
            [programs / "initdb", "--no-sync", *options, "data"], user=user, cwd=folder, check=True
        )
        port = str(reserved.getsockname()[1])
        reserved.close()
        command = [str(programs / "postgres"), "-D", "data", "-h", "127.0.0.1", "-p", port, "-k", folder]
        with subprocess.Popen(command, user=user, cwd=folder) as server:
            try:
                is_ready = [str(programs / "pg_isready"), "-h", "127.0.0.1", "-p", port]
                wait_until(lambda: subprocess.call(is_ready) == 0)
                yield f"postgres://app@127.0.0.1:{port}/postgres"
            finally:
                server.send_signal(signal.SIGINT)


def lock_in_a_child(url: str) -> None:
    store = pyleasehold.open(url, password=SECRET, create=True)
    with store.lock("job"):
        if not os.fork():
            assert not is_free(store.lock("job"))
            store.transaction(lambda transaction: transaction.put("count", b"1"))
            return
        assert (os.wait()[1], store.increment("count")) == (0, 2)


def test_postgres_has_locks_and_survives_a_fork(postgres: str) -> None:
    with pytest.raises(PermissionDenied):
        pyleasehold.open(postgres, password="wrong")
    run_python(lock_in_a_child, postgres)
