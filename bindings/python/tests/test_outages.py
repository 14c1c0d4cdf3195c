"""The timeout of an acquisition covers an outage, also one at the first request."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

import pyleasehold
from pyleasehold import Unavailable
from support import serve_s3

# The library retries a call for this many seconds.
RETRY_TIME = 10


def test_only_a_wait_without_a_timeout_outlasts_an_outage() -> None:
    with serve_s3() as (server, endpoint), ThreadPoolExecutor(4) as pool:
        url = f"s3://bucket?endpoint={endpoint}&timeout=1s"
        stores = [pyleasehold.open(url) for _ in range(4)]
        server.send_signal(signal.SIGSTOP)
        start = time.monotonic()
        endless = [pool.submit(stores[0].lock("a").acquire), pool.submit(stores[1].election("a").acquire)]
        limited = [
            pool.submit(stores[2].lock("b").acquire, 0.1),
            pool.submit(stores[3].election("b").acquire, blocking=False),
        ]
        try:
            for future in limited:
                with pytest.raises(Unavailable, match="within the timeout"):
                    future.result()
            assert not wait(endless, start + RETRY_TIME + 5 - time.monotonic()).done
        finally:
            server.send_signal(signal.SIGCONT)
        for future in endless:
            future.result().release()
        for store in stores:
            store.close()
