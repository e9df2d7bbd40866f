"""Goals and floors of the benchmarks.

A goal is what Serai should reach, and does not move. A floor is the worst result that still passes: it alone sets the
exit status. docs/reference/benchmarks.md says how floors follow from the published figures.
"""

import dataclasses
from typing import Literal


@dataclasses.dataclass(frozen=True)
class Target:
    sign: Literal[">=", "<="]
    goal: float
    floor: float

    def __str__(self) -> str:
        return f"goal {self.sign} {self.goal:g}, floor {self.floor:g}"

    def meets_goal(self, value: float) -> bool:
        return value >= self.goal if self.sign == ">=" else value <= self.goal

    def holds(self, value: float) -> bool:
        return value >= self.floor if self.sign == ">=" else value <= self.floor

    def verdict(self, value: float) -> str:
        if not self.holds(value):
            return "FALLS SHORT"
        return "holds" if self.meets_goal(value) else "holds, misses the goal"

    def describe(self, value: float) -> str:
        return f"{self}: {self.verdict(value)}"

    def fields(self, value: float) -> dict[str, object]:
        """For a row of JSON output."""
        bounds: dict[str, object] = {"goal": self.goal, "floor": self.floor}
        return bounds | {"holds": self.holds(value), "meets_goal": self.meets_goal(value)}

    def relaxed(self, share: float) -> "Target":
        """Accepts this share of the floor, for a short and noisy run."""
        return dataclasses.replace(self, floor=self.floor * share if self.sign == ">=" else self.floor / share)


def at_least(goal: float, floor: float | None = None) -> Target:
    """The floor defaults to the goal, and is never stricter."""
    return Target(">=", goal, goal if floor is None else min(goal, floor))


def at_most(goal: float, floor: float | None = None) -> Target:
    """The floor defaults to the goal, and is never stricter."""
    return Target("<=", goal, goal if floor is None else max(goal, floor))
