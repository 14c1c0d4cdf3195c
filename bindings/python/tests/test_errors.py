"""Bad arguments, secrets in URLs, and lost responses."""

import asyncio
import pickle
import threading
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

import pyleasehold
from pyleasehold import InvalidInput, Unavailable, UnknownOutcome
from support import SECRET


@pytest.mark.parametrize(
    ("code", "error", "message"),
    [
        ("open(None)", TypeError, "str"),
        ("open('')", InvalidInput, "path"),
        ("open('ftp:x')", InvalidInput, "not a known kind"),
        ("open('sqlite:x')", InvalidInput, "not a known kind of store in Python"),
        ("open('mem:', access_key_id='a')", InvalidInput, "incomplete"),
        ("open('missing.toml')", InvalidInput, "cannot be read"),
        ("open('mem:', node='a/b')", InvalidInput, "not a node"),
        ("store.get(1)", TypeError, "key"),
        ("store.get('')", InvalidInput, "key"),
        ("store.get('\\ud800')", ValueError, "surrogate"),
        ("store.list(None)", TypeError, "prefix"),
        ("store.put('a', 'text')", TypeError, "must be bytes, not str"),
        ("store.put('a', [1])", TypeError, "must be bytes, not list"),
        ("store.put('a', b'', if_absent=True, if_match='1')", InvalidInput, "only one"),
        ("store.increment('a', 1.5)", TypeError, "integer"),
        ("store.increment('a', 2**63)", OverflowError, "too"),
        ("store.update('a', None)", TypeError, "callable"),
        ("store.update('a', lambda _: 1)", TypeError, "must be bytes, not int"),
        ("store.transaction(asyncio.sleep)", TypeError, "pyleasehold.aio"),
        ("store.transaction(lambda tx: tx).get('a')", InvalidInput, "has ended"),
        ("store.lock('').acquire()", InvalidInput, "lock"),
        ("store.lock('a').acquire(-1)", InvalidInput, "timeout must be 0 or more"),
        ("store.lock('a').acquire(float('nan'))", InvalidInput, "timeout must be 0 or more"),
        ("store.lock('a').acquire(True)", TypeError, "timeout must be a number"),
        ("store.lock('a', ttl='1s').acquire()", TypeError, "ttl must be a number"),
        ("store.lock('a', ttl=0).acquire()", InvalidInput, "between"),
        ("store.lock('a', ttl=1e300).acquire()", InvalidInput, "between"),
        ("store.lock('a').release()", RuntimeError, "not acquired"),
        ("store.semaphore('a', None)", TypeError, "integer"),
        ("store.semaphore('a', 0).acquire()", InvalidInput, "permits"),
        ("store.semaphore('a', -1).acquire()", InvalidInput, "permits"),
        ("store.semaphore('a', 2).acquire().fenced('b')", InvalidInput, "several holders"),
        ("store.election('a/b').acquire()", InvalidInput, "election"),
        ("pickle.dumps(store)", TypeError, "in memory"),
        ("pickle.dumps(store.lock('a'))", TypeError, "pass its store"),
    ],
)
def test_bad_argument_raises(code: str, error: type[Exception], message: str) -> None:
    names = {
        "open": pyleasehold.open,
        "store": pyleasehold.open("mem:"),
        "asyncio": asyncio,
        "pickle": pickle,
    }
    with pytest.raises(error, match=message):
        eval(code, names)


@pytest.mark.parametrize("timeout", [1e15, 2.0**63, 2.0**64 - 2048, float("inf")])
def test_huge_timeout_is_accepted(timeout: float) -> None:
    store = pyleasehold.open("mem:")
    with store.lock("job", timeout=timeout) as held, store.election("job", timeout=timeout):
        pass
    assert held.wait_ended(timeout)


@pytest.mark.parametrize(
    "template",
    [
        "s3://me:{secret}@bucket?endpoint=http://{host}",
        "s3://bucket?endpoint=http://me:{secret}@{host}",
        "s3://bucket?endpoint=http://{host}&secret_key={secret}",
        "s3://bucket?endpoint=http://{host}/?token={secret}",
        "r2://{account}/bucket?endpoint=http://me:{secret}@{host}",
        "r2://{account}/bucket?endpoint=http://{host}&edge=http://me:{secret}@{host}",
        "postgres://me:{secret}@{host}/database",
    ],
)
def test_url_with_secret_is_refused_and_not_shown(
    template: str, endpoint: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LEASEHOLD_R2_EDGE_TOKEN", "t" * 32)
    with pytest.raises(InvalidInput) as raised:
        pyleasehold.open(
            template.format(secret=SECRET, host=endpoint.removeprefix("http://"), account="0" * 32)
        )
    assert SECRET not in "".join(traceback.format_exception(raised.value))


def test_write_without_response_has_unknown_outcome() -> None:
    has_failed = threading.Event()

    class FailsAtFirstWrite(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if "/_leasehold/server/" in self.path:
                # Without the test of the server, the first write is that of the key.
                self.refuse(403, "AccessDenied")
            elif not has_failed.is_set():
                self.refuse(404, "NoSuchKey")

        do_HEAD = do_GET

        def do_PUT(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            if self.path == "/bucket/key":
                has_failed.set()
            self.do_GET()

        def refuse(self, status: int, code: str) -> None:
            self.send_response(status)
            self.end_headers()
            self.wfile.write(f"<Error><Code>{code}</Code></Error>".encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), FailsAtFirstWrite) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        store = pyleasehold.open(f"s3://bucket?endpoint=http://127.0.0.1:{server.server_port}")
        values = [b"second attempt", b"first attempt"]
        with pytest.raises(UnknownOutcome):
            store.update("key", lambda _: values.pop())
        assert values == [b"second attempt"]
        with pytest.raises(Unavailable):
            store.get("key")
        server.shutdown()


def test_if_match_none_raises_unless_the_key_must_be_absent() -> None:
    store = pyleasehold.open("mem:")
    store.put("key", memoryview(b"first")[1:], if_absent=True, if_match=None)
    assert store.get("key") == b"irst"
    store.put("key", b"second")
    with pytest.raises(TypeError, match="no version"):
        store.put("key", b"third", if_match=None)
    assert store.get("key") == b"second"
