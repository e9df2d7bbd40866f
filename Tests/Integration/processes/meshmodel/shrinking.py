"""Removes entries, fields and items from a case while it still fails."""

import copy
import time
from collections.abc import Callable, Iterator
from typing import Any

from . import fields
from .deployment import BASE
from .world import Call, Entries, at, entry

Path = tuple[Any, ...]
#: Such a field goes only with its block.
NEEDED: set[str] = {
    "Kind", "Name", "Action", "Port", "Protocol", "Value", "Listener", "Script", "Arguments", "Config", "Parents",
    "JSONWebKeySet", "Providers", "Sources", "Splits", "Permissions", "Exact", "Prefix", "Suffix", "Regex", "Contains",
    "Present", "Match", "Weight", "Location", "FilterName", "ProxyType",
}  # fmt: skip
WHOLE: set[str] = {"Config", "JSONWebKeySet", "Path", "LoadBalancer", "RateLimits"}


def parts(value: Any, path: Path = ()) -> Iterator[Path]:
    """What could go. Later items come first, so that a removal leaves the following paths right."""
    if isinstance(value, list):
        for place in reversed(range(len(value))):
            if len(value) > 1:
                yield (*path, place)
            yield from parts(value[place], (*path, place))
    elif isinstance(value, dict):
        for name in reversed(value):
            if not value[name] or not (name in NEEDED or name in BASE or (path and name in at(BASE, path[0]))):
                yield (*path, name)
            if name not in WHOLE:
                yield from parts(value[name], (*path, name))


def without(entries: Entries, path: Path) -> Entries:
    smaller = {**entries, path[0]: copy.deepcopy(entries[path[0]])}
    holder: Any = smaller
    for step in path[:-1]:
        holder = holder[step]
    del holder[path[-1]]
    return smaller


def is_complete(entries: Entries) -> bool:
    """Whether the providers and subsets exist that the entries name. The servers find the rarer mistakes."""
    for (kind, name), one in entries.items():
        for path, block in fields.blocks(one, kind):
            subset = block.get("ServiceSubset") or block.get("DefaultSubset")
            if subset and subset not in at(entry(entries, "service-resolver", block.get("Service") or name), "Subsets"):
                return False
            if path.endswith(".Providers") and ("jwt-provider", block["Name"]) not in entries:
                return False
            if path.endswith(".Permissions") and not any(at(block, "HTTP").values()):
                return False
    return True


def shrink(
    entries: Entries, is_alike: Callable[[Entries], bool], fails: Callable[[Entries], bool], seconds: float
) -> Entries:
    """Goes from whole entries to inner fields. `is_alike` asks only the model, and saves most calls of `fails`."""
    end = time.monotonic() + seconds

    def remove(paths: list[Path]) -> None:
        nonlocal entries
        smaller = entries
        for path in paths:
            if is_complete(candidate := without(smaller, path)) and is_alike(candidate):
                smaller = candidate
        if smaller == entries or time.monotonic() > end:
            return
        if fails(smaller):
            entries = smaller
        elif len(paths) > 1:
            remove(paths[: len(paths) // 2])
            remove(paths[len(paths) // 2 :])

    for depth in [1, 2, 3, 1, *range(4, 11), 1, 2, 3]:
        remove([path for path in parts(entries) if len(path) == depth])
    return entries


def shrink_call(call: Call, fails: Callable[[Call], bool]) -> Call:
    for name, _ in call.headers:
        if fails(call.without(name)):
            call = call.without(name)
    for change in ({"query": ()}, {"method": "GET"}):
        if fails(call.but(**change)):
            call = call.but(**change)
    return call
