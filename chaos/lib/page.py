"""The results of all scenarios as Markdown, for docs/internals/chaos.md. `chaos/matrix --page` writes them."""
import pathlib
import re
from collections.abc import Iterable
from typing import Any

# A line of the ledger: docs/chaos-ledger.jsonl.
Line = dict[str, Any]
BEGIN, END = "<!-- made by chaos/matrix --page: begin -->", "<!-- end -->"
SIZES = (3, 5)
# The goal for the time until a write succeeds again, by scenario and kind of fault.
GOALS = {
    ("leader-kill", "kill of the leader"): "median 1.5 s, p99 2.5 s",
    ("silent-leader", "partition isolate (drop) of the leader"): "median 1.5 s, p99 2.5 s",
    ("transfer", "a transfer"): "p99 100 ms",
    ("rolling-restart", "a server's restart"): "200 ms",
    ("stalled-leader", "syncs that take 4000 ms or more, on the leader"): "3 s",
    ("disk-full", "disk-full of the leader"): "3 s",
}


def table(head: list[str], rows: Iterable[list[str]]) -> str:
    return "\n".join("| " + " | ".join(row) + " |" for row in [head, ["---"] * len(head), *rows])


def newest_tested(lines: list[Line], scenarios: Iterable[str]) -> list[Line]:
    """Returns the passed runs of the newest version of the core with which all scenarios have passed with all sizes."""
    wanted = {(name, size) for name in scenarios for size in SIZES}
    for core in dict.fromkeys(line["core"] for line in reversed(lines)):
        passed = [line for line in lines if line["core"] == core and line["verdict"] == "passed"]
        if wanted <= {(line["scenario"], line["servers"]) for line in passed}:
            return passed
    return []


def summary(passed: list[Line]) -> str:
    dates = sorted(str(line["date"])[:10] for line in passed)
    writes = sum(line["acknowledged writes"] for line in passed)
    repairs = [line["facts"]["slowest repair, ms"] for line in passed if line["scenario"] == "damage"]
    text = f"{len(passed)} runs from {dates[0]} to {dates[-1]}, all passed: {writes:,} acknowledged writes, none lost."
    if repairs:
        text += f" The slowest repair of a damaged disk took {max(repairs) / 1000:.1f} s; the goal is 60 s."
    return text


def results(passed: list[Line], scenarios: dict[str, str]) -> str:
    """Makes a row for each scenario: description, number of writes and longest time without one, for each size."""
    rows = []
    for name, about in scenarios.items():
        cells = [f"`{name}`", about]
        for size in SIZES:
            runs = [line for line in passed if line["scenario"] == name and line["servers"] == size]
            gap = max(line["longest time without an acknowledged write, ms"] for line in runs)
            cells.append(f"{sum(line['acknowledged writes'] for line in runs):,}, {gap / 1000:.1f} s")
        rows.append(cells)
    return table(["scenario", "what happens", *(f"{size} servers: writes, longest gap" for size in SIZES)], rows)


def interruptions(passed: list[Line]) -> str:
    """Makes a row for each fault of the leader and each planned restart."""
    found: dict[tuple[str, str], list[int]] = {}
    for line in passed:
        for kind, one in (line["writing interrupted, ms"] or {}).items():
            found.setdefault((line["scenario"], kind), []).extend(one["each"])
    rows = []
    for (name, kind), each in sorted(found.items()):
        each.sort()
        times = [each[min(len(each) - 1, int(len(each) * share))] for share in (0.5, 0.99, 1)]
        goal = GOALS.get((name, kind), "")
        rows.append([f"`{name}`", kind.replace(" True", ""), str(len(each)), *map(str, times), goal])
    return table(["scenario", "after", "times", "median, ms", "p99, ms", "longest, ms", "goal"], rows)


def write(path: pathlib.Path, lines: list[Line], scenarios: dict[str, str]) -> bool:
    """Writes the newest complete results into the page. Returns False if there are none."""
    passed = newest_tested(lines, scenarios)
    if passed:
        part = f"{BEGIN}\n{summary(passed)}\n\n{results(passed, scenarios)}\n\n" \
            f"How long no write succeeded after a fault of the leader:\n\n{interruptions(passed)}\n{END}"
        path.write_text(re.sub(re.escape(BEGIN) + ".*?" + re.escape(END), lambda _: part, path.read_text(), flags=re.S))
    return bool(passed)
