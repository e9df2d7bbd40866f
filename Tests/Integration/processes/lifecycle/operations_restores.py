"""Restores, drills and a recovery, as in docs/guides/backups.md and recovery.md."""

import pathlib
import shutil
import signal
import time
from collections.abc import Sequence

import backups
from harness import Node, eventually, stays
from newcomers import catalog_id
from rivals import take_over

from . import links
from .deployment import RETAIN, Deployment, Host, firewall, start_together
from .tables import operation

#: In seconds. No call crosses a restored link or peering until the operator has resumed it.
SUSPENDED = 60


def next_backup(site: Deployment) -> pathlib.Path:
    """A copy of a scheduled backup that began after this call. The cluster then moves on from it."""
    node, copy = site.agent(1), site.folder / "kept.snap"
    backups.wait_for_more(node, 2)
    shutil.copy(site.store / backups.status(node)["Last"]["Name"], copy)
    move_on(site)
    return copy


def move_on(site: Deployment) -> None:
    """Writes a key that the last backup lacks, and takes a fence well above its index."""
    for number in range(100):
        site.agent(1).put("/v1/kv/after-backup", number)
    site.checks["fence"]()


def restore(node: Node, backup: pathlib.Path) -> str:
    """Returns what the command advises."""
    eventually(lambda: node.get("/v1/acl/token/self"), what="the management token exists")
    printed = node.serai("snapshot", "restore", backup).stderr
    assert node.ask("/v1/kv/after-backup").status == 404
    return printed


@operation()
def restore_in_place(site: Deployment) -> None:
    with site.traffic.losing_writes():
        site.agent(1).serai("snapshot", "save", site.folder / "saved.snap")
        move_on(site)
        restore(site.agent(1), site.folder / "saved.snap")


@operation(roles=("primary",), logs=links.REFUSED_TOKEN)
def restore_and_accept(site: Deployment) -> None:
    """The backup has a token that was revoked since, so the secondary is held. The token stays revoked."""
    secondary, token = links.other_datacenter(site), site.token()
    secondary.agent(1).get("/v1/acl/token/self", token=token)
    with site.traffic.losing_writes():
        site.agent(1).serai("snapshot", "save", site.folder / "saved.snap")
        secondary.agent(1).delete(f"/v1/acl/token/{token.accessor}")
        move_on(site)
        restore(site.agent(1), site.folder / "saved.snap")
    links.accept(secondary)
    for one in (site, secondary):
        links.comes_to_refuse(one.agent(2), token)


def rebuild(site: Deployment, *, closed_to: Sequence[Node]) -> None:
    with site.traffic.losing_writes():
        backup = next_backup(site)
        site.destroy(*site.servers)
    new = [site.add("server") for _ in range(3)]
    with firewall(new, closed_to):
        site.publish_servers()
        start_together(new)
        if not closed_to:
            # The agents give up the silent servers, and meet the empty ones.
            time.sleep(10)
        take_over(restore(new[0], backup))
    for server in new:
        server.join_token.unlink()
    links.resume(site)


@operation(writes=90, far_calls=SUSPENDED, logs=("ACL not found",))
def restore_into_new_servers(site: Deployment) -> None:
    """The agents reach the servers while those are empty, and know no token."""
    rebuild(site, closed_to=[])


@operation(writes=90, far_calls=SUSPENDED)
def restore_behind_firewall(site: Deployment) -> None:
    """The agents reach the new servers only after the restore."""
    rebuild(site, closed_to=site.agents)


def machines_of_drill(site: Deployment) -> tuple[Host, Host]:
    """A server and a client agent. They have production's key, and its backup store."""
    server, agent = site.add_guest("server"), site.add_guest("agent")
    server.config["bootstrap_expect"] = 1
    for host in (server, agent):
        host.config["retry_join"] = [server.host]
    return server, agent


def practise(site: Deployment, server: Host, agent: Host) -> int:
    """Returns the fewest backups that production had meanwhile. It serves its own data throughout."""

    def own_backups() -> int:
        return sum(file.name.endswith(tuple(series)) for file in site.store.iterdir())

    def look() -> bool:
        series.add(backups.status(site.agent(1))["Last"]["Name"].rpartition("-")[2])
        counts.append(own_backups())
        return production_serves(site)

    series: set[str] = set()
    counts: list[int] = []
    backup = next_backup(site)
    eventually(lambda: look() and counts[-1] >= RETAIN, what="production has all its backups", pause=0.5)
    counts.clear()
    server.start()
    restore(server, backup)
    agent.start()
    eventually(lambda: agent.get("/v1/kv/app/count"))
    # In this time, a schedule in the drill makes more than RETAIN backups.
    stays(look, seconds=10, pause=0.5)
    assert agent.ask("/v1/kv/after-backup").status == 404
    agent.stop()
    server.stop()
    return min(counts)


def production_serves(site: Deployment) -> bool:
    return all(node.get("/v1/kv/after-backup") for node in site.nodes)


@operation(logs=("part of a drill",))
def declared_drill(site: Deployment) -> None:
    """No firewall protects production, and its servers are in `retry_join` of the drill's agent."""
    server, agent = machines_of_drill(site)
    for host in (server, agent):
        host.config["drill"] = True
    agent.config["retry_join"].insert(0, site.servers_name)
    assert practise(site, server, agent) >= RETAIN, "the drill has deleted backups of production"
    assert not catalog_id(site, agent.name)
    site.destroy(server, agent)
    site.agent(1).delete("/v1/kv/after-backup")


@operation()
def undeclared_drill(site: Deployment) -> None:
    """It runs behind a firewall. Its agent is left over, and later gets production's settings."""
    server, agent = machines_of_drill(site)
    with firewall([server, agent], [node for one in site.sites for node in one.nodes]):
        fewest = practise(site, server, agent)
    site.destroy(server)
    agent.config["retry_join"] = [site.servers_name]
    agent.start(wait=False)
    what = "production serves, and the leftover agent uses it"
    eventually(lambda: production_serves(site) and agent.get("/v1/kv/after-backup"), what=what, seconds=70, pause=1)
    assert fewest >= RETAIN, "the drill has deleted backups of production"
    agent.serai("leave")
    site.destroy(agent)
    site.agent(1).delete("/v1/kv/after-backup")


@operation(writes=30, far_calls=15, logs=("two clusters with the same key",))
def undeclared_drill_reaches_sites(site: Deployment) -> None:
    """Its operator follows the guide, and resumes links and peerings. Production then hangs for five seconds."""
    server = site.add_guest("server")
    server.config |= {"bootstrap_expect": 1, "retry_join": [server.host]}
    backup = next_backup(site)
    server.start()
    assert "still run" in restore(server, backup)
    if site.linked:
        server.serai("datacenter", "resume", site.linked)
    for peering in server.get("/v1/peerings"):
        server.serai("peering", "resume", "-name", peering["Name"])
    time.sleep(3)
    for number, seconds in ((signal.SIGSTOP, 5), (signal.SIGCONT, 0)):
        for one in site.servers:
            one.send(number)
        time.sleep(seconds)
    eventually(lambda: production_serves(site))
    if site.linked:
        far = site.linked.agent(1)
        eventually(lambda: far.get(f"/v1/kv/after-backup?dc={site.datacenter}"))
    site.destroy(server)
    site.agent(1).delete("/v1/kv/after-backup")


@operation(writes=60, logs=("from before the recovery",))
def recover(site: Deployment) -> None:
    """One server remains. Another returns with its disk, and a third is new."""
    survivor = site.some_server()
    returning, *lost = (server for server in site.servers if server is not survivor)
    with site.traffic.losing_writes():
        # After this read, the survivor has all earlier writes.
        survivor.get("/v1/kv/app/count?consistent")
        returning.kill()
        site.destroy(*lost)
    eventually(lambda: not survivor.known_leader(), what="the quorum is lost")
    survivor.serai("operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss")
    survivor.wait_for_leader()
    before = len(returning.logged("from before the recovery"))
    returning.start(wait=False)
    eventually(lambda: returning.logged("from before the recovery")[before:])
    returning.serai("operator", "raft", "rejoin", "-data-dir", returning.data)
    site.join_servers(1)
