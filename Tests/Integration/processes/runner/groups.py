"""The groups of groups.toml, the hashes of their inputs, and the record of those that have passed on this machine."""

import dataclasses
import fnmatch
import functools
import hashlib
import os
import pathlib
import re
import tomllib
from collections.abc import Iterable

from .files import PROGRAMS, ROOT, TESTS, Refused, Test, all_names, read_test

CORE = "core"
#: In `sources`, it stands for each folder that no group names.
OTHERS = "…"
#: A file or folder of the project that a test names, such as the page whose commands it runs.
NAMED = re.compile(r"(?<![\w/.-])((?:docs|Benchmarks|chaos|packaging|scripts)/[\w./-]*|[A-Z]+\.md|Makefile)")
IMPORT = re.compile(r"^(?:@\S+ )*(?:\w+ )?import (?:\w+ )?(\w+)", re.MULTILINE)
#: `make build-all` gives this file the time at which it began.
BUILT = ROOT / ".build/built"
#: So many states of a group's inputs are remembered, for a change between branches or checkouts.
KEPT = 20


@dataclasses.dataclass(frozen=True)
class Group:
    name: str
    tests: tuple[Test, ...]
    #: Files and folders.
    inputs: tuple[pathlib.Path, ...]


@dataclasses.dataclass(frozen=True)
class Plan:
    """Empty for a folder of tests without groups.toml."""

    groups: dict[str, Group] = dataclasses.field(default_factory=dict)
    #: The files that get no second attempt.
    once: frozenset[str] = frozenset()


def matching(patterns: Iterable[str], names: Iterable[str]) -> list[str]:
    found: list[str] = []
    for pattern in patterns:
        if not (matches := fnmatch.filter(sorted(names), pattern)):
            raise Refused(f"{TESTS / 'groups.toml'}: nothing is named {pattern}; correct the name or remove it")
        found += matches
    return list(dict.fromkeys(found))


def existing(paths: Iterable[str]) -> list[pathlib.Path]:
    for path in paths:
        if not (ROOT / path).exists():
            raise Refused(f"{TESTS / 'groups.toml'}: there is no {path}; correct the path or remove it")
    return [ROOT / path for path in paths]


def check_lists(table: dict[str, object], place: str, needed: set[str], allowed: set[str]) -> None:
    """A misspelt key would drop inputs, and the group would never be due."""
    for key in sorted(needed | set(table)):
        if key not in needed | allowed:
            known = ", ".join(sorted(needed | allowed))
            raise Refused(f"{TESTS / 'groups.toml'}: {place} has no key {key}; the keys are {known}")
        if not isinstance(table.get(key), list):
            raise Refused(f"{TESTS / 'groups.toml'}: {place} needs {key} = [a list of names]")


@functools.cache
def imports(folder: pathlib.Path) -> frozenset[str]:
    return frozenset(name for path in folder.rglob("*.swift") for name in IMPORT.findall(path.read_text()))


def with_imports(modules: Iterable[str], folders: dict[str, pathlib.Path]) -> list[str]:
    """The modules, and all of ours that they import, also through others."""
    found = list(modules)
    for name in found:
        found += sorted(imports(folders[name]).intersection(folders).difference(found))
    return found


def read_plan() -> Plan:
    path = TESTS / "groups.toml"
    if not path.exists():
        return Plan()
    try:
        plan = tomllib.loads(path.read_text())
    except tomllib.TOMLDecodeError as error:
        raise Refused(f"{path}: {error}") from error
    tables = plan.pop("groups", {})
    check_lists(plan, "the top", {"harness", "once"}, set())
    for name, table in tables.items():
        check_lists(table, f"the group {name}", {"files"}, {"sources", "also"})
    harness = existing(plan["harness"])
    names = [*all_names(), *(os.path.relpath(path, TESTS) for path in TESTS.glob("../nomad/run"))]
    folders = {folder.name: folder for folder in ROOT.glob("Sources/*/*")}
    named = {one for table in tables.values() for one in table.get("sources", []) if one != OTHERS}
    others = sorted(set(folders).difference(matching(named, folders)))
    groups, left = {}, set(names)
    for name, table in tables.items():
        tests = tuple(read_test(one) for one in matching(table["files"], names) if one in left)
        left.difference_update(test.name for test in tests)
        if name == CORE and (slow := [test.name for test in tests if "previous" in test.needs]):
            raise Refused(f"{path}: {slow[0]} needs a build of the released version; move it out of the core")
        patterns = [one for one in table.get("sources", []) if one != OTHERS]
        own = matching(patterns, folders) + (others if OTHERS in table.get("sources", []) else [])
        sources = with_imports(own, folders)
        inputs = [*harness, *existing(table.get("also", [])), *(folders[one] for one in sources)]
        for test in tests:
            inputs += [test.path, *(ROOT / one.rstrip(".") for one in NAMED.findall(test.path.read_text()))]
        groups[name] = Group(name, tests, tuple(inputs))
    if left:
        raise Refused(f"{' '.join(sorted(left))} would never run; add each to a group in {path}")
    return Plan(groups, frozenset(matching(plan["once"], names)))


def files_in(paths: Iterable[pathlib.Path]) -> list[pathlib.Path]:
    found = {one for path in paths for one in [path, *path.rglob("*")] if one.is_file()}
    return sorted(one for one in found if "__pycache__" not in one.parts)


def digest(paths: Iterable[pathlib.Path]) -> str:
    """The same for the same files in any checkout."""
    state = hashlib.sha256()
    for path in files_in(paths):
        state.update(bytes(path.relative_to(ROOT)) + b"\0" + hashlib.sha256(path.read_bytes()).digest())
    return state.hexdigest()


def seed() -> int:
    """The same for the same sources, so a failure repeats."""
    given = os.environ.get("TEST_SEED", "")
    if given and not (given.isascii() and given.isdigit()):
        raise Refused(f"TEST_SEED is '{given}'; it must be a number, such as 7")
    return (int(given) if given else int(digest([ROOT / "Sources"]), 16)) % 2**31


def tests_the_sources() -> bool:
    """False if a program is not the usual one, or if a source has changed since the build began."""
    own = [ROOT / ".build" / folder / "serai" for folder in ("release", "dist")]
    if PROGRAMS["SERAI"] not in own or not BUILT.exists() or "ENVOY" in os.environ or "WEB_FILES" in os.environ:
        return False
    begun = BUILT.stat().st_mtime
    if PROGRAMS["SERAI"] == own[1] and own[1].stat().st_mtime < begun:
        return False
    # A folder's time shows a deleted file.
    return all(path.stat().st_mtime <= begun for path in [ROOT / "Package.swift", *(ROOT / "Sources").rglob("*")])


class Record:
    """For each group, a file with the hashes of its inputs at its last clean passes."""

    def __init__(self, cache: pathlib.Path) -> None:
        self.folder = cache / "passed"

    def hashes(self, group: Group) -> list[str]:
        path = self.folder / group.name
        return path.read_text(errors="replace").split() if path.exists() else []

    def is_due(self, group: Group) -> bool:
        return group.name != CORE and digest(group.inputs) not in self.hashes(group)

    def note(self, group: Group, inputs: str, has_passed: bool) -> None:
        """A failure undoes an earlier pass with the same inputs."""
        kept = [one for one in self.hashes(group) if one != inputs] + [inputs] * has_passed
        self.folder.mkdir(exist_ok=True)
        new = self.folder / f"{group.name}.{os.getpid()}"
        new.write_text("".join(f"{one}\n" for one in kept[-KEPT:]))
        new.replace(self.folder / group.name)
