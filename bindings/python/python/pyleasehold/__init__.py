"""Locks, leader election and compare-and-swap on a directory, a bucket or PostgreSQL.

    with pyleasehold.open("s3://bucket/app").lock("nightly", timeout=60) as held:
        held.fenced("reports").put("today", b"ready")

`pyleasehold.aio` has the same API for asyncio.
"""

from ._base import Holder, Leader
from ._blocking import FencedStore, Held, Lock, Store, Transaction, open
from ._native import VERSION as _VERSION
from .errors import (
    Conflict,
    Error,
    Fenced,
    InvalidInput,
    PermissionDenied,
    Timeout,
    Unavailable,
    UnknownOutcome,
)

__version__ = _VERSION

__all__ = [
    "Conflict",
    "Error",
    "Fenced",
    "FencedStore",
    "Held",
    "Holder",
    "InvalidInput",
    "Leader",
    "Lock",
    "PermissionDenied",
    "Store",
    "Timeout",
    "Transaction",
    "Unavailable",
    "UnknownOutcome",
    "open",
]
