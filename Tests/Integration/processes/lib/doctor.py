"""Asks `serai doctor`, and waits for what it should find."""

import json
import pathlib
import subprocess
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import ROOT, Node, Token, eventually, run

EXIT = {"ok": 0, "warning": 1, "critical": 2}


def ask(node: Node, token: Token | None = None) -> dict[str, Any]:
    """The report. Its status must agree with the exit status, and each finding must say what to do."""
    done: subprocess.CompletedProcess[str] = node.serai("doctor", "-format=json", token=token, check=False)
    report: dict[str, Any] = json.loads(done.stdout)
    assert done.returncode == EXIT[report["Status"]], done
    assert all(one["Summary"] and one["Remedy"] and one["Command"] for one in report["Findings"]), report
    return report


def finds(
    node: Node, code: str, *subjects: object, token: Token | None = None, only: bool = False, **texts: str
) -> dict[str, Any]:
    """Waits for a finding with this code and at least these subjects. With `only`, there must be no other one.

    `texts` are parts of its fields, such as `Summary="refused"`. An earlier finding with this code may say otherwise.
    """

    def fitting(report: dict[str, Any]) -> list[dict[str, Any]]:
        if only and len(report["Findings"]) != 1:
            return []
        names = {str(subject) for subject in subjects}
        found = [one for one in report["Findings"] if one["Code"] == code and names <= set(one["Subjects"])]
        return [one for one in found if all(text in one[field] for field, text in texts.items())]

    return fitting(eventually(lambda: ask(node, token), fitting, what=f"{node} finds {code} {texts}", pause=0.5))[0]


def is_well(node: Node, token: Token | None = None) -> dict[str, Any]:
    """Waits for a report without findings."""
    what = f"{node} finds nothing"
    return eventually(lambda: ask(node, token), lambda report: not report["Findings"], what=what, seconds=60, pause=0.5)


def shim(name: str, folder: pathlib.Path) -> pathlib.Path:
    """Compiles a library of chaos/shims, for LD_PRELOAD."""
    library = folder / f"{name}.so"
    run("cc", "-shared", "-fPIC", "-o", library, ROOT / f"chaos/shims/{name}.c", "-ldl", "-lpthread")
    return library
