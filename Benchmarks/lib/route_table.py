"""Compares the requests of a benchmark with the table of routes."""

import fnmatch
import pathlib
import re
from collections.abc import Collection

TABLE: pathlib.Path = pathlib.Path(__file__).resolve().parents[2] / "docs/reference/compatibility.tsv"


def uncovered(requests: Collection[str], excused: Collection[str], skipped_states: Collection[str]) -> list[str]:
    """The routes that match no request, such as `GET /v1/kv/a?raw`, and none of the `excused` regular expressions."""
    asked = [request.partition("?")[0] for request in requests]
    missing = []
    for kind, name, state, *_ in (line.split("\t") for line in TABLE.read_text().splitlines() if "\t" in line):
        *methods, path = name.split()
        for route in (f"{method} {path}" for method in methods if kind == "route" and state not in skipped_states):
            if not fnmatch.filter(asked, route) and not any(re.fullmatch(one, route) for one in excused):
                missing.append(route)
    return missing
