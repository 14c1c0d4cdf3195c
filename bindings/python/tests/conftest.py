"""Runs each test that needs a store on a directory and on `leasehold serve s3`."""

import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

import pyleasehold
from pyleasehold import _process
from support import serve_s3, stack_file, use_test_credentials

use_test_credentials()


@pytest.fixture(scope="session")
def endpoint() -> Iterator[str]:
    with serve_s3() as (_, endpoint):
        yield endpoint
        # At the exit, the remaining stores would wait for the server.
        _process._close()


@pytest.fixture(params=["directory", "bucket"])
def url(request: pytest.FixtureRequest, tmp_path: Path, endpoint: str) -> str:
    if request.param == "directory":
        # A sync on a busy disk can take longer than a TTL.
        url = f"fs:{tmp_path}/store?durable=false"
        pyleasehold.open(url, create=True).close()
        return url
    return f"s3://bucket/{uuid.uuid4()}?endpoint={endpoint}"


@pytest.fixture
def store(url: str) -> pyleasehold.Store:
    return pyleasehold.open(url)


@pytest.fixture
def atomic(url: str, tmp_path: Path) -> str:
    return stack_file(tmp_path, url, "atomic = {}")
