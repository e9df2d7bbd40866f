"""The tables of uses and of operations. A decorator enters a function under its name."""

import dataclasses
import enum
from collections.abc import Callable

from .deployment import Check, Deployment

Preparation = Callable[[Deployment], Check]
Steps = Callable[[Deployment], None]

#: An operation is aimed at one of these. A promotion swaps the first two. A few operations need `dc1` or `dc2` instead.
ROLES = ("primary", "secondary", "peer")
#: If all operations of a sequence have this role, dc1 runs without other sites.
ALONE = "alone"


class Where(enum.Enum):
    #: At dc1, which has all kinds of gateways.
    HOME = enum.auto()
    EACH_SITE = enum.auto()
    #: The function gets dc1, and finds the others in `sites`.
    BETWEEN_SITES = enum.auto()


@dataclasses.dataclass(frozen=True)
class Use:
    prepare: Preparation
    records: tuple[str, ...]
    where: Where
    logs: tuple[str, ...]


@dataclasses.dataclass(frozen=True)
class Operation:
    perform: Steps
    outages: dict[str, float]
    far_calls: float
    roles: tuple[str, ...]
    logs: tuple[str, ...]


USES: dict[str, Use] = {}
OPERATIONS: dict[str, Operation] = {}


def use(*records: str, where: Where = Where.HOME, logs: tuple[str, ...] = ()) -> Callable[[Preparation], Preparation]:
    """The function stores what a feature needs, once. It returns the check that runs after each operation.

    A check gets no second attempt, and runs beside the other checks. `records` are the tables and document kinds that
    it depends on. `logs` are patterns of the refusals that it provokes.
    """

    def enter(prepare: Preparation) -> Preparation:
        USES[prepare.__name__] = Use(prepare, records, where, logs)
        return prepare

    return enter


def operation(
    *,
    writes: float = 0,
    names: float = 0,
    calls: float = 0,
    far_calls: float = 0,
    roles: tuple[str, ...] = ROLES,
    logs: tuple[str, ...] = (),
) -> Callable[[Steps], Steps]:
    """The function follows the manual. It must work after any other operation, with three servers or five.

    It gets a site that has one of the `roles`. `writes`, `names` and `calls` are the seconds for which that traffic may
    fail there in total. `far_calls` are those for each direction between it and another site. Nothing else may fail.
    `logs` are patterns of the errors and refusals that nodes may log meanwhile.
    """

    def enter(perform: Steps) -> Steps:
        outages = {"writes": writes, "names": names, "calls": calls}
        OPERATIONS[perform.__name__] = Operation(perform, outages, far_calls, roles, logs)
        return perform

    return enter
