"""The setting of production for `mesh`, `views`, two clusters or a flood: default deny, and TLS on HTTP and xDS.

The nodes also keep their plain HTTP port. The runner and the clients that write the history use it, with tokens.
"""

import json
import pathlib
import sys
import uuid
from typing import Any

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
import harness

MANAGEMENT, DNS = str(uuid.uuid4()), str(uuid.uuid4())
#: What the workloads of clients.py need.
CLIENT_RULES = """
key_prefix "" { policy = "write" }
node "chaos-clients" { policy = "write" }
session "chaos-clients" { policy = "write" }
service_prefix "service-" { policy = "write" }
"""


def config(is_server: bool) -> dict[str, Any]:
    """Is laid over the configuration of a node."""
    tokens = {"dns": DNS, **({"initial_management": MANAGEMENT} if is_server else {})}
    return {
        "ports": {"https": 8501} if is_server else {"https": 8501, "grpc_tls": 8503},
        "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
    }


def api(node: Any) -> harness.Node:
    """The API of a node of nodes.py, over TLS if it has that. Requests have the operator's token by default."""
    written = json.loads((node.folder / "config.json").read_text())
    return harness.Node(node.folder, written, harness.Token(node.cluster.token))


def create_tokens(node: Any) -> str:
    """Creates the token of DNS and that of the clients. Returns the second."""
    server = api(node)
    harness.eventually(lambda: server.get("/v1/acl/token/self"), what="the management token exists")
    server.put("/v1/acl/token", {"SecretID": DNS, "TemplatedPolicies": [{"TemplateName": "builtin/dns"}]})
    return create_token(node, "clients", CLIENT_RULES).secret


def create_token(node: Any, name: str, rules: str) -> harness.Token:
    server = api(node)
    server.put("/v1/acl/policy", {"Name": name, "Rules": rules})
    return harness.Token(server.put("/v1/acl/token", {"Policies": [{"Name": name}]})["SecretID"])
