# takes: 120 s
# needs: tofu, terraform-provider-consul
"""OpenTofu manages a cluster through a client agent, with the provider block and the policy of the guide.

A run of OpenTofu is expensive, so the tests share one state. They build on each other, in the order of this file.
Config entries are in test_terraform_entries.py, and peerings in test_terraform_peering.py.
"""

import datetime
import pathlib
import re

import pages
import pytest
from datacenters import KEYS, Datacenter, running
from harness import Token
from harness.tofu import Tofu
from identity_provider import IdentityProvider
from terraform_resources import ACCESSOR, ANONYMOUS, Shop, addresses, jsonencode

PAGE = pages.read("docs/guides/terraform.md")
ENTERPRISE_OR_PEERING = {
    "consul_admin_partition", "consul_config_entry_v2_exported_services", "consul_license", "consul_namespace",
    "consul_namespace_policy_attachment", "consul_namespace_role_attachment", "consul_network_area",
    "consul_network_area_members", "consul_network_segments", "consul_peering", "consul_peering_token",
    "consul_peerings",
}  # fmt: skip
#: All that the provider can import, apart from the CA and config entries.
IMPORTABLE = [
    "consul_acl_policy", "consul_acl_role", "consul_acl_role_policy_attachment", "consul_acl_token",
    "consul_acl_token_policy_attachment", "consul_acl_token_role_attachment", "consul_intention", "consul_key_prefix",
    "consul_node", "consul_prepared_query",
]  # fmt: skip


def start(cluster, name, environment, provider=None):
    """A folder that has the provider block of the guide."""
    agent = cluster.agent()
    tofu = Tofu(cluster.folder / name, environment)
    block = provider or PAGE.block("required_providers")
    tofu.write(block.replacing({"https://127.0.0.1:8501": agent.url, "/run/serai/ca.pem": agent.ca_file}).code)
    tofu.init()
    return tofu


@pytest.fixture(scope="module")
def token(cluster):
    return cluster.token(PAGE.block("query_prefix").code)


@pytest.fixture(scope="module")
def issuer(cluster):
    with IdentityProvider(cluster.folder / "issuer") as running:
        yield running


@pytest.fixture(scope="module")
def shop(cluster, token, issuer):
    session = cluster.agent().put("/v1/session/create")["ID"]
    zone = datetime.timezone(datetime.timedelta(hours=2))
    expiration = (datetime.datetime.now(zone) + datetime.timedelta(hours=1)).isoformat(timespec="seconds")
    return Shop(token.secret, session, issuer.url, issuer.authority, issuer.token("pods"), expiration)


@pytest.fixture(scope="module")
def tofu(cluster, token):
    return start(cluster, "shop", {"CONSUL_HTTP_TOKEN": token.secret})


def attributes(block, path):
    """The paths of all that a user may set in a block of the provider's schema."""
    for name, attribute in block.get("attributes", {}).items():
        if attribute.get("required") or (attribute.get("optional") and f"{path}.{name}".split(".")[1:] != ["id"]):
            yield f"{path}.{name}"
    for name, inner in block.get("block_types", {}).items():
        yield from attributes(inner["block"], f"{path}.{name}")


def written(value, path):
    """The paths of all that a configuration sets."""
    yield path
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from written(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            yield from written(inner, path)


def test_each_type_of_the_provider_is_tested_with_all_attributes(tofu, shop):
    entries = pathlib.Path(__file__).with_name("test_terraform_entries.py").read_text()
    elsewhere = {"consul_certificate_authority", *re.findall(r"consul_config_entry\w*", entries)}
    schema, missing = tofu.schema(), set()
    for key, blocks in (("resource_schemas", shop.resources()), ("data_source_schemas", shop.data_sources())):
        assert schema[key].keys() - ENTERPRISE_OR_PEERING - elsewhere == blocks.keys()
        for kind, named in blocks.items():
            missing |= {*attributes(schema[key][kind]["block"], kind)} - {*written(list(named.values()), kind)}
    # The provider encrypts the secret by itself.
    assert missing == {"consul_acl_token_secret_id.pgp_key"}


@pytest.mark.parametrize("version", [1, 2], ids=["created", "changed"])
def test_the_second_plan_is_empty_and_data_sources_show_what_was_written(cluster, tofu, shop, version):
    shop.version = version
    tofu.write({"resource": shop.resources()}, "resources")
    tofu.write({"data": shop.data_sources()}, "data")
    tofu.apply()
    assert tofu.plan() == []
    data = {address.removeprefix("data.consul_"): values for address, values in tofu.state().items()}
    check_access(cluster, shop, data)
    check_catalog(shop, data)
    check_cluster(cluster, data)
    assert data["keys.full"]["var"] == {"a": shop.text, "b": "none"}
    assert data["key_prefix.full"]["var"] == {"a": shop.text}
    assert data["key_prefix.fewest"]["subkeys"] == shop.resources()["consul_key_prefix"]["full"]["subkeys"]


def check_access(cluster, shop, data):
    assert data["acl_policy.full"]["rules"] == shop.rules
    assert data["acl_auth_method.full"]["config_json"] == shop.logins()["consul_acl_auth_method"]["full"]["config_json"]
    for owner in (data["acl_role.full"], data["acl_token.full"]):
        assert owner["description"] == shop.text
        assert {policy["name"] for policy in owner["policies"]} == shop.pick({"full", "fewest"}, {"renamed"})
        assert [node["node_name"] for node in owner["node_identities"]] == shop.pick(["z", "a"], ["a"])
        assert owner["templated_policies"][0]["template_variables"] == [{"name": "a"}]
    assert data["acl_token.full"]["expiration_time"] == shop.expiration
    # The token has the rights of the policy's namespace block.
    made = Token(data["acl_token_secret_id.full"]["secret_id"])
    questions = [{"Resource": "key", "Segment": "shop/a", "Access": access} for access in ("read", "write")]
    answers = cluster.leader().post("/v1/internal/acl/authorize", questions, token=made)
    assert [answer["Allow"] for answer in answers] == [True, shop.version == 2]


def check_catalog(shop, data):
    nodes = ["shop-entries", "shop-entry", "shop-fewest", "shop-full", "shop-placed"]
    for prefix in ("", "catalog_"):
        assert data[f"{prefix}nodes.fewest"]["node_names"] == nodes
        assert sorted(data[f"{prefix}nodes.full"]["node_names"]) == shop.pick(["shop-full"], nodes)
        assert {"shop-cache", "shop-db", "shop-old", "shop-older"} < set(data[f"{prefix}services.fewest"]["names"])
        assert data[f"{prefix}services.full"]["services"]["shop-web"] == shop.pick("blue v1", "v2")
        assert [one["address"] for one in data[f"{prefix}service.fewest"]["service"]] == ["db.example.test"]
        assert [one["port"] for one in data[f"{prefix}service.full"]["service"]] == [str(8000 + shop.version)]
    assert len(data["service_health.fewest"]["results"]) == 1
    (web,) = data["service_health.full"]["results"]
    statuses = {check["id"]: check["status"] for check in web["checks"]}
    assert statuses == {"tcp": "passing", "http": shop.pick("passing", "warning")}


def check_cluster(cluster, data):
    agent, config = cluster.agent(), data["agent_config.full"]
    own = agent.get("/v1/agent/self")["Config"]
    assert (config["node_name"], config["node_id"], config["server"]) == (agent.name, own["NodeID"], False)
    assert (data["agent_self.full"]["name"], data["agent_self.full"]["version"]) == (agent.name, own["Version"])
    assert data["datacenters.full"]["datacenters"] == ["dc1"]
    servers = data["autopilot_health.full"]["servers"]
    assert sorted(server["name"] for server in servers) == [server.name for server in cluster.servers]


def test_the_environment_may_name_the_default_namespace_and_partition(tofu, monkeypatch):
    for name in ("CONSUL_NAMESPACE", "CONSUL_PARTITION"):
        monkeypatch.setitem(tofu.environment, name, "default")
    assert tofu.plan() == []


def test_imported_resources_need_no_change(tofu):
    state = tofu.state()
    ids = {address: values["id"] for address, values in state.items() if address.split(".")[0] in IMPORTABLE}
    ids = {address: name for address, name in ids.items() if address.endswith((".full", ".fewest"))}
    ids |= {address: state[address]["name"] for address in ids if address.startswith("consul_node.")}
    assert {address.split(".")[0] for address in ids} == set(IMPORTABLE)
    tofu.run("state rm", *ids)
    assert tofu.import_all(ids) == []
    assert tofu.state().keys() == state.keys()


def test_a_plan_finds_what_others_have_deleted(cluster, tofu):
    state, agent = tofu.state(), cluster.agent()
    paths = {
        "consul_acl_policy.placed": "/v1/acl/policy/{id}",
        "consul_acl_role.fewest": "/v1/acl/role/{id}",
        "consul_acl_token.fewest": "/v1/acl/token/{id}",
        "consul_acl_auth_method.fewest": "/v1/acl/auth-method/{name}",
        "consul_acl_binding_rule.fewest": "/v1/acl/binding-rule/{id}",
        "consul_intention.fewest": "/v1/connect/intentions/{id}",
        "consul_prepared_query.fewest": "/v1/query/{id}",
    }
    for address, path in paths.items():
        agent.delete(path.format(**state[address]))
    for node in ("shop-fewest", "shop-entry"):
        agent.put("/v1/catalog/deregister", {"Node": node})
    created = {found[1] for line in tofu.plan() if (found := re.match(r"create (\w+\.\w+)", line))}
    assert created == {*paths, "consul_node.fewest", "consul_service.fewest", "consul_catalog_entry.fewest"}


def test_destroy_leaves_nothing(cluster, tofu, shop):
    agent = cluster.agent()
    assert len(addresses(shop.resources())) < len(tofu.state())
    tofu.destroy()
    assert tofu.state() == {}
    for path in ("acl/roles", "acl/auth-methods", "acl/binding-rules", "query", "connect/intentions", "agent/services"):
        assert not agent.get(f"/v1/{path}"), path
    assert not {policy["Name"] for policy in agent.get("/v1/acl/policies")} & {"fewest", "renamed", "placed"}
    assert ACCESSOR not in [token["AccessorID"] for token in agent.get("/v1/acl/tokens")]
    assert "Policies" not in agent.get(f"/v1/acl/token/{ANONYMOUS}")
    assert agent.ask("/v1/kv/shop/?recurse").status == 404
    assert list(agent.get("/v1/catalog/services")) == ["consul"]
    assert {node["Node"] for node in agent.get("/v1/catalog/nodes")} == {node.name for node in cluster.nodes}


def test_the_built_in_certificate_authority_settles(cluster, token):
    tofu = start(cluster, "authority", {"CONSUL_HTTP_TOKEN": token.secret})
    address = "consul_certificate_authority.mesh"
    full = {"LeafCertTTL": "24h", "IntermediateCertTTL": "8760h", "CSRMaxPerSecond": 20, "PrivateKeyType": "ec"}
    for settings in (
        {"config": {"LeafCertTTL": "48h", "RotationPeriod": "2160h"}},
        {"config_json": jsonencode(full)},
    ):
        mesh = {"connect_provider": "consul", **settings}
        tofu.write({"resource": {"consul_certificate_authority": {"mesh": mesh}}}, "authority")
        tofu.apply()
        assert tofu.plan() == []
    tofu.run("state rm", address)
    assert tofu.import_all({address: "consul-ca"}) == []
    # The provider only forgets the resource.
    tofu.destroy()
    assert cluster.agent().get("/v1/connect/ca/configuration")["Config"] == full


def test_the_provider_logs_in_with_a_jwt(cluster, issuer):
    agent = cluster.agent()
    config = {"JWKSURL": f"{issuer.url}/keys", "JWKSCACert": issuer.authority, "BoundAudiences": ["serai"]}
    agent.put("/v1/acl/policy", {"Name": "pipeline", "Rules": 'key_prefix "shop/" { policy = "write" }'})
    agent.put("/v1/acl/auth-method", {"Name": "pipeline", "Type": "jwt", "MaxTokenTTL": "10m", "Config": config})
    agent.put("/v1/acl/binding-rule", {"AuthMethod": "pipeline", "BindType": "policy", "BindName": "pipeline"})
    tofu = start(cluster, "pipeline", {"TF_VAR_jwt": issuer.token("serai")}, PAGE.block("auth_jwt"))
    tofu.write({"resource": {"consul_keys": {"a": {"key": [{"path": "shop/by", "value": "pipeline"}]}}}}, "keys")
    tofu.apply()
    assert agent.ask("/v1/kv/shop/by?raw").text == "pipeline"


def test_resources_and_data_sources_act_in_the_datacenter_that_they_name(folder):
    with running(Datacenter(folder, 2, agents=1), Datacenter(folder, 3)) as (home, far):
        far.join(home)
        token = home.token(KEYS + '\nnode_prefix "" { policy = "read" }\nagent_prefix "" { policy = "read" }')
        tofu = Tofu(folder / "tofu", home.agent().environment(token))
        keys = {"datacenter": far.name, "path_prefix": "app/", "subkeys": {"colour": "blue"}}
        nodes = {"query_options": [{"datacenter": far.name}]}
        tofu.write({"resource": {"consul_key_prefix": {"far": keys}}, "data": {"consul_nodes": {"far": nodes}}})
        tofu.init()
        tofu.apply()
        assert tofu.plan() == []
        assert [one.agent().ask("/v1/kv/app/colour").status for one in (home, far)] == [404, 200]
        assert [row["address"] for row in tofu.state()["data.consul_nodes.far"]["nodes"]] == [far.agent().host]
