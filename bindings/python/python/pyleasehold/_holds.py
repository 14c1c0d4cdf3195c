"""Records to which caller, and to which `with` block, each acquisition of a lock belongs."""

import threading
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from types import FrameType

from . import _native, _process
from ._origin import GENERATOR, Origin


@dataclass(eq=False, slots=True)
class Hold:
    """One acquisition."""

    native: _native.Held
    holds: "Holds"
    origin: Origin
    # The last `with held`, which another caller can run. Without one, this is `origin`.
    entry: Origin
    # Whether `with lock` has acquired it, and has not ended yet.
    in_block: bool
    is_released: bool = False

    def release(self) -> _native.Call[object] | None:
        """Returns `None` if it was released before, or belongs to the parent process."""
        self.is_released = True
        if not self.in_block:
            self.holds.forget(self)
        _process.holders.pop(self.native, None)
        return self.native.release()

    def is_of_job(self, caller: object) -> bool:
        """Returns whether `caller` has acquired it, and not for another job that is suspended."""
        if self.origin.caller is not caller:
            return False
        can_be_in_pool = isinstance(caller, threading.Thread) and caller is not threading.main_thread()
        return not can_be_in_pool or self.entry.encloses(caller) or not self.origin.is_suspended()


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
        # The threads whose last `acquire` has failed. That of a pool can have served another job before.
        self._failed: weakref.WeakSet[object] | None = None

    def add(self, native: _native.Held, origin: Origin, in_block: bool) -> Hold:
        hold = Hold(native, self, origin, origin, in_block)
        _process.holders[native] = threading.current_thread()
        self._list.append(hold)
        self._index.setdefault(self._key, []).append(hold)
        if self._failed:
            self._failed.discard(origin.caller)
        return hold

    def add_failure(self, caller: object) -> None:
        # Created first, so that no other thread runs between the test and the assignment.
        new: weakref.WeakSet[object] = weakref.WeakSet()
        if self._failed is None:
            self._failed = new
        self._failed.add(caller)

    def forget(self, hold: Hold) -> None:
        hold.entry = hold.origin
        hold.origin.clear()
        for holds in self._list, self._index.get(self._key, []):
            if hold in holds:
                holds.remove(hold)
        if not self._index.get(self._key):
            self._index.pop(self._key, None)

    def unreleased(self) -> list[Hold]:
        return [hold for hold in self._list.copy() if not hold.is_released]

    def owned_by(self, caller: object, frame: FrameType) -> list[Hold]:
        """Returns the holds of `caller`, which runs `frame`. The last one is the first to release."""
        holds = self.unreleased()
        # A generator can continue in another thread or task.
        if frame.f_code.co_flags & GENERATOR and (own := [h for h in holds if h.origin.frame is frame]):
            return own
        if self._failed and caller in self._failed:
            return [hold for hold in holds if hold.is_of_job(caller)]
        return [hold for hold in holds if hold.origin.caller is caller]

    def is_blocked_by(self, condition: Callable[[Hold], bool]) -> bool:
        """Returns whether such holds alone block a request, also those of another `Lock` of the store."""
        if not (holds := self._index.get(self._key)):
            return False
        found = [hold.holds.capacity for hold in holds.copy() if condition(hold) and hold.native.is_valid()]
        return len(found) >= self.capacity or 1 in found

    def of_caller(self, caller: object, frame: FrameType) -> Hold:
        """Returns the last hold of `caller`."""
        if own := self.owned_by(caller, frame):
            return own[-1]
        raise RuntimeError(
            f"this thread or task has not acquired {self._key[1]!r}; to release in another one, "
            "keep the result of `acquire`, and call `held.release()`"
        )

    def end_block(self, caller: object, frame: FrameType) -> Hold:
        """Returns the hold of the `with` block that ends in `frame`."""
        holds = self._list.copy()
        own = [hold for hold in holds if hold.in_block and hold.origin.frame is frame]
        block = own[-1] if own else self._of_wrapper(holds, caller, frame)
        block.in_block = False
        if not block.is_released:
            return block
        self.forget(block)
        # The block can have released the lock, and acquired it again.
        later = [h for h in holds[holds.index(block) :] if h.origin.caller is caller and not h.in_block]
        return (later or [block])[-1]

    def _of_wrapper(self, holds: list[Hold], caller: object, frame: FrameType) -> Hold:
        """Returns the hold of a class or an `ExitStack` that enters and leaves in two functions."""
        blocks = [hold for hold in holds if hold.in_block]
        own = [hold for hold in blocks if hold.origin.block and hold.origin.block is frame.f_back]
        if own := own or [hold for hold in holds if hold.origin.caller is caller]:
            return own[-1]
        handed_over = [hold for hold in blocks if not hold.origin.block] or blocks
        return handed_over[0] if len(handed_over) == 1 else self.of_caller(caller, frame)
