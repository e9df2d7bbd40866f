# takes: 70 s
# needs: envoy, consul
"""The cluster's key and its CA are replaced under load, with the commands of docs/guides/cluster-key.md."""

import json

import pages
from harness import ROOT, Load, Node, eventually, request, run, tls_context
from keys import has_only_the_newest_key, key_status, new_join_token, steady_load, web_and_api
from terminal import Terminal

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

PAGE = pages.read("docs/guides/cluster-key.md")
UPGRADING = pages.read("docs/guides/upgrading.md")


def test_only_the_highest_right_replaces_the_key(cluster):
    operator = cluster.token('operator = "write"')
    refused = cluster.agent().serai("cluster", "rotate-key", token=operator, check=False)
    cluster.expect("acl:write")
    assert refused.returncode == 1 and "acl:write" in refused.stderr
    assert "uses key 1" in cluster.agent().serai("cluster", "key-status", token=operator).stdout
    for body, status in [({}, 400), ({"Number": 2, "Force": True}, 400), ({"Number": 7}, 409)]:
        assert cluster.agent().ask("/v1/operator/cluster-key", "PUT", body).status == status
    assert key_status(cluster.agent())["Step"] == "none"
    assert (cluster.servers[0].data / "cluster.key").read_text() == (cluster.folder / "keys/cluster.key").read_text()


def test_no_request_fails_and_the_old_key_ends(cluster, mesh, folder):
    web, server = web_and_api(cluster, mesh), cluster.servers[0]
    roots, old_ca, node_key = mesh.roots(), server.ca_file.read_text(), (server.data / "node-key.pem").read_text()
    # An agent never repeats this write, so a cut connection would show.
    policy = {"Description": "written again and again"}
    tokens = Load(lambda: cluster.agent(2).ask("/v1/acl/token", "PUT", policy), "new tokens", pause=0.2)
    with steady_load(cluster, web) as loads, tokens, Terminal.at(cluster.agent(), folder) as terminal:
        assert "Prepared" in terminal.run(UPGRADING.block("rotate-key -prepare").code)
        eventually(lambda: all(node.ca_file.read_text().count("BEGIN") == 2 for node in cluster.nodes))
        assert key_status(server)["Step"] == "prepared"
        eventually(
            lambda: [finding["Code"] for finding in server.get("/v1/operator/doctor")["Findings"]],
            lambda codes: "key-replacement-unfinished" in codes,
        )
        both = server.ca_file.read_text()

        said = terminal.run(PAGE.block("serai cluster key-status").code)
        assert all(f"Step {step} of 4" in said for step in "1234"), said
        assert "Save DATA/cluster.key" in said and "No replacement is under way" in said
        assert "run the command once more" in said
        eventually(lambda: has_only_the_newest_key(cluster, 2))
    assert min(load.count for load in loads) > 0
    assert mesh.roots() == roots
    assert (server.data / "node-key.pem").read_text() != node_key
    for node in cluster.nodes:
        for trusted in (old_ca, both, server.ca_file.read_text()):
            assert request(f"{node.url}/v1/status/leader", tls=tls_context(trusted)).ok
    # Go checks a chain more strictly than OpenSSL.
    (folder / "old.pem").write_text(old_ca)
    consul = run(ROOT / "scripts/fetch-debian", "consul").stdout.strip()
    variables = cluster.agent().environment() | {"CONSUL_CACERT": str(folder / "old.pem")}
    assert "api" in run(consul, "catalog", "services", env=variables).stdout

    # This Envoy knows only the old CA, and must connect again.
    web.node.kill()
    web.node.start()
    web.envoy.wait()
    mesh.service("db", cluster.agent(2))
    mesh.healthy("db")

    cluster.expect("could not join yet")
    late = cluster.add("agent")
    late.start(wait=False)
    eventually(lambda: late.logged("the join token was made with a key that was replaced"))
    assert not (late.data / "node.pem").exists()
    late.kill()
    new_join_token(server, "agent", late)
    late.start()


def test_json_has_only_the_result(cluster):
    for agent in cluster.agents:
        agent.stop()
    number = key_status(cluster.servers[1])["Number"] + 1
    status = json.loads(cluster.servers[1].serai("cluster", "rotate-key", "-format=json").stdout)
    assert (status["Number"], status["Step"], status["Waiting"]) == (number, "none", [])
