# takes: 15 s
"""The commands of docs/guides/access.md do what the page says. They come from its text.

test_access_turned_on.py and test_access_closed.py take the steps for a running cluster while clients use it.
"""

import re

import pages
import pytest
from harness import OPEN, SERAI, Cluster, Token, eventually
from identity_provider import IdentityProvider
from terminal import Terminal

PAGE = pages.read("docs/guides/access.md")
NEW, PERMISSIONS = PAGE["Turn it on in a new cluster"], PAGE["Grant permissions"]


def field(name, output):
    return re.search(rf"(?m)^{name}: +(\S+)$", output)[1]


class Bare(Cluster):
    def start(self):
        """Nobody has a token yet, so nobody can see the catalog."""
        for node in self.nodes:
            node.start()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """One server with the page's configuration."""
    made = Bare(tmp_path_factory.mktemp("cluster"), OPEN)
    file = made.folder / "acl.hcl"
    file.write_text(NEW.block("acl {").code + PAGE.block("https = 8501").code)
    made.servers[0].program = ["sh", "-c", 'exec "$@" -config-file "$0"', file, SERAI]
    with made:
        yield made


@pytest.fixture(scope="module")
def terminal(cluster):
    """It has the management token, and has made the tokens of "Grant permissions": web.token and deploys.token."""
    with Terminal(cluster.folder / "home") as made:
        secret = field("SecretID", made.run(PAGE.block("acl bootstrap").code))
        (made.folder / "management.token").write_text(secret)
        made.follow(PAGE.block("export CONSUL_HTTP_TOKEN_FILE"))
        cluster.operate_with(Token(secret))
        for name, block in {"web": PAGE.block("-service-identity"), "deploys": PAGE.block("acl policy create")}.items():
            (made.folder / f"{name}.token").write_text(field("SecretID", made.run(block.code)))
        yield made


@pytest.fixture
def server(cluster):
    return cluster.servers[0]


def token(terminal, name):
    return Token((terminal.folder / f"{name}.token").read_text().strip())


def test_tokens_have_the_rights_that_they_were_given(terminal, server):
    assert server.ask("/v1/kv/web/colour", "PUT", "blue", token=token(terminal, "deploys")).ok
    assert server.ask("/v1/kv/other", "PUT", "blue", token=token(terminal, "deploys")).status == 403
    assert server.ask("/v1/kv/web/colour", token=Token()).status == 403
    terminal.follow(PAGE.block("$ serai acl explain"))


def test_a_service_and_dns_get_their_tokens(terminal, server):
    (terminal.folder / "web.hcl").write_text('service { name = "web" }')
    terminal.run(PAGE.span("serai services register -token-file"))
    assert server.dig("web.service.consul") == []
    made = terminal.run(f"serai acl token create {PERMISSIONS.span('-templated-policy')}")
    (terminal.folder / "dns.token").write_text(field("SecretID", made))
    terminal.follow(PAGE.block("set-agent-token"))
    eventually(lambda: server.dig("web.service.consul") == [server.host])


def test_a_leaked_token_is_deleted(terminal, server):
    (terminal.folder / "leaked.token").write_text(server.put("/v1/acl/token", {})["SecretID"])
    show, delete = PAGE.block("leaked.token").code.splitlines()
    terminal.run(delete.replace("ACCESSOR", field("AccessorID", terminal.run(show))))
    assert "ACL not found" in server.ask("/v1/acl/token/self", token=token(terminal, "leaked")).text


def test_commands_use_https_with_the_ca_of_the_cluster(terminal, server):
    """../packages tests that the package needs no variable for the CA."""
    block = PAGE.block("export CONSUL_HTTP_ADDR").replacing({"10.0.0.1": server.host})
    assert " alive " in terminal.run(f"(export CONSUL_CACERT={server.ca_file}\n{block.code})")


def test_a_job_logs_in(terminal, server, folder):
    with IdentityProvider(folder) as gitlab:
        own = f'"{gitlab.url}", "OIDCDiscoveryCACert": "{gitlab.authority}"'.replace("\n", "\\n")
        terminal.follow(PAGE.block("auth-method create").replacing({'"https://gitlab.example"': own}))
        terminal.follow(PAGE.block("binding-rule create"))
        (terminal.folder / "job.jwt").write_text(gitlab.token("serai", project_path="shop/web", ref_protected="true"))
        terminal.follow(PAGE.block("serai login"))
    assert server.get("/v1/kv/web/version?raw") == 42
    assert server.ask("/v1/acl/token/self", token=token(terminal, "serai")).status == 403


def test_a_lost_management_token_is_replaced(terminal, server):
    section = PAGE["If the management token is lost"]
    bootstrap = section.span("serai acl bootstrap")
    number = re.search(r"reset index: (\d+)", terminal.run(f"{bootstrap} 2>&1 || true"))[1]
    terminal.run(section.span("echo ").replace("NUMBER", number).replace("/var/lib/serai", str(server.data)))
    for management in (Token(field("SecretID", terminal.run(bootstrap))), token(terminal, "management")):
        assert server.ask("/v1/acl/tokens", token=management).ok
