# takes: 100 s
# needs: vault
"""Two real Vaults with the policies and the configuration of docs/guides/vault.md, each at a client agent."""

import pathlib
import signal

import pages
import pytest
from harness import Load, Token, eventually, find_program
from harness.vaults import Vault
from terminal import Terminal

PAGE = pages.read("docs/guides/vault.md")
CA_FILE = "/etc/vault.d/serai-ca.pem"


@pytest.fixture(scope="module")
def pair(cluster, tmp_path_factory):
    token = cluster.token(PAGE.block("session_prefix").code)

    def beside(node):
        own = {"https://127.0.0.1:8501": node.url, CA_FILE: node.ca_file, "VAULT-SECRET-ID": token.secret}
        config = PAGE.block("service_registration").replacing(own).code
        return Vault(cluster, tmp_path_factory.mktemp("vault"), config, name=f"vault-at-{node}", host=node.host)

    first = beside(cluster.agent(1)).open()
    first.ask("sys/mounts/secret", {"type": "kv"})
    return first, beside(cluster.agent(2)).join(first)


@pytest.fixture
def vaults(cluster, pair):
    """The active Vault, and the one that stands by."""
    cluster.start()
    for vault in pair:
        if not vault.process.is_running:
            vault.start()
        vault.unseal()
    active = eventually(lambda: [vault for vault in pair if vault.is_active], seconds=90)[0]
    (standby,) = (vault for vault in pair if vault is not active)
    has_names(cluster, active, standby)
    return active, standby


def has_names(cluster, active, *others):
    wanted = {"active.": [active.host], "standby.": [one.host for one in others]}
    wanted[""] = sorted(wanted["active."] + wanted["standby."])
    eventually(lambda: {tag: cluster.agent().dig(f"{tag}vault.service.consul") for tag in wanted}, wanted.__eq__)


def test_secrets_are_stored_encrypted_and_read_through_both_vaults(cluster, vaults):
    active, standby = vaults
    values = {"shop/database": "open-sesame", "shop/deep/er": "x" * 300_000, "shop/with space and ü": "odd"}
    paths = {name: "secret/" + name.replace(" ", "%20").replace("ü", "%C3%BC") for name in values}
    for name, value in values.items():
        active.ask(paths[name], {"value": value})
    for name, value in values.items():
        assert eventually(lambda name=name: standby.ask(paths[name]))["data"] == {"value": value}
    assert active.ask("secret/shop", method="LIST")["data"]["keys"] == ["database", "deep/", "with space and ü"]

    (key,) = (key for key in cluster.agent().get("/v1/kv/vault/?keys") if key.endswith("shop/database"))
    stored = cluster.agent().ask(f"/v1/kv/{key}?raw")
    assert stored.ok and b"open-sesame" not in stored.body
    active.ask("secret/shop/database", method="DELETE")
    assert cluster.agent().ask(f"/v1/kv/{key}").status == 404


def test_a_sealed_vault_has_no_name(cluster, vaults):
    active, standby = vaults
    assert f" {active.port} " in cluster.agent().dig("active.vault.service.consul", "SRV")[0]
    active.seal()
    has_names(cluster, standby)
    active.unseal()
    has_names(cluster, standby, active)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=lambda number: number.name)
def test_the_other_vault_takes_over_with_all_secrets(cluster, vaults, number):
    active, standby = vaults
    active.ask("secret/last", {"value": number.name})
    active.process.stop(number)
    eventually(lambda: standby.is_active, what="the other Vault takes over", seconds=120, pause=0.5)
    assert standby.ask("secret/last")["data"] == {"value": number.name}
    standby.ask("secret/next", {"value": "written"})
    has_names(cluster, standby)


def test_a_killed_leader_of_serai_fails_no_request_and_ends_no_lock(cluster, vaults):
    active, standby = vaults
    lock = cluster.agent().get("/v1/kv/vault/core/lock")[0]

    def write_and_read():
        active.ask("secret/counter", {"value": load.count})
        answer = active.answer("secret/counter")
        assert answer.json()["data"] == {"value": load.count}
        return answer

    load = Load(write_and_read)
    with load:
        eventually(lambda: load.count > 5)
        cluster.leader().kill()
        cluster.leader()
        count = load.count
        # A pause of 20 ms after each makes this longer than a session lasts without a renewal.
        eventually(lambda: load.count > count + 1000, seconds=300, pause=1)
    assert cluster.agent().get("/v1/kv/vault/core/lock")[0] == lock
    has_names(cluster, active, standby)


def test_the_secrets_engine_creates_tokens_and_deletes_them_with_their_leases(cluster, vaults, folder):
    cluster.expect("ACL not found", "lacks permission")
    vault, node = vaults[0], cluster.agent()
    engine = cluster.token(PAGE.block("acl = ").code)
    address = node.url.removeprefix("https://")
    own = {"127.0.0.1:8501": address, CA_FILE: node.ca_file, "ENGINE-SECRET-ID": engine.secret}
    variables = {"VAULT_ADDR": vault.url, "VAULT_TOKEN": vault.root, "HOME": str(folder), "CHECKPOINT_DISABLE": "1"}
    with Terminal(folder, variables) as terminal:
        terminal.run(f'PATH="{pathlib.Path(find_program("vault")).parent}:$PATH"')
        web = Token(terminal.run(PAGE.block("vault secrets enable").replacing(own).code).split()[-1])
    node.put("/v1/agent/service/register", {"Name": "web"}, token=web)
    assert node.ask("/v1/agent/service/register", "PUT", {"Name": "api"}, token=web).status == 403

    node.put("/v1/acl/policy", {"Name": "deploy", "Rules": 'key_prefix "web/" { policy = "write" }'})
    node.put("/v1/acl/role", {"Name": "people"})
    links = {"consul_policies": ["deploy"], "consul_roles": ["people"], "node_identities": ["db-1:dc1"]}
    vault.ask("consul/roles/deploy", {**links, "ttl": "1h"})
    lease = vault.ask("consul/creds/deploy")
    deploy = Token(lease["data"]["token"])
    assert node.put("/v1/kv/web/version", "2", token=deploy) is True
    shown = node.get("/v1/acl/token/self", token=deploy)
    assert (shown["Roles"][0]["Name"], shown["NodeIdentities"][0]["NodeName"]) == ("people", "db-1")
    vault.ask("sys/leases/revoke", {"lease_id": lease["lease_id"], "sync": True})
    eventually(lambda: node.ask("/v1/kv/web/version", token=deploy), lambda answer: answer.status == 403)

    # Vault must take a token that is gone as revoked, or it would try for ever.
    lease = vault.ask("consul/creds/deploy")
    node.delete(f"/v1/acl/token/{lease['data']['accessor']}")
    vault.ask("sys/leases/revoke", {"lease_id": lease["lease_id"], "sync": True})
