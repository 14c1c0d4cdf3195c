"""Tests that programs for each release still find its names, and can pass its arguments.

Each release has a file `released/RELEASE.txt`, which `scripts/record-release` writes.
"""

import importlib.metadata
import inspect
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pyleasehold
import pyleasehold.aio
import pyleasehold.errors

FOLDER = Path(__file__).parent / "released"
# The end of the line for an argument that must be given.
REQUIRED = " is required"
# Programs use these methods through `with` and `async with`.
PROTOCOLS = {"__enter__", "__exit__", "__aenter__", "__aexit__"}


def test_released_names_and_arguments_are_accepted() -> None:
    current = set(describe_package())
    if release := os.environ.get("LEASEHOLD_RECORD"):
        with (FOLDER / f"{release}.txt").open("x") as file:
            file.writelines(f"{line}\n" for line in sorted(current))
    listings = list(FOLDER.glob("*.txt"))
    assert listings
    for listing in listings:
        released = set(listing.read_text().splitlines())
        names = {line.partition(":")[0] for line in released}
        removed = {line for line in released - current if not line.endswith(REQUIRED)}
        added = {line for line in current - released if line.partition(":")[0] in names}
        assert not removed | {line for line in added if line.endswith(REQUIRED)}, listing


def test_version_is_that_of_the_wheel() -> None:
    assert pyleasehold.__version__ == importlib.metadata.version("pyleasehold")


def describe_package() -> Iterator[str]:
    for module in [pyleasehold, pyleasehold.aio, pyleasehold.errors]:
        public = [name for name in vars(module) if not name.startswith("_")]
        for name in getattr(module, "__all__", public):
            yield from describe(f"{module.__name__}.{name}", getattr(module, name))


def describe(path: str, item: object) -> Iterator[str]:
    """Returns a line for each property of `item` that programs rely on."""
    if inspect.isclass(item):
        yield from describe_class(path, item)
    elif inspect.isfunction(item):
        yield from describe_function(path, item)
    else:
        yield f"{path}: attribute"


def describe_class(path: str, kind: type) -> Iterator[str]:
    yield f"{path}: class"
    if issubclass(kind, Exception):
        yield from (f"{path}: is caught as {base.__name__}" for base in kind.__mro__[1:-2])
    if fields := getattr(kind, "_fields", None):
        yield f"{path}: unpacks to {', '.join(fields)}"
    own = {name for base in kind.__mro__ if base.__module__.startswith("pyleasehold") for name in vars(base)}
    for name in own:
        if name in PROTOCOLS:
            yield f"{path}.{name}: method"
        elif not name.startswith("_"):
            yield from describe(f"{path}.{name}", getattr(kind, name))


def describe_function(path: str, function: Callable[..., object]) -> Iterator[str]:
    signature = inspect.signature(function)
    # Some methods are not `async`, because they need the task of the caller.
    is_awaited = inspect.iscoroutinefunction(function) or "Coroutine" in str(signature.return_annotation)
    yield f"{path}: {'async ' if is_awaited else ''}function"
    arguments = [argument for argument in signature.parameters.values() if argument.name != "self"]
    for position, argument in enumerate(arguments):
        start = f"{path}: {argument.name}"
        if argument.kind != argument.KEYWORD_ONLY:
            yield f"{start} is at position {position}"
        if argument.kind != argument.POSITIONAL_ONLY:
            yield f"{start} is a keyword"
        # `put` treats an omitted `if_match` as `None`, but warns only about the latter.
        default = None if argument.name == "if_match" and argument.default is ... else argument.default
        yield start + (REQUIRED if default is argument.empty else f" defaults to {default!r}")
