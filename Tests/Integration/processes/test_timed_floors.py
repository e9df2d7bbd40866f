# takes: 1 s
"""A benchmark fails when it misses a floor, and only reports a missed goal. This file measures nothing."""

import math
import runpy

import pytest
from harness import ROOT

TARGETS = runpy.run_path(str(ROOT / "Benchmarks/lib/targets.py"))
at_least, at_most = TARGETS["at_least"], TARGETS["at_most"]
MET, MISSED, FAILED = "holds", "holds, misses the goal", "FALLS SHORT"


@pytest.mark.parametrize(
    ("target", "verdicts"),
    [
        (at_least(5, floor=2), {5: MET, 4.9: MISSED, 2: MISSED, 1.9: FAILED, math.nan: FAILED}),
        (at_most(20, floor=32), {20: MET, 21: MISSED, 32: MISSED, 33: FAILED, math.inf: FAILED, math.nan: FAILED}),
        (at_least(5), {5: MET, 4.9: FAILED}),
        (at_most(0), {0: MET, 1: FAILED}),
    ],
)
def test_only_the_floor_decides(target, verdicts):
    for value, verdict in verdicts.items():
        assert target.verdict(value) == verdict
        fields = target.fields(value)
        assert (fields["holds"], fields["meets_goal"]) == (verdict != FAILED, verdict == MET)


def test_a_floor_is_never_stricter_than_its_goal():
    assert at_most(80, floor=74).holds(80)
    assert at_least(2, floor=3).holds(2)


def test_a_short_run_moves_the_floor_but_not_the_goal():
    assert at_least(5, floor=2).relaxed(0.5) == at_least(5, floor=1)
    assert at_most(1).relaxed(0.5) == at_most(1, floor=2)


def test_the_goal_is_printed_beside_the_floor():
    assert at_least(5, floor=2).describe(3.1) == "goal >= 5, floor 2: holds, misses the goal"
