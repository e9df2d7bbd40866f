"""Restarts, replacements and moves, as in docs/guides/operations.md and upgrading.md."""

import time

from harness import SERAI, eventually, find_previous, run

from . import links
from .deployment import Deployment, Host, start_together
from .tables import operation

#: In seconds. A write waits 7 s for a leader, and an agent needs as long to give up a silent server.
FAILOVER = 20
REMOVED = ("was removed from the cluster",)


@operation()
def restart_servers(site: Deployment) -> None:
    leader = site.leader()
    for server in sorted(site.servers, key=lambda server: server is leader):
        site.wait_until_healthy()
        server.stop()
        server.start()


@operation()
def restart_agents(site: Deployment) -> None:
    for agent in site.agents:
        agent.stop()
        agent.start()


@operation(writes=40)
def restart_all_servers_at_once(site: Deployment) -> None:
    for server in site.servers:
        server.kill()
    start_together(site.servers)


@operation()
def upgrade(site: Deployment) -> None:
    site.agent(1).serai("snapshot", "save", site.folder / "before-upgrade.snap")
    install(site, SERAI)
    restart_servers(site)
    restart_agents(site)


@operation()
def roll_back(site: Deployment) -> None:
    install(site, find_previous())
    restart_agents(site)
    site.restart_proxies()
    leader = site.leader()
    for server in sorted(site.servers, key=lambda server: server is leader):
        site.wait_until_healthy()
        server.stop()
        for file in server.data.glob("raft/journal.db*"):
            file.unlink()
        server.start()


def install(site: Deployment, program: str) -> None:
    site.program = program
    for node in site.nodes:
        site.host(node).installed = program
        with node.inside():
            run(program, "validate", node.write_config())


@operation()
def replace_running_server(site: Deployment) -> None:
    """The new server comes first. Autopilot must remove the old one."""
    old = site.some_server()
    site.join_servers(1)
    old.stop()
    site.destroy(old)


@operation(writes=FAILOVER)
def replace_failed_server(site: Deployment) -> None:
    """The old server fails first. Autopilot must remove it."""
    site.destroy(site.some_server())
    site.join_servers(1)


@operation(writes=FAILOVER, logs=REMOVED)
def replace_servers_slowly(site: Deployment) -> None:
    """All new servers come first, and the old ones stop six minutes apart. A reboot then keeps the quorum."""
    if len(site.servers) == 5:
        shrink(site)
    old = list(site.servers)
    site.join_servers(len(old))
    for number, server in enumerate(old, start=1):
        site.move_clocks(360 * number)
        time.sleep(3)
        server.stop()
        site.destroy(server)
        # Autopilot's wait for a dead server does not go by the wall clock. Five voters shrink only if two are dead.
        if len(site.servers) != 4:
            site.wait_for_voters()
    site.move_clocks(0)
    rebooted = site.some_server()
    rebooted.stop()
    eventually(lambda: site.agent(1).put("/v1/kv/replaced"))
    rebooted.start()


@operation(writes=FAILOVER, logs=REMOVED)
def remove_and_replace_server(site: Deployment) -> None:
    """The operator removes a failed server. It stays out when its machine boots once more."""
    old = site.some_server()
    servers = old.get("/v1/operator/raft/configuration")["Servers"]
    (member,) = (one for one in servers if one["Node"] == old.name)
    old.kill()
    site.leader().serai("operator", "raft", "remove-peer", "-id", member["ID"])
    site.join_servers(1)
    old.start(wait=False)
    eventually(lambda: old.logged(REMOVED[0]), what=f"{old} is refused")
    site.destroy(old)


@operation(writes=FAILOVER)
def replace_disk(site: Deployment) -> None:
    server = site.some_server()
    server.wipe()
    site.give_token(server)
    server.start()
    server.join_token.unlink()


@operation(logs=REMOVED)
def grow(site: Deployment) -> None:
    """The following operations have five servers."""
    if len(site.servers) == 5:
        shrink(site)
    site.join_servers(2)
    if site.program == SERAI:
        site.leader().serai("operator", "autopilot", "set-voters", "5")


@operation(logs=REMOVED)
def shrink(site: Deployment) -> None:
    if len(site.servers) == 3:
        grow(site)
    for _ in range(2):
        site.wait_until_healthy()
        server = site.some_server()
        server.serai("leave")
        assert server.process
        server.process.child.wait(60)
        site.destroy(server)


def move(site: Deployment, *hosts: Host) -> None:
    for host in hosts:
        host.stop()
    for host in hosts:
        host.move(f"{site.network}.{next(site.numbers)}")
    site.publish_servers()
    start_together(hosts)


@operation()
def move_server(site: Deployment) -> None:
    move(site, site.some_server())


@operation(writes=60)
def move_all_servers(site: Deployment) -> None:
    move(site, *map(site.host, site.servers))
    links.announce_addresses(site)


@operation(calls=40, far_calls=40)
def move_agent(site: Deployment) -> None:
    """The only instance of `api` moves with it."""
    move(site, site.host(site.api.node))


def rename(site: Deployment, host: Host) -> None:
    host.stop()
    host.host_name = f"renamed-{next(site.numbers)}"
    host.start()
    host.config["node_name"] = eventually(lambda: host.get("/v1/agent/self"))["Config"]["NodeName"]


@operation()
def new_host_name_of_server(site: Deployment) -> None:
    rename(site, site.some_server())


@operation()
def new_host_name_of_agent(site: Deployment) -> None:
    rename(site, site.host(site.api.node))
