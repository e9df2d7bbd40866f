"""Plays the case of each seed, and shrinks those that fail."""

import collections
import itertools
import json
import os
import time
from collections.abc import Iterator

from harness import Failed
from harness.waiting import SEED

from . import checks, failures, model, streams
from .checks import Check, Difference
from .deployment import BASE, Deployment, Refused
from .generator import Generator
from .shrinking import shrink, shrink_call
from .world import SIDECAR, Call, Entries

#: The seeds of a run without variables. Most have shown a fault.
USUAL_SEEDS: list[int] = [1, 2, 18, 21, 36, 38, 126, 138, 450, 460, 569, 570, 900014, 901031]
CALLS, CHANGES = 60, 2
WITH_ENVOYS: list[Check] = [checks.envoys, checks.redirected]
#: How many seconds a change may take to arrive, and how many go into shrinking one failure.
PATIENCE = float(os.environ.get("MODEL_PATIENCE", "10"))
SHRINKING = float(os.environ.get("MODEL_SHRINKING", "60"))


def seeds(usual: list[int]) -> Iterator[int]:
    named = [int(seed) for seed in os.environ.get("MODEL_SEEDS", "").split(",") if seed]
    if minutes := float(os.environ.get("MODEL_MINUTES", "0")):
        end = time.monotonic() + 60 * minutes
        return itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(named[0] if named else SEED))
    return iter(named or usual)


def admissions(entries: Entries, call: Call) -> set[tuple[bool, int]]:
    """It is empty if the entries name something that is missing."""
    try:
        return {(bool(one.arrivals), one.status) for one in model.possible(entries, call)}
    except KeyError:
        return set()


def report(found: Difference, entries: Entries) -> str:
    written = [json.dumps(one) for key, one in entries.items() if one != BASE.get(key)]
    return "\n".join([found.kind, str(found.call), found.details, *written])


class Search:
    def __init__(self, real: Deployment) -> None:
        self.real = real
        self.counts: collections.Counter[str] = collections.Counter()

    def run(self, usual: list[int] = USUAL_SEEDS) -> list[int]:
        """Prints each failure, and returns the seeds that have one."""
        failed: list[int] = []
        for seed in seeds(usual):
            self.counts["cases"] += 1
            self.counts["last seed"] = seed
            try:
                failure = self.play(seed)
            except Failed as error:
                failure = repr(error)
            if failure:
                print(f"\nMODEL_SEEDS={seed}: {failure}", flush=True)
                failed.append(seed)
        print(dict(self.counts), flush=True)
        return failed

    def play(self, seed: int) -> str:
        generator = Generator(seed)
        entries = generator.entries()
        calls = generator.calls(entries, CALLS)
        self.real.write(entries)
        self.real.settle()
        own = [call for call in calls if call.source == SIDECAR]
        failure = (
            self.compare(checks.envoys, calls)
            or self.compare(checks.check_route, own)
            or self.compare(checks.check_command, own[:1])
            or self.compare(checks.explain, own[:1] + own[-2:])
        )
        for _ in range(CHANGES):
            entries = generator.change(entries)
            failure = failure or self.change(entries, calls) or self.compare(checks.envoys, calls)
        return failure or self.fail_instance(generator, calls) or self.revoke(generator, calls)

    def fail_instance(self, generator: Generator, calls: list[Call]) -> str:
        found, moved = failures.during_failure(self.real, calls, generator.failure)
        self.counts["calls around a failure"] += moved
        return report(found, self.real.entries) if found else ""

    def revoke(self, generator: Generator, calls: list[Call]) -> str:
        before = dict(self.real.entries)
        self.counts["revocations"] += 1
        found = streams.during_revocation(self.real, generator.lasting_calls(calls), generator.revocation, PATIENCE)
        return report(found, before) if found else ""

    def accepts(self, entries: Entries) -> bool:
        try:
            self.real.write(entries)
        except Refused:
            return False
        self.real.settle()
        return True

    def compare(self, check: Check, calls: list[Call]) -> str:
        for call in calls:
            self.counts[check.__name__] += 1
            if found := checks.lasting(check, self.real, call, PATIENCE):
                return self.shrunk(check, found)
        return ""

    def shrunk(self, check: Check, found: Difference) -> str:
        whole = dict(self.real.entries)

        def shows(call: Call) -> Difference | None:
            again = (check(self.real, call) for _ in range(4 if check in WITH_ENVOYS else 1))
            return next((one for one in again if one and one.kind == found.kind), None)

        call = shrink_call(found.call, lambda call: bool(shows(call)))
        wanted = admissions(whole, call)
        small = shrink(
            whole,
            lambda entries: check not in WITH_ENVOYS or admissions(entries, call) == wanted,
            lambda entries: self.accepts(entries) and bool(shows(call)),
            SHRINKING,
        )
        last = checks.lasting(check, self.real, call, PATIENCE / 4) if self.accepts(small) else None
        return report(last, small) if last else report(found, whole)

    def change(self, after: Entries, calls: list[Call]) -> str:
        before = dict(self.real.entries)
        self.counts["changes"] += 1
        if not (found := checks.during_change(self.real, after, calls)):
            return ""
        key = next(key for key in before | after if before.get(key) != after.get(key))
        call, kind = found.call, found.kind

        def changed(entries: Entries) -> Entries:
            return {**entries, key: after[key]} if key in after else {k: v for k, v in entries.items() if k != key}

        def is_alike(entries: Entries) -> bool:
            pairs = [(entries, before), (changed(entries), after)]
            return all(admissions(small, call) == admissions(whole, call) for small, whole in pairs)

        def fails(entries: Entries) -> bool:
            if not (self.accepts(changed(entries)) and self.accepts(entries)):
                return False
            again = checks.during_change(self.real, changed(entries), [call])
            return again is not None and again.kind == kind

        small = shrink(before, is_alike, fails, SHRINKING)
        return f"{report(found, small)}\nthen {json.dumps(after[key]) if key in after else f'{key} is deleted'}"


class TransparentSearch(Search):
    """The caller's machine redirects its connections, so it calls virtual addresses and those of instances."""

    def play(self, seed: int) -> str:
        generator = Generator(seed)
        self.real.write(generator.for_transparent_proxy(generator.entries()))
        self.real.settle()
        return self.compare(checks.redirected, [generator.redirected_call() for _ in range(CALLS)])
