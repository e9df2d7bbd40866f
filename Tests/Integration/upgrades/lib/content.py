"""One of everything that a cluster can store, written over the HTTP API. Left out is what it refuses.

Whoever adds a kind of content to the product adds it here, too: the next release's fixtures then hold it.
"""
import base64
import hashlib
import pathlib
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from harness import Node, run

COORDINATE = {"Adjustment": 0.001, "Error": 0.25, "Height": 0.0002, "Vec": [0.01, -0.02, 0.03, 0, 0, 0, 0, 0.5]}
#: Which key has which value, for those that a JSON list of keys can't show whole.
BYTES = bytes(range(256))


def write_all(node: Node) -> None:
    write_catalog(node)
    session = write_sessions(node)
    write_keys(node, session)
    write_queries(node, session)
    write_mesh(node)
    write_authority(node)
    for name, filters, payload in [("deploy", "?node=db.*&service=db&tag=v1", "1.6"), ("restart", "", "")]:
        node.put(f"/v1/event/fire/{name}{filters}", payload)
    node.put("/v1/operator/autopilot/configuration", {
        "CleanupDeadServers": False, "LastContactThreshold": "750ms", "MaxTrailingLogs": 777, "MinQuorum": 3,
        "ServerStabilizationTime": "17s"})


# MARK: catalog

def write_catalog(node: Node) -> None:
    node.put("/v1/catalog/register", {
        "ID": "6a0e9b2c-5d0c-4b43-8f3c-1f2b8f5d7a01", "Node": "db-1", "Address": "10.1.0.1",
        "TaggedAddresses": {"lan": "10.1.0.1", "wan": "192.0.2.1", "lan_ipv6": "2001:db8::1"},
        "NodeMeta": {"rack": "7", "straße": "Ü"},
        "Service": {
            "ID": "db-a", "Service": "db", "Tags": ["v1", "primary", "ä"], "Address": "10.1.0.11", "Port": 5432,
            "TaggedAddresses": {
                "lan": {"Address": "10.1.0.11", "Port": 5432}, "wan": {"Address": "192.0.2.1", "Port": 15432}},
            "Meta": {"version": "17", "owner": "tests"}, "Weights": {"Passing": 10, "Warning": 2},
            "EnableTagOverride": True, "Locality": {"Region": "eu", "Zone": "eu-a"}, "Connect": {"Native": True}},
        "Checks": [
            {"Node": "db-1", "CheckID": "disk", "Name": "Disk", "Status": "passing", "Notes": "of the machine",
             "Output": "42 % used\nof 1 TiB — ok"},
            {"Node": "db-1", "CheckID": "db-a:port", "Name": "Port", "Status": "warning", "ServiceID": "db-a",
             "Output": "slow", "Type": "tcp", "Interval": "10s", "Timeout": "2s",
             "Definition": {"TCP": "10.1.0.11:5432", "Interval": "10s", "Timeout": "2s"}}]})
    node.put("/v1/catalog/register", {
        "Node": "db-2", "Address": "2001:db8::2",
        "Service": {"ID": "db-b", "Service": "db", "Port": 5433, "Tags": ["v2"]},
        "Check": {
            "CheckID": "db-b:port", "Name": "Port", "Status": "critical", "ServiceID": "db-b", "Output": "refused"}})
    node.put("/v1/catalog/register", {
        "Node": "db-2", "Address": "2001:db8::2", "SkipNodeUpdate": True,
        "Service": {"ID": "socket", "Service": "socket", "SocketPath": "/run/socket"}})
    node.put("/v1/catalog/register", {
        "Node": "db-2", "Address": "2001:db8::2", "Service": {
            "ID": "db-b-proxy", "Service": "db-sidecar-proxy", "Kind": "connect-proxy", "Port": 21000,
            "Proxy": {
                "DestinationServiceName": "db", "DestinationServiceID": "db-b", "LocalServiceAddress": "127.0.0.1",
                "LocalServicePort": 5433,
                "Config": {"protocol": "http", "connect_timeout_ms": 1234, "nested": {"list": [1, "a"]}},
                "Upstreams": [{"DestinationName": "cache", "LocalBindPort": 9191, "Config": {"protocol": "tcp"}}],
                "Expose": {"Paths": [
                    {"Path": "/metrics", "LocalPathPort": 9100, "ListenerPort": 21500, "Protocol": "http"}]}}}})
    node.put("/v1/catalog/register", {
        "Node": "lease-1", "Address": "10.1.0.3", "TTL": "24h",
        "Service": {"ID": "leased", "Service": "leased", "Port": 81}})
    # Gone again: the indexes remember it.
    node.put("/v1/catalog/register", {
        "Node": "gone-1", "Address": "10.1.0.9", "Service": {"Service": "gone", "Port": 9}})
    node.put("/v1/catalog/deregister", {"Node": "gone-1"})
    for name, error in [("db-1", 0.25), ("db-2", 0.5)]:
        node.put("/v1/coordinate/update", {"Node": name, "Coord": COORDINATE | {"Error": error}})


# MARK: keys and sessions

def write_sessions(node: Node) -> str:
    """Returns one that holds on for a day without renewal."""
    node.put("/v1/session/create", {
        "Node": "db-1", "Name": "guarded", "NodeChecks": ["disk"], "ServiceChecks": [{"ID": "db-a:port"}],
        "LockDelay": "1s"})
    session = node.put("/v1/session/create", {
        "Node": "db-1", "Name": "holder", "NodeChecks": [], "LockDelay": "7s", "TTL": "24h", "Behavior": "delete"})
    return str(session["ID"])


def write_keys(node: Node, session: str) -> None:
    node.put("/v1/kv/text?flags=42", "hello")
    node.put("/v1/kv/bytes?flags=18446744073709551615", BYTES)
    node.put("/v1/kv/empty", b"")
    # "é" as one letter, and as "e" with an accent: two keys.
    node.put("/v1/kv/caf%C3%A9", "composed")
    node.put("/v1/kv/cafe%CC%81", "decomposed")
    node.put("/v1/kv/%F0%9F%A6%AB/a%20b%3Fc", "odd letters")
    node.put("/v1/kv/a//b/../c?exact", "no path")
    node.put("/v1/kv/folder/", "")
    # Longer than many pages of the database, and not to be compressed.
    node.put("/v1/kv/long", b"".join(hashlib.sha256(bytes([number])).digest() for number in range(256)))
    for number in range(3):
        node.put("/v1/kv/rewritten", f"version {number}")
    index = node.get("/v1/kv/rewritten")[0]["ModifyIndex"]
    node.put(f"/v1/kv/rewritten?cas={index}", "version 3")
    node.put("/v1/txn", [
        {"KV": {"Verb": "set", "Key": f"txn/{name}", "Value": base64.b64encode(name.encode()).decode(), "Flags": 5}}
        for name in ["one", "two", "three"]])
    for name in ["gone/one", "gone/tree/two", "gone/tree/three"]:
        node.put(f"/v1/kv/{name}", "x")
    node.delete("/v1/kv/gone/one")
    node.delete("/v1/kv/gone/tree/?recurse")
    for how in ["acquire", "release", "acquire"]:
        node.put(f"/v1/kv/lock?{how}={session}&flags=7", "held")


def write_queries(node: Node, session: str) -> None:
    node.post("/v1/query", {
        "Name": "near-db", "Service": {
            "Service": "db", "Tags": ["v1", "!old"], "OnlyPassing": False, "Near": "db-1", "NodeMeta": {"rack": "7"},
            "ServiceMeta": {"version": "17"}, "IgnoreCheckIDs": ["disk"],
            "Failover": {"NearestN": 2, "Datacenters": ["dc2"]}},
        "DNS": {"TTL": "10s"}})
    node.post("/v1/query", {"Name": "bound", "Session": session, "Service": {"Service": "db"}})
    node.post("/v1/query", {
        "Name": "any-", "Template": {"Type": "name_prefix_match", "Regexp": "^any-(.*)$", "RemoveEmptyTags": True},
        "Service": {"Service": "${match(1)}", "Tags": ["${match(2)}"]}})


# MARK: mesh

ENTRIES: list[dict[str, Any]] = [
    {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http", "local_connect_timeout_ms": 1500},
     "AccessLogs": {"Enabled": True, "Type": "stdout"}, "Expose": {"Checks": True}, "Meta": {"a": "b"}},
    {"Kind": "service-defaults", "Name": "db", "Protocol": "http", "MaxInboundConnections": 99,
     "LocalRequestTimeoutMs": 4000, "BalanceInboundConnections": "exact_balance",
     "UpstreamConfig": {"Defaults": {"ConnectTimeoutMs": 900, "Limits": {"MaxConnections": 5}},
                        "Overrides": [{"Name": "cache", "PassiveHealthCheck": {"Interval": "5s", "MaxFailures": 3}}]}},
    {"Kind": "service-defaults", "Name": "Caché", "Protocol": "tcp"},
    {"Kind": "mesh", "TLS": {"Incoming": {"TLSMinVersion": "TLSv1_2"}}, "HTTP": {
        "SanitizeXForwardedClientCert": True,
        "Incoming": {"RequestNormalization": {"PathWithEscapedSlashesAction": "REJECT_REQUEST"}}}},
    {"Kind": "service-intentions", "Name": "db", "Meta": {"why": "tests"}, "Sources": [
        {"Name": "web", "Description": "reads alone", "Permissions": [
            {"Action": "deny", "HTTP": {"PathPrefix": "/v1/admin"}},
            {"Action": "allow", "HTTP": {"PathRegex": "/v[0-9]+/.*", "Methods": ["GET", "HEAD"], "Header": [
                {"Name": "x-role", "Exact": "reader", "IgnoreCase": True},
                {"Name": "x-old", "Present": True, "Invert": True}]}}]},
        {"Name": "cron", "Action": "allow"}, {"Name": "*", "Action": "deny"}]},
    {"Kind": "ingress-gateway", "Name": "gate", "TLS": {"Enabled": True}, "Listeners": [
        {"Port": 8080, "Protocol": "http", "Services": [
            {"Name": "db", "Hosts": ["db.example.com"],
             "RequestHeaders": {"Set": {"x-from": "gate"}, "Remove": ["x-debug"]}}]},
        {"Port": 9191, "Protocol": "tcp", "Services": [{"Name": "cache"}]}]},
    {"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": "legacy", "SNI": "legacy.example.com"}]},
    {"Kind": "service-resolver", "Name": "db"},
    {"Kind": "service-router", "Name": "db"},
    {"Kind": "service-splitter", "Name": "db", "Splits": [{"Weight": 100}]},
    {"Kind": "api-gateway", "Name": "api", "Listeners": [{"Name": "main", "Port": 8443, "Protocol": "http"}]},
    {"Kind": "http-route", "Name": "route", "Parents": [{"Kind": "api-gateway", "Name": "api"}],
     "Hostnames": ["example.com"],
     "Rules": [{"Matches": [{"Path": {"Match": "prefix", "Value": "/"}}], "Services": [{"Name": "db", "Weight": 3}]}]},
    {"Kind": "tcp-route", "Name": "stream", "Parents": [{"Kind": "api-gateway", "Name": "api"}],
     "Services": [{"Name": "cache"}]},
    {"Kind": "file-system-certificate", "Name": "files", "Certificate": "/etc/gateway.pem",
     "PrivateKey": "/etc/gateway.key"},
    {"Kind": "jwt-provider", "Name": "tokens", "Issuer": "tests", "Audiences": ["db"], "ClockSkewSeconds": 30,
     "JSONWebKeySet": {"Local": {"Filename": "/etc/tokens.jwks"}}},
    {"Kind": "exported-services", "Name": "default", "Services": [{"Name": "db", "Consumers": [{"Peer": "other"}]}]},
]


def write_mesh(node: Node) -> None:
    for entry in ENTRIES:
        node.put("/v1/config", entry)
    node.put("/v1/connect/intentions/exact?source=*&destination=*", {"Action": "deny", "Description": "nobody else"})
    node.post("/v1/connect/intentions", {
        "SourceName": "web", "DestinationName": "cache", "SourceType": "consul", "Action": "allow",
        "Meta": {"a": "b"}})


def write_authority(node: Node) -> None:
    """The root changes twice: to a key that is given, and back to one of the CA's own, which it renews by itself."""
    config = node.get("/v1/connect/ca/configuration")
    key = run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout
    config["Config"] |= {"PrivateKey": key, "LeafCertTTL": "48h", "CSRMaxPerSecond": 77}
    node.put("/v1/connect/ca/configuration", config)
    config["Config"]["PrivateKey"] = ""
    node.put("/v1/connect/ca/configuration", config)
