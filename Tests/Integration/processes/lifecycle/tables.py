"""The tables of uses and of operations. A decorator enters a function under its name."""

import dataclasses
from collections.abc import Callable

from .deployment import Check, Deployment

Preparation = Callable[[Deployment], Check]
Steps = Callable[[Deployment], None]


@dataclasses.dataclass(frozen=True)
class Use:
    prepare: Preparation
    records: tuple[str, ...]
    logs: tuple[str, ...]


@dataclasses.dataclass(frozen=True)
class Operation:
    perform: Steps
    outages: dict[str, float]
    logs: tuple[str, ...]


USES: dict[str, Use] = {}
OPERATIONS: dict[str, Operation] = {}


def use(*records: str, logs: tuple[str, ...] = ()) -> Callable[[Preparation], Preparation]:
    """The function stores what a feature needs, once. It returns the check that runs after each operation.

    A check gets no second attempt, and runs beside the other checks. `records` are the tables and document kinds that
    it depends on. `logs` are patterns of the refusals that it provokes.
    """

    def enter(prepare: Preparation) -> Preparation:
        USES[prepare.__name__] = Use(prepare, records, logs)
        return prepare

    return enter


def operation(
    *, writes: float = 0, names: float = 0, calls: float = 0, logs: tuple[str, ...] = ()
) -> Callable[[Steps], Steps]:
    """The function follows the manual. It must work after any other operation, with three servers or five.

    `writes`, `names` and `calls` are the seconds for which that traffic may fail in total. With 0, no request may fail.
    `logs` are patterns of the errors and refusals that nodes may log meanwhile.
    """

    def enter(perform: Steps) -> Steps:
        OPERATIONS[perform.__name__] = Operation(perform, {"writes": writes, "names": names, "calls": calls}, logs)
        return perform

    return enter
