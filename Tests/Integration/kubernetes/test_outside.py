"""The chart with only agents, as in the guide. The server runs on the machine beside the cluster."""

import json

import kube
import pages
import pytest
import releases
from apps import App
from beside import UPSTREAM, Machine

PAGE = pages.read("docs/guides/kubernetes.md")
ISSUER = {"kubernetes.example": kube.BESIDE}


@pytest.fixture
def server():
    releases.wipe()
    joining = PAGE.block("auto_config").replacing({**ISSUER, '"KUBERNETES_CA_IN_PEM"': json.dumps(kube.CA)})
    releases.write("joining.hcl", joining.code)
    machine = Machine("vm").serve("-config-file", releases.DESK / "joining.hcl")
    yield machine
    machine.stop()


def install(server, changes):
    releases.write_values(**releases.USUAL)
    releases.write("ca.pem", server.ca_file.read_text())
    releases.write("admin.token", server.token + "\n")
    releases.write("agent.token", (server.folder / "agent.token").read_text())
    block = PAGE.block("externalServers.addresses")
    releases.shell(block.replacing({"10.0.0.1": kube.BESIDE, **ISSUER, **changes}).code)
    releases.forward_dns()
    assert not kube.pods("serai", releases.COMPONENT + "server")
    return {member["Name"] for member in server.call("/v1/agent/members")}


def test_agents_join_with_a_token_and_pods_call_the_machine(server):
    assert install(server, {}) == {"vm", "node-1-kubernetes", "node-2-kubernetes"}
    web = App("web").start()
    server.allow(web.name, "db")
    server.allow("db", web.name)
    with server.meshed("db", upstream=web.name) as db:
        web.pod().reaches("http://db.virtual.consul", "machine")
        db.reaches(UPSTREAM, "web")


def test_agents_join_with_their_service_account(server):
    assert install(server, {"--set externalServers.joinTokenSecret=join": ""}) == {"vm", "node-1", "node-2"}
