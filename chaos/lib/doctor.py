"""Runs `serai doctor` as an operator does, and says what it must find for each fault."""

import concurrent.futures
import dataclasses
import itertools
import json
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from typing import Any

import production

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
import harness

#: Seconds until doctor must have named a fault, and for each of its answers.
NAMING, ANSWERING = 15, 5
#: The smallest token that sees everything.
RULES = 'operator = "read"\nservice_prefix "" { policy = "read" }'
Finding = dict[str, Any]


@dataclasses.dataclass(frozen=True)
class Expected:
    """A finding with one of these codes. Its subjects are among `suspects`, and have one node of each of `groups`."""

    codes: tuple[str, ...]
    groups: frozenset[frozenset[str]] = frozenset()
    #: Empty if any subjects are right.
    suspects: frozenset[str] = frozenset()
    #: The subject that must come first.
    first: str = ""

    def is_met_by(self, finding: Finding) -> bool:
        subjects = finding["Subjects"]
        return (
            finding["Code"] in self.codes
            and all(group.intersection(subjects) for group in self.groups)
            and (not self.suspects or self.suspects.issuperset(subjects))
            and (not self.first or subjects[:1] == [self.first])
        )

    def __str__(self) -> str:
        return f"{' or '.join(self.codes)} {self.first or ', '.join(sorted(self.suspects))}".rstrip()


def of_nodes(nodes: Iterable[Any], *codes: str) -> Expected:
    """A finding that names exactly these nodes."""
    names = frozenset(node.name for node in nodes)
    return Expected(codes, frozenset(frozenset([name]) for name in names), names)


def of_links(pairs: Iterable[tuple[str, str]], *codes: str) -> Expected:
    """A finding that names an end of each link. If several links have one node in common, it comes first."""
    links = frozenset(frozenset(pair) for pair in pairs)
    common = frozenset.intersection(*links)
    return Expected(codes, links, frozenset().union(*links), min(common) if len(common) == 1 else "")


def describe(findings: Iterable[Finding]) -> str:
    return "; ".join(f"{one['Code']} {', '.join(one['Subjects'])}".rstrip() for one in findings)


class Doctor:
    def __init__(self, run: Any) -> None:
        self.run, self.token = run, harness.Token()
        self.turns = itertools.count(run.seed)
        if run.is_production:
            # Linked datacenters share the names of policies.
            node = run.members()[0]
            self.token = production.create_token(node, f"doctor-{node.name}", RULES)

    def ask(self, node: Any) -> list[Finding]:
        """Complains of an answer that is late, or whose exit status does not fit it."""
        began = time.monotonic()
        variables = production.api(node).environment(self.token)
        try:
            done = harness.run(
                self.run.options.binary, "doctor", "-format=json", env=variables, check=False, timeout=30
            )
            report = json.loads(done.stdout)
        except (subprocess.TimeoutExpired, ValueError) as error:
            raise TimeoutError(f"doctor gave no answer at {node.name}: {error}") from None
        took = time.monotonic() - began
        with self.run.lock, open(self.run.folder / "doctor.jsonl", "a") as log:
            print(json.dumps({"at": node.name, "asked": began, "seconds": round(took, 2), **report}), file=log)
            name = "slowest answer of doctor, ms"
            self.run.facts[name] = max(self.run.facts[name], round(1000 * took))
        if took > ANSWERING:
            self.run.complain(f"doctor needed {took:.1f} s at {node.name}, not {ANSWERING} s at most")
        findings: list[Finding] = report["Findings"]
        wanted = max((("ok", "warning", "critical").index(one["Severity"]) for one in findings), default=0)
        if done.returncode != wanted:
            self.run.complain(f"doctor ended with {done.returncode} after: {describe(findings) or 'no finding'}")
        return findings

    def pick(self, *groups: list[Any]) -> list[Any]:
        """One node of each group that has any. They take turns."""
        turn = next(self.turns)
        return [group[turn % len(group)] for group in groups if group]

    def wait_for(
        self, expected: Expected, where: Callable[[], Any], since: float
    ) -> tuple[float | None, list[Finding]]:
        """Returns the seconds until the finding was there, and the last findings. Waits twice the allowed time."""
        findings: list[Finding] = []
        while time.monotonic() < since + 2 * NAMING:
            findings = self.ask(where())
            if any(map(expected.is_met_by, findings)):
                return time.monotonic() - since, findings
            time.sleep(0.5)
        return None, findings

    def recalls_fork(self, finding: Finding) -> bool:
        """A fork loses writes on purpose. A client agent that has seen the log go back warns for 15 minutes."""
        agents = {agent.name for agent in self.run.cluster.agents}
        is_of_agents = set() < set(finding["Subjects"]) <= agents
        return finding["Code"] == "writes-lost" and is_of_agents and bool(self.run.facts.get("pasts lost"))

    def wait_for_silence(
        self, when: str, seconds: float, is_true: Callable[[Finding], bool] | None = None
    ) -> float | None:
        """Returns the seconds until a server and a client agent have nothing to say twice in a row. Else it complains.

        `is_true` accepts findings of what the test still does on purpose."""
        began, silent_since = time.monotonic(), None
        with concurrent.futures.ThreadPoolExecutor() as pool:
            while True:
                answers = pool.map(self.ask, self.pick(self.run.members(), self.run.cluster.agents))
                found = [one for findings in answers for one in findings if not self.recalls_fork(one)]
                left = [one for one in found if not (is_true and is_true(one))]
                now = time.monotonic() - began
                if not left and silent_since is not None:
                    return silent_since
                if left and now > seconds:
                    self.run.complain(f"{when}, doctor still finds {describe(left[:1])}: {left[0]['Summary']}")
                    return None
                silent_since = None if left else now
                time.sleep(1)
