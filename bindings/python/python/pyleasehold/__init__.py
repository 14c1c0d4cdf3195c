"""Locks, leader election and compare-and-swap on a directory or an S3 bucket.

    with pyleasehold.open("s3://bucket/app").lock("nightly", timeout=60) as held:
        held.fenced("reports").put("today", b"ready")

`pyleasehold.aio` has the same API for asyncio.
"""

from ._base import Leader
from ._blocking import FencedStore, Held, Lock, Store, Transaction, open
from .errors import Conflict, Error, Fenced, InvalidInput, Timeout, Unavailable, UnknownOutcome

__all__ = [
    "Conflict",
    "Error",
    "Fenced",
    "FencedStore",
    "Held",
    "InvalidInput",
    "Leader",
    "Lock",
    "Store",
    "Timeout",
    "Transaction",
    "Unavailable",
    "UnknownOutcome",
    "open",
]
