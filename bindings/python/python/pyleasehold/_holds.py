"""Records to which caller, and to which `with` block, each acquisition of a lock belongs."""

import inspect
import sys
import threading
import weakref
from dataclasses import dataclass
from types import FrameType

from . import _native, _process

_GENERATOR = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR


@dataclass(eq=False, slots=True)
class Hold:
    """One acquisition."""

    native: _native.Held
    holds: "Holds"
    caller: object
    # The function that has acquired it, until the hold is forgotten.
    frame: FrameType | None
    # Whether a `with` block has acquired it, and has not ended yet.
    in_block: bool
    is_released: bool = False

    def release(self) -> _native.Call[object] | None:
        """Returns `None` if it was released before, or belongs to the parent process."""
        self.is_released = True
        if not self.in_block:
            self.holds.forget(self)
        _process.holders.pop(self.native, None)
        return self.native.release()

    def is_below(self, frame: FrameType | None) -> bool:
        """Returns whether the caller, which runs `frame`, still does the work that has this hold."""
        # A thread of a pool can run another job while the generator with the hold is suspended.
        if not isinstance(self.caller, threading.Thread) or self.caller is threading.main_thread():
            return True
        while frame and frame is not self.frame:
            frame = frame.f_back
        return frame is not None


# The holds of a store, by the kind and the name of the lock.
Index = dict[tuple[str, str], list[Hold]]


class Holds:
    """The holds of one `Lock` object.

    An exclusive lock can have several, if an earlier holder has lost it. That holder must not
    release the lock of its successor. Threads share this object without a mutex, which could be
    locked in a forked child. So each method reads a copy of a list, and changes it in one step.
    """

    __slots__ = ("_failed", "_index", "_key", "_list", "capacity")

    def __init__(self, index: Index, kind: str, name: str, capacity: float) -> None:
        self._index, self._key, self.capacity = index, (kind, name), capacity
        self._list: list[Hold] = []
        self._failed: weakref.WeakSet[object] | None = None

    def add(self, native: _native.Held, caller: object, frame: FrameType | None, in_block: bool) -> Hold:
        hold = Hold(native, self, caller, frame, in_block)
        _process.holders[native] = threading.current_thread()
        self._list.append(hold)
        self._index.setdefault(self._key, []).append(hold)
        if self._failed:
            self._failed.discard(caller)
        return hold

    def add_failure(self, caller: object) -> None:
        # Created first, so that no other thread runs between the test and the assignment.
        new: weakref.WeakSet[object] = weakref.WeakSet()
        if self._failed is None:
            self._failed = new
        self._failed.add(caller)

    def forget(self, hold: Hold) -> None:
        hold.frame = None
        for holds in self._list, self._index.get(self._key, []):
            if hold in holds:
                holds.remove(hold)
        if not self._index.get(self._key):
            self._index.pop(self._key, None)

    def owned_by(self, caller: object, frame: FrameType) -> list[Hold]:
        """Returns the holds of `caller`, which runs `frame`. The last one is the first to release."""
        holds = [hold for hold in self._list.copy() if not hold.is_released]
        # A generator can continue in another thread or task.
        if frame.f_code.co_flags & _GENERATOR and (own := [hold for hold in holds if hold.frame is frame]):
            return own
        has_failed = caller in (self._failed or ())
        return [hold for hold in holds if hold.caller is caller and (not has_failed or hold.is_below(frame))]

    def block_their_caller(self, caller: object, frame: FrameType | None) -> bool:
        """Returns whether `caller` would wait for itself, also through another `Lock` of the store."""
        if not (holds := self._index.get(self._key)):
            return False
        own = [
            hold.holds.capacity
            for hold in holds.copy()
            if hold.caller is caller and hold.native.is_valid() and hold.is_below(frame)
            # A loop that acquires permits usually passes them to workers.
            if hold.in_block or self._key[0] != "semaphore"
        ]
        return len(own) >= self.capacity or 1 in own

    def of_caller(self, caller: object, frame: FrameType) -> Hold:
        """Returns the last hold of `caller`, or else the only one, which was handed over."""
        if own := self.owned_by(caller, frame):
            return own[-1]
        holds = [hold for hold in self._list.copy() if not hold.is_released]
        if len(holds) != 1 or caller in (self._failed or ()):
            raise RuntimeError(f"this thread or task has not acquired {self._key[1]!r}")
        return holds[0]

    def end_block(self, caller: object, frame: FrameType) -> Hold:
        """Returns the hold of the `with` block that ends in `frame`."""
        holds = self._list.copy()
        own = [hold for hold in holds if hold.in_block and hold.frame is frame]
        # A class that wraps the lock enters and leaves it in two methods.
        own = own or [hold for hold in holds if hold.caller is caller] or [self.of_caller(caller, frame)]
        block = own[-1]
        block.in_block = False
        if not block.is_released:
            return block
        self.forget(block)
        # The block can have released the lock, and acquired it again.
        later = [hold for hold in holds[holds.index(block) :] if hold.caller is caller and not hold.in_block]
        return (later or [block])[-1]


def frame_of_user() -> FrameType:
    """Returns the frame that has called the caller of this function, also through an `ExitStack`."""
    frame = sys._getframe(2)
    while frame.f_back and frame.f_globals.get("__name__") == "contextlib":
        frame = frame.f_back
    return frame
