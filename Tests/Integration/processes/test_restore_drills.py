# takes: 110 s
# root: it sets rules of nftables
"""A backup is restored into other servers while production runs. Only an operator can stop either side."""

import json

import doctor
import pages
import pytest
from backups import into
from harness import PRODUCTION, SERAI, Cluster, Load, Setting, eventually, run
from rivals import add_agent, addresses, found, side, take_over, walled
from terminal import Terminal

PAGE = pages.read("docs/guides/recovery.md")
STOPPED = "serves nothing any more"


@pytest.fixture
def cluster(folder):
    with Cluster(folder, PRODUCTION.sized(servers=3, agents=1)) as running:
        running.expect("two clusters with the same key", "is part of a drill", "from before the", "ACL not found")
        running.agent().put("/v1/kv/side", "production")
        running.leader().serai("snapshot", "save", folder / "backup")
        yield running


def restore(cluster, server):
    printed = server.serai("snapshot", "restore", cluster.folder / "backup").stderr
    server.put("/v1/kv/side", "drill")
    return printed


@pytest.mark.parametrize("takes_over", [False, True])
def test_a_leftover_agent_stops_no_server(cluster, takes_over):
    real = list(cluster.servers)
    for server in real:
        server.kill()
    drill = found(cluster)
    printed = restore(cluster, drill[0])
    if takes_over:
        take_over(printed)
    leftover = add_agent(cluster, drill)
    eventually(lambda: side(leftover) == "drill" and (leftover.data / "generation").exists() == takes_over)
    for node in (leftover, *drill):
        node.kill()
    leftover.config["retry_join"] = addresses(real)
    for node in (*real, leftover):
        node.start(wait=False)
    if takes_over:
        eventually(lambda: leftover.logged("is from before the take-over"))
    for node in (*real, cluster.agent(), *([] if takes_over else [leftover])):
        eventually(lambda node=node: side(node) == "production")
    assert not any(server.logged(STOPPED) for server in real)


@pytest.mark.parametrize("kept", ["production", "drill"])
def test_both_sides_report_two_clusters_and_one_command_decides(cluster, kept):
    real, agent = list(cluster.servers), cluster.agent()
    with walled(real):
        drill = found(cluster)
        restore(cluster, drill[0])
        other = add_agent(cluster, drill)
    with Load(lambda: agent.ask("/v1/kv/load", "PUT", 1), pause=0.1):
        agent.serai("join", *addresses(drill))
        doctor.finds(agent, "second-cluster", *drill, Command="take-over")
        doctor.finds(other, "server-outdated", *real, Command="take-over")
        eventually(lambda: all(server.logged("A second cluster has the same key") for server in real + drill))
    assert (side(agent), side(other)) == ("production", "drill")

    winners, losers = (real, drill) if kept == "production" else (drill, real)
    shown = json.loads(
        run(SERAI, "operator", "raft", "take-over", "-data-dir", winners[-1].data, "-format=json").stdout
    )
    assert [one["Name"] for one in shown["Servers"] if one["State"] == "to stop"] == [one.name for one in losers]
    assert not any(server.logged(STOPPED) for server in real + drill)
    with Terminal(cluster.folder / "terminal") as terminal:
        text = terminal.run(PAGE.block("raft take-over").replacing({"/var/lib/serai": winners[-1].data}).code)
    assert "This cluster goes on" in text
    eventually(lambda: all(server.logged(STOPPED) for server in losers))
    for node in (*winners, agent, other):
        eventually(lambda node=node: side(node) == kept, what=f"{node} is with {kept}")
    assert not any(server.logged(STOPPED) for server in winners)

    # The operator takes it back, after a restart of the stopped side.
    back = [SERAI, "operator", "raft", "take-over", "-data-dir", losers[0].data, "-confirm"]
    for server in losers:
        server.kill()
    losers[0].start(wait=False)
    eventually(lambda: len(losers[0].logged(STOPPED)) > 1)
    if len(losers) > 1:
        assert "no quorum" in run(*back, check=False).stderr
    for server in losers[1:]:
        server.start(wait=False)
        eventually(lambda server=server: len(server.logged(STOPPED)) > 1)
    run(*back)
    eventually(lambda: all(server.logged(STOPPED) for server in winners))
    chosen = "drill" if kept == "production" else "production"
    for node in (*losers, agent, other):
        eventually(lambda node=node: side(node) == chosen, what=f"{node} is with {chosen}")
    run(SERAI, "operator", "raft", "rejoin", "-data-dir", winners[0].data)
    eventually(lambda: side(winners[0]) == chosen)


def test_a_declared_drill_with_the_settings_of_production_touches_nothing(cluster, folder):
    real, agent = list(cluster.servers), cluster.agent()
    drill = found(cluster, 3, knows=real, drill=True, **into(folder / "store", "1s", retain=1))
    restore(cluster, drill[0])
    drill[0].stop()
    del drill[0].config["drill"]
    drill[0].start()
    assert drill[0].logged("stays part of its drill")
    tester = add_agent(cluster, real + drill, drill=True)
    assert side(tester) == "drill"
    assert "is part of a drill" in agent.serai("join", *addresses(drill), check=False).stderr
    assert "This cluster is a drill" in str(doctor.ask(tester)["Notes"])

    with Cluster(folder / "far", Setting(servers=1, agents=0, subnet="127.0.1")) as far:
        token = far.any_server().post("/v1/peering/token", {"PeerName": "near"})["PeeringToken"]
        response = drill[0].ask("/v1/peering/establish", "POST", {"PeerName": "far", "PeeringToken": token})
        assert "a server of a drill" in response.text
        assert far.any_server().get("/v1/peering/near")["State"] == "PENDING"
    assert {one["Node"] for one in agent.get("/v1/catalog/nodes")} == {node.name for node in (*real, agent)}
    assert not list(folder.glob("store/*")) and not list(folder.glob("*/data/generation"))
    assert side(agent) == "production"
