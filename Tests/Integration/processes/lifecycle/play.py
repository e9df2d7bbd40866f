"""Performs sequences of operations, and checks the sites after each."""

import concurrent.futures
import contextlib
import pathlib
import random
import shutil
import time
import traceback
from collections.abc import Iterator, Sequence
from typing import Any

import doctor
from harness import READER, SERAI, Failed, Node, Token, eventually

from . import records, sites
from .deployment import Deployment
from .sequences import sequences
from .tables import ALONE, OPERATIONS, ROLES, USES, Operation, Where

#: These findings describe the test's machine, which other tests share.
BUSY_MACHINE = {"server-starved", "disk-slow", "disk-low", "link-slow", "link-lossy"}
#: Any election at another site can cause this warning.
LEADERLESS_SITE = r"\[WARN\].*refused: this server has no leader yet"


def wait_for_doctor(node: Node, token: Token) -> None:
    def findings() -> list[Any]:
        return [one for one in doctor.ask(node, token)["Findings"] if one["Code"] not in BUSY_MACHINE]

    eventually(findings, lambda found: not found, what=f"doctor is content at {node}", seconds=60, pause=1)


def prepare_uses(site: Deployment) -> None:
    is_home = site is site.sites[0]
    wanted = {Where.EACH_SITE: True, Where.HOME: is_home, Where.BETWEEN_SITES: is_home and bool(site.callees)}
    site.checks = {name: use.prepare(site) for name, use in USES.items() if wanted[use.where]}


def run_uses(home: Deployment, among: Sequence[Deployment]) -> None:
    """Runs the uses of these sites, and those between sites. The latter take longest, and so begin first."""
    checks = {name: check for name, check in home.checks.items() if USES[name].where is Where.BETWEEN_SITES}
    checks |= {f"{name} at {site}": site.checks[name] for site in among for name in site.checks if name not in checks}
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        results = {name: pool.submit(check) for name, check in checks.items()}
    if errors := {name: error for name, result in results.items() if (error := result.exception())}:
        details = ["".join(traceback.format_exception(error, limit=-3)) for error in errors.values()]
        raise Failed("\n".join([f"these uses fail: {', '.join(errors)}", *details]))


def allowed_outages(operation: Operation, struck: Deployment, site: Deployment) -> dict[str, float]:
    """The seconds for the streams of `site`. Another site than the struck one may only lose its calls to that."""
    if site is struck:
        return operation.outages | {other.name: operation.far_calls for other in site.callees}
    return {struck.name: operation.far_calls}


def is_alone(steps: Sequence[str]) -> bool:
    return all(step.endswith(f"@{ALONE}") for step in steps)


def play(folder: pathlib.Path, seed: int, steps: Sequence[str], program: str) -> Iterator[str]:
    """Yields the faults after which the sequence can continue, and raises the others."""
    usual = [LEADERLESS_SITE, *(pattern for use in USES.values() for pattern in use.logs)]
    with sites.running(folder, seed, program, alone=is_alone(steps)) as everywhere, contextlib.ExitStack() as traffic:
        tokens = {site: site.token(READER + '\noperator = "read"') for site in everywhere}
        for site in everywhere:
            site.expect(*usual)
            prepare_uses(site)
        run_uses(everywhere[0], everywhere)
        stored = {kind for site in everywhere for kind in records.in_snapshot(site)}
        for site in everywhere:
            site.web.reaches("api")
            traffic.enter_context(site.traffic.running())
        for number, step in enumerate(steps, 1):
            name, _, role = step.partition("@")
            operation, struck, begun = OPERATIONS[name], sites.with_role(everywhere, role), time.monotonic()
            print(f"{time.strftime('%T')} {step} begins at {struck}", flush=True)
            for site in everywhere:
                site.logs.expected = [*usual, *operation.logs]
                site.traffic.focus(allowed_outages(operation, struck, site))
            operation.perform(struck)
            struck.wait_for_voters()
            # The doctor of a site that still runs the release is not under test.
            asked = {site.agent(1): tokens[site] for site in everywhere if site.program == SERAI}
            asked |= {struck.servers[-1]: tokens[struck]} if struck.program == SERAI else {}
            with concurrent.futures.ThreadPoolExecutor() as pool:
                list(pool.map(wait_for_doctor, asked, asked.values()))
            run_uses(everywhere[0], everywhere if number == len(steps) else [struck])
            stored |= records.in_snapshot(struck)
            for site in everywhere:
                site.traffic.focus(site.traffic.streams)
            for site in everywhere:
                outages = site.traffic.check(allowed_outages(operation, struck, site))
                yield from (f"{step}: {fault}" for fault in outages + site.unexpected_lines()[:10])
            print(f"    done after {time.monotonic() - begun:.0f} s", flush=True)
        assert stored <= records.known(), "a kind of stored record has no use"
        used = {kind for name in everywhere[0].checks for kind in USES[name].records}
        assert used <= stored, "a use names a kind of record that was never stored"


def play_all(folder: pathlib.Path, length: int, release: str = "") -> None:
    """With a `release`, that program starts each deployment, and the first operations upgrade its sites."""
    faults = []
    for seed, names in sequences(length, alone=bool(release)):
        again = f"TEST_SEED={seed} LIFECYCLE_OPERATIONS={','.join(names)}"
        print(again, flush=True)
        found = []
        roles = [ALONE] if is_alone(names) else random.Random(seed).sample(ROLES, len(ROLES))
        upgrades = [f"upgrade@{role}" for role in roles if release]
        try:
            for fault in play(folder / str(seed), seed, [*upgrades, *names], release or SERAI):
                print(f"    {fault}", flush=True)
                found.append(fault)
        except AssertionError:
            found.append(traceback.format_exc())
            print(found[-1], flush=True)
        if found:
            faults += [again, *found]
        else:
            shutil.rmtree(folder / str(seed))
    if faults:
        raise Failed("\n".join(faults))
