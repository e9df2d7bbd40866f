"""Where the tests and programs are, and what the head of a test file says."""

import dataclasses
import os
import pathlib
import re

HERE = pathlib.Path(__file__).resolve().parents[1]
ROOT = HERE.parents[2]
TESTS = pathlib.Path(os.environ.get("TESTS", HERE)).resolve()
WORK = pathlib.Path(os.environ.get("TEST_WORK", ROOT / ".build/processes")).resolve()
#: The programs that `make build-all` makes, by the variables that name them.
PROGRAMS = {
    name.upper(): pathlib.Path(os.environ.get(name.upper(), ROOT / ".build/release" / name)).absolute()
    for name in ("serai", "judge", "load", "rows")
}


class Refused(Exception):
    """The tests can't run. The text says why and what to do."""


@dataclasses.dataclass(frozen=True)
class Test:
    #: The path from the folder of the tests.
    name: str
    takes: int
    needs: tuple[str, ...]
    alone: bool
    root: bool
    is_runner: bool

    @property
    def path(self) -> pathlib.Path:
        return (TESTS / self.name).resolve()


def all_names() -> list[str]:
    programs = [path for path in TESTS.glob("test-*") if path.is_file() and os.access(path, os.X_OK)]
    return sorted(path.name for path in [*programs, *TESTS.glob("test_*.py")])


def read_test(name: str) -> Test:
    path = TESTS / name
    head = dict(re.findall(r"(?m)^# (takes|needs|alone|root|runner): (.+)$", path.read_text(errors="replace")[:4000]))
    takes = re.fullmatch(r"(\d+) s", head.get("takes", "0 s"))
    if not takes:
        raise Refused(f"{path}: 'takes: {head['takes']}' is not a time; write it as '# takes: 80 s'")
    needs = tuple(one.strip() for one in head.get("needs", "").split(",") if one.strip())
    return Test(name, int(takes[1]), needs, "alone" in head, "root" in head, "runner" in head)
