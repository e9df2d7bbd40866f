"""The stored data of each release, for the tests `test_released_*.py` in Tests/Integration/processes.

Each release is tested at two times. The processes' clocks stand at the hour in which its data was made; and eleven
years later, when every certificate and token in it has expired, but for the cluster's own CA.
"""

import json
import pathlib
import re
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from answers import Kept, aged, ask, differences
from harness import OPEN, ROOT, SERAI, Failed, Node, eventually, run
from stored import RELEASED, StoredCluster

Settle = Callable[[Iterable[Kept]], Iterator[Kept]]
# Root certificates of the mesh live for ten years.
LATER = 11 * 365 * 86400
# Results that were wrong in a release: the beginning of a path, and a pattern for the beginning of a difference.
CORRECTED = {
    # The index of a gateway's services did not count terminating gateways.
    "/v1/catalog/gateway-services/": r"\.index was ",
    "/v1/health/connect/": r"\.index was ",
    # Consul's Go client can't read this duration as text.
    "/v1/config/service-defaults": r'\S+\.PassiveHealthCheck\.Interval was "5s", is 5000000000$',
    # The key was hidden from those who may write it, too.
    "/v1/config/inline-certificate": r'\S+\.PrivateKey was "\(hidden\)", is "-----BEGIN ',
    # A secondary datacenter did not list its intermediate.
    "/v1/connect/ca/roots": r'\S+\.IntermediateCerts was null, is \["-----BEGIN ',
}
# These show parts of other records. Up to 0.6.0, their indexes did not count those.
FOLLOWING = ("/v1/acl/token", "/v1/acl/role", "/v1/config/api-gateway", "/v1/config/http-route", "/v1/config/tcp-route")


def is_corrected(path: str, difference: str) -> bool:
    # Consul.NET can't read a number with the highest bit.
    if serial := re.fullmatch(r"\.body\.Roots\[\d+\]\.SerialNumber was (\d+), is (\d+)", difference):
        return int(serial[1]) - int(serial[2]) == 2**63
    if (moved := re.fullmatch(r"\.index was (\d+), is (\d+)", difference)) and path.startswith(FOLLOWING):
        return int(moved[1]) < int(moved[2])
    return any(path.startswith(start) and re.match(what, difference) for start, what in CORRECTED.items())


def is_new_version(node: Node, found: Kept, difference: str) -> bool:
    """A node writes its new version into its row. That row and the catalog's lists get the index of this write.

    So do the services and checks of that very node, which get the name of their writer with it.
    """
    if written := re.fullmatch(r'.*Meta\.serai-version was ".*", is "(.*)"', difference):
        return bool(written[1] == node.get("/v1/agent/self")["Config"]["SeraiVersion"])
    row = r"\.body(?:\[(?P<place>\d+)\])?(?:\.Node|\.Service|\.Services\.[\w-]+|\.Checks\[\d+\])?"
    moved = re.fullmatch(rf"(?:\.index|{row}\.ModifyIndex) was (?P<old>\d+), is (?P<new>\d+)", difference)
    if not moved or not found["get"].startswith(("/v1/catalog/", "/v1/health/")):
        return False
    writers = [one for one in node.get("/v1/catalog/nodes") if "serai-version" in (one["Meta"] or {})]
    if difference.startswith(".body"):
        owner = (found["body"][int(moved["place"])] if moved["place"] else found["body"])["Node"]
        writers = [one for one in writers if one["Node"] == (owner if isinstance(owner, str) else owner["Node"])]
    return int(moved["old"]) < int(moved["new"]) and int(moved["new"]) in [one["ModifyIndex"] for one in writers]


def program_at(moment: int, folder: pathlib.Path) -> list[object]:
    """The program, with a wall clock that stands at `moment` now."""
    library, control = folder / "clock.so", folder / "clock"
    run("cc", "-shared", "-fPIC", "-O2", "-o", library, ROOT / "chaos/shims/clock.c", "-ldl")
    control.write_bytes((moment - int(time.time())).to_bytes(8, sys.byteorder, signed=True))
    return ["env", f"CLOCK_CONTROL={control}", f"LD_PRELOAD={library}", SERAI]


class Release:
    """The data of one release, at one time."""

    def __init__(self, archives: pathlib.Path, is_later: bool) -> None:
        self.archives, self.is_later = archives, is_later
        self.answers: dict[str, Any] = json.loads((archives / "answers.json").read_text())
        self.moment: int = self.answers["made"] + (LATER if is_later else 0)

    def __str__(self) -> str:
        return f"{self.archives.name}-{'later' if self.is_later else 'then'}"

    def cluster(
        self, folder: pathlib.Path, archive: str | None, servers: int, agents: int = 0, subnet: str = OPEN.subnet
    ) -> StoredCluster:
        """The present program on a copy of the archive. Without one, the cluster is new."""
        program, file = program_at(self.moment, folder), self.archives / f"{archive}.tar.xz" if archive else None
        made = StoredCluster(folder / "cluster", servers, agents, archive=file, program=program, subnet=subnet)
        if self.is_later and agents:
            # An agent whose certificate has expired needs a token; those of the archive have expired, too.
            for role in ("server", "agent"):
                token = run(*program, "cluster", "token", "-role", role, "-key", made.keys / "cluster.key").stdout
                (made.keys / f"{role}.token").write_text(token)
        return made

    def compare(self, node: Node, wanted: list[Kept], settle: Settle = iter) -> None:
        """`settle` leaves out of answers what is right to be another here."""
        now = ask(node, [was["get"] for was in wanted])
        age: Settle = aged if self.is_later else iter
        found = [
            f"{was['get']}: {text}"
            for was, found in zip(age(settle(wanted)), age(settle(now)), strict=True)
            for text in differences(was, found)
            if not is_corrected(was["get"], text) and not is_new_version(node, found, text)
        ]
        if found:
            raise Failed("\n  ".join([f"{self}, {node}: {len(found)} differences", *found[:40]]))

    def compare_agent(self, agent: Node) -> None:
        # These checks are critical until they have run.
        eventually(
            lambda: agent.get("/v1/agent/checks"),
            lambda checks: all(checks[name]["Status"] == "passing" for name in ("port", "web-http")),
        )
        self.compare(agent, self.answers["agent"])

    def compare_cluster(self, cluster: StoredCluster) -> None:
        for server in cluster.servers:
            self.compare(server, self.answers["cluster"])
        self.compare_agent(cluster.agent())

    def go_on(self, cluster: StoredCluster, answers: list[Kept], settle: Settle = iter) -> None:
        """Writes are taken, and a restart finds them and all that was there before."""
        for server in cluster.servers:
            server.put(f"/v1/kv/afterwards/{server}", str(self))
            server.put("/v1/catalog/register", {"Node": f"new-{server}", "Address": "10.2.0.1"})
        before = ask(cluster.servers[0], [was["get"] for was in answers] + ["/v1/kv/afterwards/?recurse"])
        if len(before[-1]["body"]) != len(cluster.servers):
            raise Failed(f"{self}: written afterwards and not there: {before[-1]}")
        for server in cluster.servers:
            server.kill()
        cluster.start()
        for server in cluster.servers:
            self.compare(server, before, settle)


RELEASES = [
    Release(file.parent, is_later) for file in sorted(RELEASED.glob("*/answers.json")) for is_later in (False, True)
]
