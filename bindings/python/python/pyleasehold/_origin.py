"""Finds the `with` statement and the generator in which a lock is requested."""

import dis
import gc
import inspect
import sys
from collections.abc import Iterator
from types import FrameType

GENERATOR = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR

_ENTRIES = {"__enter__", "__aenter__", "enter_context", "enter_async_context"}
# Up to Python 3.13, the first instruction calls `__enter__`. Later, the second one precedes that call.
_BEFORE_WITH, _LOAD_SPECIAL = dis.opmap.get("BEFORE_WITH"), dis.opmap.get("LOAD_SPECIAL")


class Origin:
    """The call of `acquire`, `__enter__` or `__aenter__` that creates this object."""

    __slots__ = ("block", "caller", "frame")

    def __init__(self, caller: object, is_entry: bool) -> None:
        # The thread, task or greenlet.
        self.caller = caller
        # The function that has made the call.
        self.frame: FrameType | None = (frame := frame_of_user(3))
        # The function with the `with` statement that ends the hold, if that is known.
        self.block: FrameType | None = None
        if is_entry or frame.f_code.co_flags & GENERATOR:
            self.block = _find_block(sys._getframe(1) if is_entry else frame)

    def encloses(self, caller: object) -> bool:
        """Returns whether the running code of `caller` is certainly inside the `with` block."""
        frame, block = self.frame, self.block
        if caller is not self.caller or not frame or not block:
            return False
        if frame.f_code.co_flags & GENERATOR and not _is_unfinished_generator(frame):
            return False
        return not block.f_code.co_flags & GENERATOR or _is_running(block)

    def is_suspended(self) -> bool:
        """Returns whether the call came from a generator that the running code is not part of."""
        generator = next(filter(_is_unfinished_generator, _stack(self.frame)), None)
        return generator is not None and not _is_running(generator)

    def clear(self) -> None:
        """Drops the frames, which keep their variables alive."""
        self.frame = self.block = None


def frame_of_user(depth: int = 2) -> FrameType:
    """Returns the frame that has called the caller of this function, also through an `ExitStack`."""
    method = sys._getframe(depth - 1)
    # `atexit` and gevent call a method without a Python frame.
    frame = method.f_back or method
    while frame.f_globals.get("__name__") == "contextlib" and frame.f_back:
        frame = frame.f_back
    return frame


def _find_block(frame: FrameType) -> FrameType | None:
    """Returns the function whose `with` statement runs `frame`, also through other context managers.

    Other calls of `__enter__` do not count. An `ExitStack` can be passed to a worker, and the thread
    of a pool enters a manager for one request and then serves the next.
    """
    block = None
    while True:
        code = frame.f_code
        if not (code.co_name in _ENTRIES or code.co_flags & GENERATOR) or not (parent := frame.f_back):
            return block
        if code.co_name == "__enter__":
            instructions, index = parent.f_code.co_code, parent.f_lasti
            if instructions[index] == _BEFORE_WITH or instructions[index - 2] == _LOAD_SPECIAL:
                block = parent
        elif code.co_name == "__aenter__" and parent.f_code.co_name not in _ENTRIES:
            block = parent
        frame = parent


def _is_unfinished_generator(frame: FrameType) -> bool:
    # A frame has no attribute for this. The collector tracks it only after its function has ended.
    return bool(frame.f_code.co_flags & GENERATOR) and not gc.is_tracked(frame)


def _is_running(frame: FrameType) -> bool:
    return frame in _stack(sys._getframe(1))


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame:
        yield frame
        frame = frame.f_back
