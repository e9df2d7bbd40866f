# takes: 45 s
# needs: consul, envoy
"""The examples of docs/reference/http-api-examples.md, from the page's text. `differences` compares the responses."""

import base64
import contextlib
import dataclasses
import fnmatch
import json
import pathlib
import re
import urllib.parse

import backups
import pages
import pytest
from conftest import new_folder
from datacenters import DNS_SECRET, LINK_WARNINGS
from harness import PRODUCTION, Cluster, Token, eventually
from harness.consuls import ConsulCluster
from identity_provider import IdentityProvider
from terminal import Terminal

PAGE = pages.read("docs/reference/http-api-examples.md")
COMPATIBILITY = pages.ROOT / "docs/reference/compatibility.tsv"
SMALL = PRODUCTION.sized(1, 1)
#: A busy machine changes the doctor's verdict.
VARYING = {"response.Status"}
#: By route. http-api.md links to these headings.
SECTIONS = {
    route: pages.Text(text) for route, text in re.findall(r"(?ms)^### `([^`]+)`\n(.*?)(?=^##|\Z)", PAGE.text)
}


def examples(route):
    """Each command, with the block below it. That is None if the response has no body."""
    found = []
    for block in SECTIONS[route].blocks:
        if block.language == "sh":
            found.append((block, None))
        else:
            found[-1] = (found[-1][0], block)
    return found


def differences(shown, real, place="response"):
    """Both need the same fields and types. Booleans and single words, such as states, must be equal.

    Each row that the page shows must fit a row of the real list.
    """
    if isinstance(shown, dict) and isinstance(real, dict):
        odd = [f"{place}.{name} is only on one side" for name in sorted(shown.keys() ^ real.keys())]
        common = sorted(shown.keys() & real.keys())
        return odd + [line for name in common for line in differences(shown[name], real[name], f"{place}.{name}")]
    if isinstance(shown, list) and isinstance(real, list) and (real or not shown):
        closest = [min((differences(row, other, f"{place}[]") for other in real), key=len) for row in shown]
        return [line for lines in closest for line in lines]
    is_number = {type(shown), type(real)} <= {int, float}
    is_text = type(shown) is type(real) is str and (place in VARYING or not re.fullmatch("[a-z]+", shown))
    is_equal = type(shown) is type(real) and shown == real
    return [] if is_number or is_text or is_equal else [f"{place} is {real!r}, not like {shown!r}"]


class Reader(Terminal):
    """Has followed the head of the page."""

    def __enter__(self):
        self.run(PAGE.block("API=$CONSUL_HTTP_ADDR").code)
        return self

    def example(self, route, values=None, number=0):
        """Returns the response. A GET is repeated until it fits, because a test is faster than a reader."""
        block, response = examples(route)[number]
        read = json.loads if response and response.language == "json" else str.strip
        shown = read(response.code if response else "")

        def ask():
            real = read(self.run(block.replacing(values or {}).code))
            assert response or not real, f"the page shows no response of {route}: {real}"
            return real, differences(shown, real)

        if route.startswith("GET "):
            return eventually(ask, lambda found: not found[1], what=f"{route} responds as shown", pause=0.3)[0]
        real, odd = ask()
        assert not odd, f"{route} responds with {real}"
        return real


@pytest.fixture(scope="module")
def cluster():
    made = Cluster(new_folder())
    for server in made.servers:
        server.config |= backups.into(made.folder / "backups", interval="3s")
    with made:
        yield made


@pytest.fixture
def reader(cluster, folder):
    with Reader.at(cluster.agent(), folder) as terminal:
        yield terminal


# MARK: the page


def test_each_public_route_that_only_serai_has_has_an_example():
    added = set()
    for kind, name, state, _ in (line.split("\t") for line in COMPATIBILITY.read_text().splitlines()):
        *methods, path = name.split()
        if (kind, state) == ("route", "added") and not path.startswith("/v1/internal/"):
            added |= {f"{method} {path}" for method in methods}
    assert set(SECTIONS) == added


def test_each_example_asks_its_route_and_has_a_test():
    source = pathlib.Path(__file__).read_text()
    calls = re.findall(r'\.example\("([^"]+)"(?:.*number=(\d))?', source)
    for route in SECTIONS:
        taken = {int(number or 0) for name, number in calls if name == route}
        assert taken and taken == set(range(len(examples(route)))), f"run each example of {route} in this file"
        for block, _ in examples(route):
            method, path = re.match(r'curl -K serai\.curl (?:-X (\w+) )?"?\$API([^\s"?]+)', block.code).groups("GET")
            assert fnmatch.fnmatchcase(f"{method} {path}", route)


@pytest.mark.parametrize(
    "real",
    [
        {"State": "active", "Rows": [{"Port": 1}], "More": 1},
        {"State": "failing", "Rows": [{"Port": 1}]},
        {"State": "active", "Rows": [{"Port": "1"}]},
        {"State": "active", "Rows": [{"Port": True}]},
        {"State": "active", "Rows": []},
        {"State": "active"},
        None,
    ],
)
def test_another_shape_is_noticed(real):
    shown = {"State": "active", "Rows": [{"Port": 80}]}
    assert not differences(shown, {"State": "active", "Rows": [{}, {"Port": 1}]})
    assert differences(shown, real)


# MARK: one cluster


def test_agent_and_catalog(cluster, reader):
    agent = cluster.agent()
    agent.put("/v1/agent/service/register", {"Name": "shop", "ID": "shop-1", "Check": {"TTL": "10m"}})
    agent.put("/v1/agent/check/fail/service:shop-1?note=no+database")
    reader.example("GET /v1/agent/ready")
    reader.example("GET /v1/health/overview")
    reader.example("GET /v1/health/nodes")
    reader.example("GET /v1/agent/top")
    reader.example("PUT /v1/catalog/remove")
    assert agent.get("/v1/agent/services") == {}


def test_mesh(cluster, mesh, reader):
    mesh.service("api", cluster.agent())
    mesh.allow("web", "api")
    mesh.healthy("api")
    reader.example("GET /v1/agent/connect/xds")
    reader.example("GET /v1/agent/connect/proxies")
    reader.example("GET /v1/agent/connect/rules/*")
    reader.example("GET /v1/connect/outdated-proxies")
    reader.example("GET /v1/connect/ca/status")
    reader.example("PUT /v1/connect/ca/rotate")
    active = reader.example("GET /v1/connect/ca/old-roots")["ActiveRoot"]
    reader.example("DELETE /v1/connect/ca/old-roots")
    assert [root["ID"] for root in cluster.agent().get("/v1/connect/ca/roots")["Roots"]] == [active]


def test_calls(cluster, mesh, reader):
    mesh.allow("web", "api")
    mesh.service("api", cluster.agent())
    mesh.healthy("api")
    mesh.service("web", cluster.agent(), upstreams=["api"]).reaches("api")
    reader.example("GET /v1/connect/calls")
    reader.example("POST /v1/connect/calls/plan")
    reader.example("POST /v1/agent/connect/calls/*")


def test_login(cluster, reader, folder):
    agent = cluster.agent()
    with IdentityProvider(folder / "provider") as provider:
        config = {
            "OIDCDiscoveryURL": provider.url,
            "OIDCDiscoveryCACert": provider.authority,
            "OIDCClientID": provider.client,
            "OIDCClientSecret": provider.secret,
            "AllowedRedirectURIs": ["http://localhost:8550/oidc/callback"],
        }
        agent.put("/v1/acl/auth-method", {"Name": "people", "Type": "oidc", "MaxTokenTTL": "8h", "Config": config})
        agent.put("/v1/acl/role", {"Name": "operators"})
        agent.put("/v1/acl/binding-rule", {"AuthMethod": "people", "BindType": "role", "BindName": "operators"})
        back = parameters(provider.begin("ada", parameters(reader.example("POST /v1/acl/oidc/auth-url")["AuthURL"])))
        token = reader.example("POST /v1/acl/oidc/callback", {"STATE": back["state"], "CODE": back["code"]})
    agent.get("/v1/acl/token/self", token=Token(token["SecretID"]))


def parameters(url):
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(url).query))


def apply(node, plan):
    for write in plan["Writes"]:
        answer = node.ask(write["Path"], write["Method"], base64.b64decode(write["Body"]))
        assert answer.ok, answer


def test_journal_and_backups(cluster, reader, folder):
    agent, key = cluster.agent(), "/v1/kv/shop/db/host"
    deploys = cluster.token('key_prefix "shop/" { policy = "write" }', Description="deploys")
    for value in (b"db-1.internal", b"localhost"):
        agent.put(key, value, token=deploys)
    reader.example("GET /v1/operator/journal")
    index = reader.example("GET /v1/operator/journal/history")["Changes"][0]["Index"]
    apply(agent, reader.example("GET /v1/operator/journal/undo", {"40211": index}))
    assert agent.ask(f"{key}?raw").text == "db-1.internal"
    reader.example("DELETE /v1/operator/journal/history")

    agent.serai("snapshot", "save", folder / "backup.snap")
    agent.delete(key)
    reader.example("POST /v1/snapshot/preview")
    apply(agent, reader.example("POST /v1/snapshot/plan"))
    assert agent.ask(f"{key}?raw").text == "db-1.internal"
    reader.example("GET /v1/operator/backups")
    reader.example("PUT /v1/operator/accept-empty")


def test_cluster(cluster, reader):
    reader.example("GET /v1/operator/doctor")
    reader.example("GET /v1/operator/servers")
    before = cluster.leader()
    reader.example("PUT /v1/operator/raft/transfer-leader")
    eventually(lambda: cluster.leader() is not before, what="another server leads")
    reader.example("PUT /v1/operator/autopilot/voters")
    reader.example("GET /v1/operator/cluster-key")
    reader.example("PUT /v1/operator/cluster-key")


def test_join_tokens_and_shut_outs(cluster, reader):
    cluster.expect("shut out")
    made = reader.example("PUT /v1/operator/join-token")
    reader.example("GET /v1/operator/join-tokens")
    reader.example("DELETE /v1/operator/join-token/*", {"TOKEN_ID": made["ID"]})
    reader.example("PUT /v1/operator/shut-out/*")
    reader.example("GET /v1/operator/shut-out")
    reader.example("DELETE /v1/operator/shut-out/*")
    assert cluster.agent().get("/v1/operator/shut-out") == []
    eventually(lambda: cluster.agent(2).get("/v1/catalog/nodes"), what="the node is back")


# MARK: clusters of their own


def datacenter(folder, number):
    setting = dataclasses.replace(SMALL, subnet=f"127.0.{number}")
    config = {"datacenter": f"dc{number}", "acl": {"tokens": {"dns": DNS_SECRET}}}
    made = Cluster(folder / f"dc{number}", setting, config)
    made.dns_secret = DNS_SECRET
    made.expect(LINK_WARNINGS)
    return made


def shows(cluster, state, copy):
    """Waits for this state of the link, and of the copy. A primary has no copy."""
    eventually(
        lambda: cluster.agent().get("/v1/operator/datacenters"),
        lambda rows: (rows[-1]["State"], rows[0].get("Copy", {}).get("State")) == (state, copy),
        what=f"the link is {state}, and the copy {copy}",
    )


def test_datacenters(folder):
    with datacenter(folder, 1) as first, datacenter(folder, 2) as second, contextlib.ExitStack() as stack:
        dc1 = stack.enter_context(Reader.at(first.agent(), first.folder))
        token = dc1.example("PUT /v1/operator/datacenter/token")["Token"]
        with Reader.at(second.agent(), new_folder()) as alone:
            alone.example("PUT /v1/operator/datacenter/join", {"LINK_TOKEN": token})
        second.operate_with(first.operator)
        shows(second, "active", "current")
        dc2 = stack.enter_context(Reader.at(second.agent(), second.folder))
        dc2.example("GET /v1/operator/datacenters")

        # Only the backup will have the link.
        first.agent().serai("snapshot", "save", folder / "backup.snap")
        dc1.example("DELETE /v1/operator/datacenter/link/*")
        first.agent().serai("snapshot", "restore", folder / "backup.snap")
        shows(first, "suspended", None)
        dc1.example("PUT /v1/operator/datacenter/link/*")
        shows(first, "active", None)
        shows(second, "active", "current")

        # It gets 409 for a moment after the link has come back.
        eventually(lambda: dc2.example("PUT /v1/operator/datacenter/promote"), pause=0.3)
        second.agent().put("/v1/acl/policy", {"Name": "deploys"})
        shows(first, "active", "held")
        point = dc1.example("PUT /v1/operator/datacenter/accept")["Point"]
        dc1.example("PUT /v1/operator/datacenter/accept", {"POINT": point}, number=1)
        eventually(lambda: first.agent().get("/v1/acl/policy/name/deploys"))
        dc1.example("PUT /v1/operator/datacenter/leave")


def test_peering(folder):
    with datacenter(folder, 1) as west, datacenter(folder, 2) as east, Reader.at(west.agent(), folder) as reader:
        west.expect(r"\[WARN\].*\b[Pp]eer(ing)?\b")
        east.expect(r"\[WARN\].*\b[Pp]eer(ing)?\b")
        agent = west.agent()

        def becomes(state):
            eventually(lambda: agent.get("/v1/peering/east")["State"], state.__eq__, what=f"east is {state}")

        # A new cluster needs a moment for its feature level.
        token = eventually(lambda: east.agent().post("/v1/peering/token", {"PeerName": "west"}))["PeeringToken"]
        agent.post("/v1/peering/establish", {"PeerName": "east", "PeeringToken": token})
        becomes("ACTIVE")
        agent.serai("snapshot", "save", folder / "backup.snap")
        server = west.any_server()
        west.expect("ACL not found")
        server.wipe()
        server.start()
        eventually(lambda: server.serai("snapshot", "restore", folder / "backup.snap"))
        becomes("TERMINATED")
        reader.example("POST /v1/peering/resume")
        becomes("ACTIVE")


def test_migration(folder):
    with (
        Cluster(folder / "serai", dataclasses.replace(SMALL, subnet="127.0.4")) as cluster,
        ConsulCluster(folder / "consul", cluster, agents=0) as consul,
        Reader.at(cluster.agent(), folder) as reader,
    ):
        cluster.expect("the migration can't")
        old = consul.servers[0]
        old.put("/v1/kv/shop/db/host", b"db-1.internal")
        first, second = (consul.token(Policies=[{"Name": "global-management"}]) for _ in range(2))
        reader.example("PUT /v1/operator/migration", {"http://10.0.3.1:8500": old.url, "CONSUL_TOKEN": first.secret})
        reader.example("GET /v1/operator/migration")
        old.delete(f"/v1/acl/token/{first.accessor}")
        reader.example("PUT /v1/operator/migration/token", {"CONSUL_TOKEN": second.secret})
        # A short watch, and a pause that suffices on a busy machine.
        times = {"15000": 500, "2000": 20000}
        # It gets 409 if the leader changes the migration's record at the same moment.
        eventually(lambda: reader.example("PUT /v1/operator/migration/finish", times), pause=0.3)
        outcome = eventually(lambda: cluster.agent().get("/v1/operator/migration").get("Outcome"))
        assert (outcome["ID"], outcome["Obstacles"]) == (1, [])
