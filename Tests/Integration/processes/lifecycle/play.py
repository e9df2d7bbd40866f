"""Chooses sequences of operations, performs them, and checks the deployment after each."""

import concurrent.futures
import itertools
import os
import pathlib
import random
import shutil
import time
import traceback
from collections.abc import Iterator, Sequence
from typing import Any

import doctor
from harness import READER, SERAI, Failed, Node, Token, eventually
from harness.waiting import SEED

from . import records
from .deployment import Deployment
from .tables import OPERATIONS, USES

#: These findings describe the test's machine, which other tests share.
BUSY_MACHINE = {"server-starved", "disk-slow", "disk-low", "link-slow", "link-lossy"}
SEARCHED_LENGTH = 8


def sequences(length: int) -> Iterator[tuple[int, list[str]]]:
    """Each comes with its seed."""
    names = sorted(set(OPERATIONS) - {"upgrade"})
    if given := os.environ.get("LIFECYCLE_OPERATIONS"):
        chosen = random.Random(SEED).sample(names, len(names)) if given == "all" else given.split(",")
        if unknown := set(chosen) - set(names):
            raise Failed(f"LIFECYCLE_OPERATIONS has {sorted(unknown)}; write all, or some of {','.join(names)}")
        yield SEED, chosen
    elif minutes := os.environ.get("LIFECYCLE_MINUTES"):
        end = time.monotonic() + 60 * float(minutes)
        # The copies of `--repeat` have neighbouring seeds, and must not search the same sequences.
        for seed in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(SEED + 1000 * length, 100)):
            yield seed, random.Random(seed).choices(names, k=SEARCHED_LENGTH)
    else:
        yield SEED, random.Random(f"{SEED} {length}").sample(names, length)


def wait_for_doctor(node: Node, token: Token) -> None:
    def findings() -> list[Any]:
        return [one for one in doctor.ask(node, token)["Findings"] if one["Code"] not in BUSY_MACHINE]

    eventually(findings, lambda found: not found, what=f"doctor is content at {node}", seconds=60, pause=1)


def use_everything(site: Deployment) -> None:
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        results = {name: pool.submit(check) for name, check in site.checks.items()}
    if errors := {name: error for name, result in results.items() if (error := result.exception())}:
        details = ["".join(traceback.format_exception(error, limit=-3)) for error in errors.values()]
        raise Failed("\n".join([f"these uses fail: {', '.join(errors)}", *details]))


def play(folder: pathlib.Path, seed: int, names: Sequence[str], program: str) -> Iterator[str]:
    """Yields the faults after which the sequence can continue, and raises the others."""
    usual = [pattern for use in USES.values() for pattern in use.logs]
    with Deployment(folder, seed, program) as site:
        site.expect(*usual)
        token = site.token(READER + '\noperator = "read"')
        site.checks = {name: use.prepare(site) for name, use in USES.items()}
        use_everything(site)
        stored = records.in_snapshot(site)
        with site.traffic.running():
            for name in names:
                operation, begun = OPERATIONS[name], time.monotonic()
                print(f"{time.strftime('%T')} {name} begins", flush=True)
                site.logs.expected = [*usual, *operation.logs]
                operation.perform(site)
                site.wait_for_voters()
                for node in (site.agent(1), site.servers[-1]):
                    wait_for_doctor(node, token)
                use_everything(site)
                stored |= records.in_snapshot(site)
                for fault in site.traffic.check(operation.outages) + site.unexpected_lines()[:10]:
                    yield f"{name}: {fault}"
                print(f"    done after {time.monotonic() - begun:.0f} s", flush=True)
        assert stored <= records.known(), "a kind of stored record has no use"
        assert records.used() <= stored, "a use names a kind of record that was never stored"


def play_all(folder: pathlib.Path, length: int, release: str = "") -> None:
    """With a `release`, that program starts each deployment, and the first operation is the upgrade."""
    faults = []
    for seed, names in sequences(length):
        again = f"TEST_SEED={seed} LIFECYCLE_OPERATIONS={','.join(names)}"
        print(again, flush=True)
        found = []
        try:
            for fault in play(folder / str(seed), seed, ["upgrade", *names] if release else names, release or SERAI):
                print(f"    {fault}", flush=True)
                found.append(fault)
        except AssertionError:
            found.append(traceback.format_exc())
        if found:
            faults += [again, *found]
        else:
            shutil.rmtree(folder / str(seed))
    if faults:
        raise Failed("\n".join(faults))
