# takes: 40 s
# root: each node gets the folders of the package
"""The advice of `serai doctor` that names a file or a folder of the package."""

import json

import advice
import doctor
import pytest
from harness import PRODUCTION, SERAI, Cluster, eventually, run


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = Cluster(tmp_path_factory.mktemp("package"), PRODUCTION.sized(servers=3, agents=1))
    for node in made.nodes:
        advice.install(node)
    with made:
        yield made


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token('operator = "read"')


@pytest.mark.parametrize("flaw", ["no CA", "no TLS"])
def test_a_mistake_about_tls(cluster, reader, flaw):
    agent, mistake = cluster.agent(), {"CONSUL_CACERT": ""}
    if flaw == "no TLS":
        mistake["CONSUL_HTTP_ADDR"] = agent.url.replace("https", "http")
    done = run(SERAI, "doctor", "-format=json", env=agent.environment(reader) | mistake, check=False)
    (finding,) = json.loads(done.stdout)["Findings"]
    assert finding["Code"] == "doctor-failed" and "/run/serai/ca.pem" in finding["Command"]
    shown = eventually(lambda: advice.follow(cluster, agent, finding, token=reader, variables=mistake))
    assert shown.startswith("All is well")


def test_two_agents_with_one_name(cluster, reader):
    # The second one can't leave, because the catalog does not have it.
    cluster.expect("is reserved by node", "could not leave the cluster")
    asked, first, second = cluster.servers[0], cluster.agent(), advice.install(cluster.add("agent"))
    name, second.config["node_name"] = second.name, first.name
    second.start()
    finding = doctor.finds(asked, "agent-out-of-sync", first, token=reader, only=True, Summary="A second agent")
    assert f'"node_name": "{first}"' in advice.follow(cluster, asked, finding)
    second.stop()
    second.config["node_name"] = name
    second.start()
    eventually(lambda: asked.get(f"/v1/catalog/node/{name}"))
    doctor.is_well(asked, reader)


def test_a_lost_server_that_runs_again(cluster, reader):
    """One server stays lost, so this test comes last."""
    cluster.expect("from before the recovery", "refus")
    returned, gone, survivor = cluster.servers
    for server in (returned, gone):
        server.kill()
    eventually(lambda: not survivor.known_leader())
    run(SERAI, "operator", "raft", "recover", "-data-dir", survivor.data, "-allow-data-loss")
    returned.start(wait=False)
    advice.follow(cluster, cluster.agent(), doctor.finds(cluster.agent(), "server-outdated", returned, token=reader))
    eventually(survivor.voters, lambda names: len(names) == 2)
    eventually(
        lambda: [one["Code"] for one in doctor.ask(cluster.agent(), reader)["Findings"]],
        lambda codes: codes == ["few-voters"],
    )
