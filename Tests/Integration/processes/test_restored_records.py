# takes: 35 s
"""What a backup brings into new servers works there: logins, fencing tokens and the management token."""

import pytest
from harness import PRODUCTION, Cluster, Token, eventually, stays
from logins import add_method, login, services
from workloads import Signer


@pytest.fixture
def cluster(folder):
    with Cluster(folder, PRODUCTION.sized(1)) as running:
        running.expect("ACL not found")
        # The log of a cluster in use is longer than that of a new one.
        for number in range(100):
            running.servers[0].put("/v1/kv/filler", str(number))
        yield running


def rebuild(server, backup):
    server.wipe()
    server.start()
    eventually(lambda: server.get("/v1/acl/token/self"))
    server.serai("snapshot", "restore", backup)


def test_binding_rules_and_login_tokens_work_and_end_with_their_method(cluster, folder):
    server, signer = cluster.servers[0], Signer(folder)
    config = {"JWTValidationPubKeys": [signer.pem], "BoundAudiences": ["consul.io"]}
    for name in ("web", "db"):
        add_method(server, name, "jwt", config, name)
    token = Token(login(server, "web", signer.workload()).json()["SecretID"])
    server.serai("snapshot", "save", folder / "backup")
    rebuild(server, folder / "backup")
    assert {one["Name"]: one["TokenCount"] for one in server.get("/v1/acl/auth-methods")}["web"] == 1
    assert server.ask("/v1/acl/token/self", token=token).ok
    for name in ("web", "db"):
        assert services(login(server, name, signer.workload())) == [name]
    server.delete("/v1/acl/auth-method/web")
    assert server.ask("/v1/acl/token/self", token=token).status == 403


def test_fences_rise_with_the_same_a_newer_and_an_older_backup(cluster, folder):
    def fence():
        return int(eventually(lambda: server.serai("lock", "job", "echo $SERAI_LOCK_FENCE")).stdout)

    server = cluster.servers[0]
    server.serai("snapshot", "save", folder / "first")
    for name in ("first", "first", "last", "first"):
        server.serai("snapshot", "save", folder / "last")
        for number in range(100):
            server.put("/v1/kv/lost", str(number))
        before = fence()
        rebuild(server, folder / name)
        assert before < fence() < 2**53


def test_the_initial_token_works_at_once_after_a_backup_with_another_key(cluster, folder):
    cluster.servers[0].serai("snapshot", "save", folder / "backup")
    apart = {"bind_addr": "127.0.0.21", "client_addr": "127.0.0.21", "retry_join": []}
    with Cluster(folder / "staging", PRODUCTION.sized(1), apart) as staging:
        staging.expect("ACL not found", "bootstrap")
        server = staging.servers[0]
        for _ in range(2):
            server.serai("snapshot", "restore", folder / "backup")
            assert server.get("/v1/kv/filler?raw") == 99
        assert server.ask("/v1/acl/bootstrap", "PUT", token=Token()).status == 403
        assert server.get("/v1/acl/tokens")


def test_a_deleted_initial_token_stays_deleted(cluster, folder):
    server = cluster.servers[0]
    made = server.put("/v1/acl/token", {"Policies": [{"Name": "global-management"}]})
    successor = cluster.keep(made["SecretID"], made["AccessorID"])
    server.delete(f"/v1/acl/token/{server.get('/v1/acl/token/self')['AccessorID']}", token=successor)
    server.serai("snapshot", "save", folder / "backup", token=successor)
    rebuild(server, folder / "backup")
    stays(lambda: server.ask("/v1/acl/token/self").status == 403, seconds=2)
    cluster.operate_with(successor)
    assert server.get("/v1/kv/filler?raw") == 99
