# takes: 10 s
"""The warnings of SECURITY.md are true. The tests of each feature hold what the page says that nobody can do."""

import pytest
from harness import PRODUCTION, eventually, run
from newcomers import REFUSALS, enter, newcomer

SETTING = PRODUCTION.sized(servers=1, agents=1)


@pytest.fixture(scope="module")
def node_config():
    return {"enable_script_checks": True}


def test_the_right_to_write_a_service_runs_programs(cluster, folder):
    service = {"Name": "job", "Check": {"Args": ["touch", str(folder / "ran")], "Interval": "1s"}}
    cluster.agent().put("/v1/agent/service/register", service, token=cluster.service_token("job"))
    eventually((folder / "ran").exists)


def test_a_mesh_certificate_outlives_its_token(cluster, folder):
    agent, token = cluster.agent(), cluster.token(services=["web"])
    (folder / "leaf").write_text(agent.get("/v1/agent/connect/ca/leaf/web", token=token)["CertPEM"])
    agent.delete(f"/v1/acl/token/{token.accessor}")
    (folder / "root").write_text(agent.get("/v1/connect/ca/roots")["Roots"][0]["RootCert"])
    run("openssl", "verify", "-CAfile", folder / "root", "-untrusted", folder / "leaf", folder / "leaf")


def test_a_backup_has_the_passwords_in_the_urls_of_auth_methods(cluster, folder):
    config = {"JWKSURL": "https://reader:open-sesame@127.0.0.1:1/keys", "BoundAudiences": ["a"]}
    cluster.agent().put("/v1/acl/auth-method", {"Name": "programs", "Type": "jwt", "Config": config})
    cluster.agent().serai("snapshot", "save", folder / "backup")
    assert b"open-sesame" in (folder / "backup").read_bytes()


def test_a_new_key_gives_new_certificates_only_to_nodes_that_are_not_shut_out(cluster):
    cluster.expect(*REFUSALS, "refus", "could not leave")
    stolen = newcomer(cluster, cluster.folder / "keys/agent.token")
    enter(cluster, stolen)
    before = {node: (node.data / "node.pem").read_text() for node in cluster.agents}
    cluster.any_server().serai("cluster", "shut-out", stolen.name)
    eventually(lambda: stolen.logged("was shut out"))
    cluster.any_server().serai("cluster", "rotate-key")
    assert [(node.data / "node.pem").read_text() != text for node, text in before.items()] == [True, False]
    stolen.kill()
