# takes: 120 s
# needs: envoy
"""A clock is wrong by days, and is set right. All works again, without a restart."""

import datetime
import json

import advice
import doctor
import pytest
from harness import PRODUCTION, Cluster, Mesh, Node, Setting, eventually, run, stays
from keys import web_and_api
from machines import DAY, equip, followers, set_clock

# Each request checks the certificate that the node has now.
Node.keeps_connections = False
SETTING = PRODUCTION.sized(servers=3, agents=2)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with equip(Cluster(tmp_path_factory.mktemp("clocks"), SETTING)) as made:
        yield made


@pytest.fixture(autouse=True)
def right_clocks(cluster):
    cluster.expect("refus")
    yield
    for node in cluster.nodes:
        set_clock(node, 0)
    for node in cluster.nodes:
        eventually(lambda node=node: node.put("/v1/kv/colour", 1))
    doctor.is_well(cluster.agent())


def test_commands_for_lasting_things_name_the_wrong_clock(cluster):
    leader, (wrong, other) = cluster.leader(), followers(cluster)
    set_clock(wrong, 2 * DAY)
    said = f"the clocks differ: {wrong} is 2 days ahead"
    assert said in cluster.agent().serai("cluster", "rotate-key", "-force", check=False).stderr
    assert said in other.ask("/v1/connect/ca/configuration", "PUT", {"Provider": "consul", "Config": {}}).text
    assert said in wrong.serai("cluster", "token", "-role", "agent", check=False).stderr
    assert other.serai("cluster", "token", "-role", "agent").stdout.startswith("serai-")
    assert json.loads(leader.serai("cluster", "key-status", "-format=json").stdout)["Step"] == "none"


@pytest.mark.parametrize("days", [40, -40])
def test_a_wrong_leader_costs_the_journal_no_row(cluster, days):
    leader, other = cluster.leader(), followers(cluster)[0]
    for name, offset in (("before", 0), ("during", days * DAY), ("after", 0)):
        set_clock(leader, offset)
        eventually(lambda name=name: other.put(f"/v1/kv/dated/{days}/{name}", 1))
    rows = [row for row in other.get("/v1/operator/journal") if row["Name"].startswith(f"dated/{days}/")]
    times = [datetime.datetime.fromisoformat(row["Time"]) for row in rows]
    assert [round((time - times[0]).total_seconds() / DAY) for time in times] == [0, days, 0]


def test_a_leader_that_is_ahead_deletes_no_token(cluster):
    leader, (other, _) = cluster.leader(), followers(cluster)
    token = cluster.token('key_prefix "" { policy = "read" }', ExpirationTTL="1h")
    set_clock(leader, 2 * DAY)
    # The leader looks for expired tokens every 30 s.
    stays(lambda: other.ask("/v1/acl/token/self?stale", token=token).ok, seconds=32, pause=1)
    set_clock(leader, 0)
    eventually(lambda: leader.get("/v1/acl/token/self", token=token))


@pytest.mark.parametrize("days", [2, -100])
def test_a_server_that_started_with_a_wrong_clock(cluster, days):
    wrong = followers(cluster)[0]
    wrong.kill()
    set_clock(wrong, days * DAY)
    wrong.start(wait=False)
    finding = doctor.finds(cluster.agent(), "server-unreachable", wrong, Command="timedatectl set-ntp true")
    advice.follow(cluster, cluster.agent(), finding)
    doctor.is_well(cluster.agent())


@pytest.mark.parametrize("days", [-100, 4000])
def test_an_agent_that_is_far_off_is_told_of_its_clock(cluster, days):
    """By a clock that is far ahead, its certificate and its join token have expired."""
    agent = cluster.agent(2)
    agent.kill()
    set_clock(agent, days * DAY)
    agent.start(wait=False)
    advice.follow(cluster, agent, doctor.finds(agent, "node-refused", Command="sudo timedatectl set-ntp true"))
    doctor.is_well(agent)


def test_all_clocks_were_so_far_behind_that_the_new_certificates_have_expired(cluster):
    """No agent needs its join token. One that stays connected renews its certificate in time."""
    renewals = {agent: len(agent.logged("certificate renewed")) for agent in cluster.agents}
    for node in cluster.nodes:
        set_clock(node, -100 * DAY)
    eventually(lambda: all(len(node.logged("certificate renewed")) > before for node, before in renewals.items()))
    restarted, running = cluster.agents
    token = cluster.folder / "keys/agent.token"
    token.rename(token.with_suffix(".away"))
    for node in (restarted, *cluster.servers):
        node.kill()
    for node in cluster.nodes:
        set_clock(node, 0)
    for node in (restarted, *cluster.servers):
        node.start(wait=False)
    for agent in cluster.agents:
        eventually(lambda agent=agent: agent.put("/v1/kv/back"), seconds=60)
    assert running.logged("uses its stored certificate again")


def test_an_agent_that_was_off_beyond_the_end_of_its_certificate_joins_again(folder):
    with equip(Cluster(folder, Setting(servers=1, agents=1, tls=False, subnet="127.0.1"))) as own:
        own.expect("refus", "expired")
        server, agent, token = own.servers[0], own.agent(), folder / "keys/agent.token"
        token.unlink()
        for node in own.nodes:
            node.kill()
            set_clock(node, 100 * DAY)
        server.start()
        agent.config["ports"]["https"] = port = agent.config["ports"]["http"] + 1
        agent.start(wait=False)
        eventually(lambda: agent.logged("agent.token does not exist"))
        flags = "-http-addr", f"https://{agent.host}:{port}", "-ca-file", agent.ca_file
        eventually(
            lambda: run(*agent.program, "doctor", *flags, check=False).stdout,
            lambda said: "serai cluster token -role agent" in said,
        )
        run(*server.program, "cluster", "token", "-role", "agent", "-key", server.data / "cluster.key", "-out", token)
        eventually(lambda: agent.logged("joined the cluster after the end of the certificate"))


def test_all_clocks_jump_past_the_renewal_of_all_certificates(cluster, envoy):
    def begins(agent):
        return datetime.datetime.fromisoformat(agent.get("/v1/agent/connect/ca/leaf/web")["ValidAfter"])

    with Mesh(cluster, envoy) as mesh:
        web = web_and_api(cluster, mesh)
        renewals = {node: len(node.logged("certificate renewed")) for node in cluster.nodes}
        for node in cluster.nodes:
            set_clock(node, 40 * DAY)
        eventually(lambda: all(len(node.logged("certificate renewed")) > before for node, before in renewals.items()))
        eventually(lambda: not web.call("api").ok)
        for node in cluster.nodes:
            set_clock(node, 0)
        eventually(lambda: begins(web.node) < datetime.datetime.now(datetime.UTC), seconds=60)
        web.reaches("api")


def test_all_clocks_were_ahead_when_the_mesh_got_its_root(folder, envoy):
    # The addresses of the file's cluster are in use.
    config = {"bind_addr": "127.0.0.31", "client_addr": "127.0.0.31", "retry_join": []}
    alone = equip(Cluster(folder, PRODUCTION.sized(1, 0), config))
    set_clock(alone.servers[0], DAY // 2)
    with alone, Mesh(alone, envoy) as mesh:
        mesh.service("api")
        web = mesh.service("web", upstreams=["api"])
        mesh.allow("web", "api")
        mesh.healthy("api")
        mesh.healthy("web")
        assert not web.call("api").ok
        set_clock(alone.servers[0], 0)
        eventually(lambda: web.call("api", timeout=5).ok, seconds=60)
