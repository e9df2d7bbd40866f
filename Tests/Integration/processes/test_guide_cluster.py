# takes: 15 s
# needs: consul, jq
"""The commands of the guides that need only a running cluster do what the pages say. They come from their text."""

import json
import re
import time
import urllib.parse

import pages
import pytest
from harness import SERAI, Cluster, Token, Workload, eventually, request
from identity_provider import IdentityProvider
from terminal import Terminal, lines

AUDIT = pages.read("docs/guides/audit.md")
CERTIFICATES = pages.read("docs/guides/mesh/certificates.md")
JOURNAL = pages.read("docs/guides/journal.md")
PROVIDERS = pages.read("docs/guides/identity-providers.md")
WATCHING = pages.read("docs/guides/watching.md")
#: The agent of the pages. That of the tests has TLS, and another address.
LOCAL = "http://127.0.0.1:8500"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The first client agent has the configuration of audit.md."""
    made = Cluster(tmp_path_factory.mktemp("cluster"))
    file = made.folder / "audit.hcl"
    file.write_text(AUDIT.block("audit {").replacing({"/var/log/serai": made.agent().folder}).code)
    made.agent().program = ["sh", "-c", 'exec "$@" -config-file "$0"', file, SERAI]
    with made:
        yield made


@pytest.fixture
def agent(cluster):
    return cluster.agent()


@pytest.fixture
def terminal(agent, folder):
    """The operator's. Its curl trusts the cluster, but sends no token."""
    with Terminal.at(agent, folder) as made:
        made.run(f"export CURL_CA_BUNDLE={agent.ca_file} CURL_HOME=$HOME")
        yield made


def fits(shown, found):
    """Whether these lines are the same but for their numbers. `…` stands for any text."""
    shown, found = (re.sub(r"\d+(-[0-9a-f]+\b)?", "0", "\n".join(part)) for part in (shown, found))
    return re.fullmatch(".*".join(map(re.escape, shown.split("…"))), found)


# MARK: journal.md, watching.md and audit.md


def test_the_journal_says_who_changed_what(cluster, agent, terminal):
    deploys = cluster.token('key_prefix "config/" { policy = "write" }', services=["payments"], Description="deploys")
    anna = cluster.token('service "payments" { policy = "read", intentions = "write" }', Description="anna")
    (example,) = JOURNAL.block("$ serai journal").replacing({"eu-1": agent}).steps
    followed, status = terminal.start(JOURNAL.span("serai journal -follow")), 200

    def shows(line):
        """The page has other times."""
        what = line.partition("  ")[2]
        eventually(lambda: terminal.run(example.command), re.compile(rf"(?m)^[\d-]+ [\d:]+  {re.escape(what)}").search)

    registered, written, failed, denied = lines(example.output)
    check = {"CheckID": "http", "Name": "http", "HTTP": "http://127.0.0.1:8080/", "Interval": "1s"}
    with Workload(8080, lambda _: (status, "down")):
        for version in ("4.1", "4.2"):
            service = {"Name": "payments", "Meta": {"version": version}, "Check": check}
            agent.put("/v1/agent/service/register", service, token=deploys)
            eventually(
                lambda: [row["Service"]["Meta"] for row in agent.get("/v1/health/service/payments?passing")],
                lambda found, wanted=service["Meta"]: found == [wanted],
            )
        shows(registered)
        for colour in ("blue", "green"):
            agent.put("/v1/kv/config/colour", colour, token=deploys)
        shows(written)
        status = 503
        shows(failed)
    for action in ("allow", "deny"):
        agent.put("/v1/connect/intentions/exact?source=web&destination=payments", {"Action": action}, token=anna)
    shows(denied)

    assert "blue" in terminal.run(JOURNAL.span("serai journal -key"))
    assert "4.2" in terminal.run(JOURNAL.span("serai journal -service"))
    by_deploys = terminal.run(JOURNAL.span("serai journal -by"))
    assert "config/colour" in by_deploys and "anna" not in by_deploys
    eventually(lambda: agent.put("/v1/kv/followed", time.time()) and "followed" in followed.read_text(), pause=0.3)
    row = json.loads(JOURNAL.block('"Kind"').code)
    assert row.keys() == json.loads(terminal.run(JOURNAL.span("serai journal -format")))[0].keys()


def test_a_stream_has_the_list_and_then_its_changes(cluster, agent, terminal):
    def events():
        """Without the comments that keep the connection alive."""
        return [line for line in lines(stream.read_text()) if not line.startswith(":")]

    reader = cluster.token('service "web" { policy = "read" }\nnode_prefix "" { policy = "read" }')
    (terminal.folder / ".curlrc").write_text(f'silent\nshow-error\nheader = "X-Consul-Token: {reader.secret}"\n')
    service = {"ID": "web-1", "Service": "web"}
    agent.put("/v1/catalog/register", {"Node": "n1", "Address": "10.0.0.7", "Service": service})
    (example,) = WATCHING.block("$ curl -N").replacing({LOCAL: agent.url}).steps
    stream = terminal.start(example.command)
    eventually(events, lambda found: "event: ready" in found)
    agent.put("/v1/catalog/deregister", {"Node": "n1", "ServiceID": "web-1"})
    eventually(events, lambda found: fits(lines(example.output), found))


def test_the_audit_files_are_verified(agent, terminal):
    agent.put("/v1/kv/audited", 1)
    file = agent.folder / "audit.json"
    line = eventually(lambda: re.search(r"(?m)^.*audited.*\}$", file.read_text()))[0]
    verify = AUDIT.block("serai audit verify").replacing({"/var/log/serai": agent.folder})
    assert re.search(r"[0-9a-f]{64}", terminal.run(verify.code))
    expect = AUDIT.span("serai audit verify -expect").replace("FILE…", str(file))
    terminal.run(expect.replace("HASH", json.loads(line)["hash"]))


# MARK: identity-providers.md


def test_a_member_of_the_group_logs_in(agent, terminal, folder):
    """The test stands in for the browser. test_oidc.py has a real one."""
    agent.put("/v1/acl/role", {"Name": "operators"})
    with IdentityProvider(folder / "provider") as provider, Terminal.at(agent, folder / "ada", Token()) as ada:
        provider.groups = {"ada": ["ops"]}
        trusted = f'"{provider.url}", "OIDCDiscoveryCACert": {json.dumps(provider.authority)}'
        own = {'"https://id.example"': trusted, "…": provider.secret}
        terminal.follow(PROVIDERS.block("auth-method create").replacing(own))
        login, export = PROVIDERS.block("serai login").lines
        ada.run("unset DISPLAY WAYLAND_DISPLAY BROWSER")
        said = ada.start(login)
        query = eventually(lambda: re.search(r"/authorize\?(\S+)\n", said.read_text()))[1]
        assert request(provider.begin("ada", dict(urllib.parse.parse_qsl(query)))).ok
        assert "operators" in ada.run(f"wait $!\n{export}\nserai acl token read -self")


# MARK: mesh/certificates.md


def test_a_program_gets_certificates_while_their_lifetime_and_the_root_change(cluster, agent, terminal):
    def leaf():
        return json.loads(terminal.run(CERTIFICATES.block("ca/leaf/traefik").replacing({LOCAL: agent.url}).code))

    def roots():
        return [root["ID"] for root in agent.get("/v1/connect/ca/roots")["Roots"]]

    terminal.run("TOKEN=" + cluster.token('service "traefik" { policy = "write" }').secret)
    first = eventually(leaf)
    assert first["ServiceURI"].endswith("/svc/traefik") and first["PrivateKeyPEM"]

    read, write = CERTIFICATES.block("ca get-config").lines
    terminal.run(f"{read}\nsed -i s/72h/24h/ ca.json\n{write}")
    assert agent.get("/v1/connect/ca/configuration")["Config"]["LeafCertTTL"].startswith("24h")

    (old,) = roots()
    terminal.follow(CERTIFICATES.block("openssl ecparam"))
    for root in eventually(roots, lambda found: len(found) == 2 and old in found):
        eventually(lambda: terminal.run(CERTIFICATES.block("openssl ecparam").lines[-1]), re.compile(root).search)
