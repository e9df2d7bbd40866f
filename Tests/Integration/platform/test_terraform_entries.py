# takes: 60 s
# needs: tofu, terraform-provider-consul
"""OpenTofu manages entries of all kinds through a client agent: apply, an empty plan, change, import, destroy."""

import base64
import json

import pytest
from harness import run
from harness.meshes import KINDS
from harness.tofu import Tofu

RULES = 'mesh = "write"\nservice_prefix "" {\n  policy = "write"\n  intentions = "write"\n}'
DEFAULT = {"Namespace": "default", "Partition": "default"}
HEADERS = {"Add": {"x-a": "1"}, "Set": {"x-b": "2"}, "Remove": ["x-c"]}
TOKENS = {"Providers": [{"Name": "login", "VerifyClaims": [{"Path": ["role"], "Value": "admin"}]}]}
KEY_SET = base64.b64encode(b'{"keys":[{"kty":"oct","k":"AQAB"}]}').decode()
#: An entry is written after those of the earlier rounds, and deleted before them.
ROUNDS = [
    ["proxy-defaults", "mesh", "exported-services", "jwt-provider", "inline-certificate", "file-system-certificate"],
    ["service-defaults"],
    ["service-resolver"],
    ["service-splitter"],
    ["service-router"],
    ["service-intentions", "ingress-gateway", "terminating-gateway", "api-gateway", "http-route", "tcp-route"],
]


@pytest.fixture
def tofu(cluster, folder):
    return Tofu(folder, cluster.agent().environment(cluster.token(RULES)))


def certificate(folder):
    words = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=site"]
    pem = run("openssl", *words, "-keyout", folder / "key").stdout
    return {"Certificate": pem, "PrivateKey": (folder / "key").read_text()}


def stored(cluster):
    return {(entry["Kind"], entry.get("Name", "mesh")): entry for entry in cluster.agent().get("/v1/config/")}


def settles(cluster, tofu, configurations, ids):
    """Applies one configuration after the other. Then a new state imports the last one, and destroys it."""
    for number, configuration in enumerate(configurations):
        before = stored(cluster)
        tofu.write(configuration)
        if number == 0:
            tofu.init()
        tofu.apply()
        assert tofu.plan() == [], f"configuration {number}"
        after = stored(cluster)
        assert len(after) == len(ids)
        assert [key for key in before if before[key]["ModifyIndex"] == after[key]["ModifyIndex"]] == []
    (tofu.folder / "terraform.tfstate").unlink()
    assert tofu.import_all(ids) == []
    tofu.destroy()
    assert stored(cluster) == {}


# consul_config_entry


def rich(folder):
    limits = {"MaxConnections": 5, "MaxPendingRequests": 6, "MaxConcurrentRequests": 7}
    check = {"Interval": "10s", "MaxFailures": 3, "EnforcingConsecutive5xx": 50, "BaseEjectionTime": 30 * 10**9}
    upstream = {"Protocol": "http", "ConnectTimeoutMs": 900, "Limits": limits, "PassiveHealthCheck": check}
    paths = [{"Path": "/health", "LocalPathPort": 8080, "ListenerPort": 21500, "Protocol": "http"}]
    versions = {"TLSMinVersion": "TLSv1_2", "CipherSuites": ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]}
    parents = [{"Kind": "api-gateway", "Name": "front", "SectionName": "web", **DEFAULT}]
    site, slashes = {"Kind": "inline-certificate", "Name": "site", **DEFAULT}, {"MergeSlashes": True}
    remote = {
        "URI": "https://127.0.0.1:1/keys", "CacheDuration": "5m", "JWKSCluster": {"ConnectTimeout": "3s"},
        "RetryPolicy": {"NumRetries": 1, "RetryPolicyBackOff": {"BaseInterval": "1s", "MaxInterval": "2s"}},
    }  # fmt: skip
    return {
        "proxy-defaults/global": {
            "Config": {"protocol": "http", "local_connect_timeout_ms": 1500, "envoy_stats_tags": ["team=shop"]},
            "Mode": "transparent", "TransparentProxy": {"OutboundListenerPort": 15002, "DialedDirectly": True},
            "AccessLogs": {"Enabled": True, "Type": "stderr"}, "Expose": {"Paths": paths}, "Meta": {"team": "shop"},
        },
        "mesh/mesh": {
            "TransparentProxy": {"MeshDestinationsOnly": True}, "TLS": {"Incoming": versions, "Outgoing": versions},
            "HTTP": {"SanitizeXForwardedClientCert": True, "Incoming": {"RequestNormalization": slashes}},
        },
        "exported-services/default": {
            "Services": [{"Name": "web", "Namespace": "default", "Consumers": [{"Partition": "default"}]}],
        },
        "jwt-provider/login": {
            "JSONWebKeySet": {"Remote": remote}, "Issuer": "login", "Audiences": ["shop"], "ClockSkewSeconds": 10,
            "Locations": [{"Header": {"Name": "x-token", "Forward": True}}, {"Cookie": {"Name": "token"}}],
            "Forwarding": {"HeaderName": "x-claims"}, "CacheConfig": {"Size": 10},
        },
        "inline-certificate/site": certificate(folder),
        "file-system-certificate/files": {"Certificate": "/etc/site.pem", "PrivateKey": "/etc/site.key"},
        "service-defaults/web": {
            "Protocol": "HTTP", "MaxInboundConnections": 100, "LocalRequestTimeoutMs": 4000,
            "UpstreamConfig": {"Defaults": upstream, "Overrides": [{"Name": "api", **DEFAULT, **upstream}]},
            "RateLimits": {"InstanceLevel": {"Routes": [{"PathPrefix": "/search", "RequestsPerSecond": 5}]}},
        },
        "service-defaults/db": {"Protocol": "tcp", "Destination": {"Addresses": ["db.example"], "Port": 5432}},
        "service-resolver/web": {
            "DefaultSubset": "v1", "Subsets": {"v1": {"Filter": "Service.Meta.v == 1", "OnlyPassing": True}, "v2": {}},
            "Failover": {"*": {"Targets": [{"Service": "api", **DEFAULT}]}},
            "ConnectTimeout": "90s", "RequestTimeout": 5 * 10**9,
            "LoadBalancer": {"Policy": "ring_hash", "RingHashConfig": {"MinimumRingSize": 2048}, "HashPolicies": [
                {"Field": "cookie", "FieldValue": "cart", "CookieConfig": {"TTL": "1h", "Path": "/"}},
            ]},
        },
        "service-splitter/web": {"Splits": [
            {"Weight": 33.333, "ServiceSubset": "v1", "RequestHeaders": HEADERS, **DEFAULT},
            {"Weight": 66.667, "ServiceSubset": "v2"},
        ]},
        "service-router/web": {"Routes": [{
            "Match": {"HTTP": {"PathPrefix": "/api", "Methods": ["get"], "Header": [{"Name": "x-a", "Exact": "1"}]}},
            "Destination": {
                "Service": "api", "PrefixRewrite": "/", "RequestTimeout": "60s", "IdleTimeout": "-1s", "NumRetries": 2,
                "RetryOnStatusCodes": [503], "ResponseHeaders": HEADERS, **DEFAULT,
            },
        }]},
        "service-intentions/web": {"JWT": TOKENS, "Sources": [
            {"Name": "*", "Action": "deny", "Precedence": 8, "Type": "consul", **DEFAULT},
            {"Name": "front", "Description": "the gateway", "Permissions": [
                {"Action": "allow", "HTTP": {"PathPrefix": "/", "Methods": ["GET"]}, "JWT": TOKENS},
            ]},
        ]},
        "ingress-gateway/edge": {
            "TLS": {"Enabled": True, **versions}, "Defaults": {**limits, "PassiveHealthCheck": check},
            "Listeners": [{"Port": 8080, "Protocol": "http", "Services": [
                {"Name": "web", "Hosts": ["shop.example"], "RequestHeaders": HEADERS, **limits, **DEFAULT},
            ]}],
        },
        "terminating-gateway/exit": {
            "Services": [{"Name": "db", "Namespace": "default", "CAFile": "/etc/ca.pem", "SNI": "db.example"}],
        },
        "api-gateway/front": {"Listeners": [
            {"Name": "web", "Port": 443, "Protocol": "http", "Hostname": "*.example", "Default": {"JWT": TOKENS},
             "TLS": {"MinVersion": "TLSv1_2", "Certificates": [site]}},
            {"Name": "sql", "Port": 5432, "Protocol": "tcp"},
        ]},
        "http-route/shop": {"Parents": parents, "Hostnames": ["shop.example"], "Rules": [{
            "Matches": [{"Path": {"Match": "prefix", "Value": "/shop"}, "Method": "GET"}],
            "Filters": {
                "Headers": [HEADERS], "URLRewrite": {"Path": "/"}, "RetryFilter": {"NumRetries": 2, "RetryOn": ["5xx"]},
                "TimeoutFilter": {"RequestTimeout": "5s", "IdleTimeout": "9s"}, "JWT": TOKENS,
            },
            "Services": [{"Name": "web", "Weight": 3, **DEFAULT}],
        }]},
        "tcp-route/sql": {"Parents": [{**parents[0], "SectionName": "sql"}], "Services": [{"Name": "db", **DEFAULT}]},
    }  # fmt: skip


def hollow(folder):
    """Empty blocks, empty lists and zeros, wherever Consul's Go types can tell them from missing ones."""
    limits = {"MaxConnections": 0, "MaxPendingRequests": 0, "MaxConcurrentRequests": 0}
    check = {"EnforcingConsecutive5xx": 0, "MaxEjectionPercent": 0, "BaseEjectionTime": "0s"}
    filters = {"Headers": [{"Add": {}, "Set": {}, "Remove": []}], "URLRewrite": {}, "TimeoutFilter": {}}
    return least(folder) | {
        "proxy-defaults/global": {
            "Config": {"protocol": "http"}, "TransparentProxy": {}, "AccessLogs": {}, "Expose": {}, "MeshGateway": {},
            "FailoverPolicy": {}, "PrioritizeByLocality": {},
        },
        "mesh/mesh": {"TLS": {"Incoming": {}}, "HTTP": {"Incoming": {"RequestNormalization": {}}}, "Peering": {}},
        "exported-services/default": {"Services": [{"Name": "web"}]},
        "jwt-provider/login": {"JSONWebKeySet": {"Local": {"JWKS": KEY_SET}}, "Forwarding": {}, "CacheConfig": {}},
        "file-system-certificate/files": {"Certificate": "/b", "PrivateKey": "/b"},
        "service-defaults/web": {
            "Protocol": "http", "TransparentProxy": {}, "RateLimits": {"InstanceLevel": {"Routes": []}},
            "UpstreamConfig": {
                "Defaults": {"Limits": limits, "PassiveHealthCheck": check},
                "Overrides": [{"Name": "api", "Limits": {}, "PassiveHealthCheck": {}}],
            },
        },
        "service-defaults/db": {"Protocol": "tcp", "Destination": {}, "UpstreamConfig": {}},
        "service-resolver/web": {
            "Subsets": {"v1": {}, "v2": {}}, "ConnectTimeout": "0s", "PrioritizeByLocality": {},
            "LoadBalancer": {"Policy": "ring_hash", "RingHashConfig": {}},
        },
        "service-splitter/web": {"Splits": [{"Weight": 100, "RequestHeaders": {}}, {"Weight": 0, "Service": "api"}]},
        "service-router/web": {"Routes": [{}, {"Match": {"HTTP": {}}, "Destination": {"ResponseHeaders": {}}}]},
        "service-intentions/web": {"Sources": [{"Name": "*", "Action": "deny"}, {"Name": "front", "Action": "allow"}]},
        "ingress-gateway/edge": {"Defaults": limits, "Listeners": [
            {"Port": 8080, "TLS": {}, "Services": [{"Name": "db", "Hosts": [], "TLS": {}, "PassiveHealthCheck": {}}]},
        ]},
        "terminating-gateway/exit": {"Services": [{"Name": "db"}]},
        "api-gateway/front": {
            "Listeners": [{"Port": 80, "Protocol": "http", "TLS": {"Certificates": []}, "Override": {}, "Default": {}}],
        },
        "http-route/shop": {"Parents": [], "Hostnames": [], "Rules": [
            {"Matches": [{"Headers": [], "Query": []}], "Filters": {**filters, "RetryFilter": {}}, "Services": []},
        ]},
        "tcp-route/sql": {"Parents": [], "Services": []},
    }  # fmt: skip


def least(folder):
    """Nothing but what is required."""
    return {id: {} for id in rich(folder)} | {
        "proxy-defaults/global": {"Config": {"protocol": "http"}},
        "jwt-provider/login": {"JSONWebKeySet": {"Local": {"Filename": "/keys"}}},
        "inline-certificate/site": certificate(folder),
        "file-system-certificate/files": {"Certificate": "/a", "PrivateKey": "/a"},
        "service-defaults/web": {"Protocol": "http"},
        "service-resolver/web": {"Subsets": {"v1": {}, "v2": {}}},
        "service-splitter/web": {"Splits": [{"Weight": 100}]},
        "service-intentions/web": {"Sources": [{"Name": "front", "Action": "allow"}]},
    }


def label(id):
    return id.replace("/", "-")


def resources(entries):
    found, earlier = {}, []
    for kinds in ROUNDS:
        for id, content in entries.items():
            kind, name = id.split("/")
            if kind in kinds:
                found[label(id)] = {"kind": kind, "name": name, "config_json": json.dumps(content)}
                found[label(id)]["depends_on"] = earlier
        earlier = [f"consul_config_entry.{name}" for name in found]
    return {"resource": {"consul_config_entry": found}}


def test_an_entry_of_each_kind_settles(cluster, tofu, folder):
    contents = [least(folder), hollow(folder), rich(folder)]
    assert {id.split("/")[0] for id in contents[-1]} == set(KINDS)
    ids = {f"consul_config_entry.{label(id)}": id for id in contents[-1]}
    settles(cluster, tofu, [resources(entries) for entries in contents], ids)


def test_the_data_source_reads_each_kind_and_a_reader_gets_no_key(cluster, tofu, folder):
    entries = rich(folder)
    tofu.write(resources(entries))
    tofu.init()
    tofu.apply()
    reader = Tofu(folder / "reader", cluster.agent().environment(cluster.token(RULES.replace("write", "read"))))
    sources = {label(id): dict(zip(("kind", "name"), id.split("/"), strict=True)) for id in entries}
    reader.write({"data": {"consul_config_entry": sources}})
    reader.init()
    reader.apply()
    written, read = tofu.state(), reader.state()
    for id in entries:
        expected = json.loads(written[f"consul_config_entry.{label(id)}"]["config_json"])
        if id == "inline-certificate/site":
            assert expected["PrivateKey"] == entries[id]["PrivateKey"]
            expected["PrivateKey"] = "(hidden)"
        found = json.loads(read[f"data.consul_config_entry.{label(id)}"]["config_json"])
        assert found | {"Status": None} == expected | {"Status": None}, id
    tofu.destroy()


# The resources for one kind each

SCOPE = 'namespace = "default"\npartition = "default"'
#: The provider needs all three blocks in each upstream.
UPSTREAM = """
limits { max_connections = NUMBER }
mesh_gateway { mode = "none" }
passive_health_check {
  interval           = "NUMBERs"
  base_ejection_time = "30s"
  max_failures       = NUMBER
}
"""
TYPED = f"""
resource "consul_config_entry_service_defaults" "all" {{
  for_each                = toset(["web", "api"])
  name                    = each.key
  OWN_SCOPE
  protocol                = "http"
  max_inbound_connections = NUMBER
  expose {{}}
  mesh_gateway {{ mode = "none" }}
  transparent_proxy {{
    outbound_listener_port = 0
    dialed_directly        = false
  }}
  upstream_config {{
    defaults {{ {UPSTREAM} }}
    overrides {{
      name = "db"
      {SCOPE}
      {UPSTREAM}
    }}
  }}
}}

resource "consul_config_entry_service_resolver" "web" {{
  name            = "web"
  OWN_SCOPE
  connect_timeout = "NUMBERs"
  request_timeout = "0s"
  default_subset  = "v1"
  subsets {{
    name         = "v1"
    filter       = "Service.Meta.v == NUMBER"
    only_passing = false
  }}
  failover {{
    subset_name = "*"
    targets {{
      service = "api"
      {SCOPE}
    }}
  }}
  load_balancer {{
    policy = "ring_hash"
    ring_hash_config {{ minimum_ring_size = NUMBER }}
    hash_policies {{ source_ip = true }}
  }}
  depends_on = [consul_config_entry_service_defaults.all]
}}

resource "consul_config_entry_service_splitter" "web" {{
  name = consul_config_entry_service_resolver.web.name
  OWN_SCOPE
  splits {{
    weight         = NUMBER
    service        = "web"
    service_subset = "v1"
    {SCOPE}
    request_headers {{ set = {{ x-a = "1" }} }}
    response_headers {{ remove = ["x-b"] }}
  }}
  splits {{
    weight  = 100 - NUMBER
    service = "api"
    LATER
  }}
}}

resource "consul_config_entry_service_router" "web" {{
  name = consul_config_entry_service_splitter.web.name
  OWN_SCOPE
  routes {{
    match {{
      http {{
        path_prefix = "/api"
        methods     = ["GET"]
      }}
    }}
    destination {{
      service         = "api"
      {SCOPE}
      request_timeout = "NUMBERs"
      num_retries     = NUMBER
      request_headers {{ add = {{ x-a = "1" }} }}
    }}
  }}
}}

resource "consul_config_entry_service_intentions" "web" {{
  name = consul_config_entry_service_defaults.all["web"].name
  OWN_SCOPE
  sources {{
    name   = "*"
    action = "deny"
  }}
  sources {{
    name       = "api"
    {SCOPE}
    precedence = 9
    permissions {{
      action = "allow"
      http {{ path_exact = "/NUMBER" }}
    }}
  }}
}}
"""


def test_the_resources_for_one_kind_settle(cluster, tofu):
    # The provider's import forgets the namespace of a resource itself if it is "default".
    scoped = TYPED.replace("OWN_SCOPE", SCOPE).replace("NUMBER", "5").replace("LATER", "")
    first = TYPED.replace("OWN_SCOPE", "").replace("NUMBER", "5").replace("LATER", "")
    # An import gives each split both of these blocks.
    blocks = 'request_headers { remove = ["x-c"] }\nresponse_headers { remove = ["x-c"] }'
    second = TYPED.replace("OWN_SCOPE", "").replace("NUMBER", "7").replace("LATER", blocks)
    ids = {f'consul_config_entry_service_defaults.all["{name}"]': name for name in ("web", "api")}
    for kind in ("resolver", "splitter", "router", "intentions"):
        ids[f"consul_config_entry_service_{kind}.web"] = "web"
    settles(cluster, tofu, [scoped, first, second], ids)
