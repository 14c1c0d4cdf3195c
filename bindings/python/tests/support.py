"""Starts programs and servers, and waits for their state."""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pyleasehold

# A lock with this TTL never expires during a test. If it becomes free, it was released.
LONG_TTL = 3600
SECRET = "secret-of-the-tests"


class Program(subprocess.Popen[str]):
    """A process that exchanges lines with the test. It is killed, with its children, after `with`."""

    def __init__(self, *command: str) -> None:
        pipe, folder = subprocess.PIPE, Path(__file__).parent
        super().__init__(command, stdin=pipe, stdout=pipe, text=True, cwd=folder, process_group=0)

    def read(self) -> str:
        assert self.stdout
        return str(self.stdout.readline()).strip()

    def ask(self, line: str = "") -> str:
        print(line, file=self.stdin, flush=True)
        return self.read()

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)
        super().__exit__(None, None, None)


def python(function: Callable[..., object], *arguments: str) -> Program:
    """Calls a function in a new interpreter."""
    code = f"from {function.__module__} import {function.__name__} as main; main(*{arguments!r})"
    return Program(sys.executable, "-u", "-c", code)


def run_python(function: Callable[..., object], *arguments: str) -> None:
    with python(function, *arguments) as program:
        assert program.wait() == 0


def command(url: str, *arguments: str) -> list[str]:
    return [os.environ.get("LEASEHOLD_COMMAND", "leasehold"), "--store", url, *arguments]


def use_test_credentials() -> None:
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(
        AWS_ACCESS_KEY_ID="test",
        AWS_SECRET_ACCESS_KEY=SECRET,
        AWS_DEFAULT_REGION="us-east-1",
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
        AWS_EC2_METADATA_DISABLED="true",
    )


@contextlib.contextmanager
def serve_s3() -> Iterator[tuple[Program, str]]:
    """Serves the bucket `bucket` from memory. Returns the server and its endpoint."""
    with Program(*command("mem:", "serve", "s3", "--listen", "127.0.0.1:0", "--bucket", "bucket")) as server:
        yield server, re.findall(r"http://127\.0\.0\.1:\d+", server.read())[0]


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def wait_for_queue(store: pyleasehold.Store, length: int) -> None:
    """Waits until so many requests wait for the lock `job`."""
    wait_until(lambda: len(json.loads(store.get("_locks/job") or b"")["state"]["queue"]) == length)


def is_free(lock: pyleasehold.Lock) -> bool:
    try:
        lock.acquire(blocking=False)
    except pyleasehold.Timeout:
        return False
    lock.release()
    return True


def stack_file(folder: Path, url: str, layer: str) -> str:
    path = folder / "stack.toml"
    path.write_text(f'store = "{url}"\n[[layer]]\n{layer}\n')
    return str(path)
