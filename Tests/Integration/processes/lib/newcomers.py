"""Nodes that join a running cluster with a token of their own, and commands about them."""

import json
import pathlib
import sys
import uuid
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import SERAI, Cluster, Node, eventually, run

#: What nodes log when a token or a node is refused.
REFUSALS = "refused a node with a join token", "the cluster refuses this", "was shut out of the cluster"


def offline_token(cluster: Cluster, *flags: object) -> pathlib.Path:
    file = cluster.folder / f"keys/{uuid.uuid4().hex}.token"
    run(SERAI, "cluster", "token", "-key", cluster.folder / "keys/cluster.key", "-out", file, *flags)
    return file


def newcomer(cluster: Cluster, token: pathlib.Path, name: str = "", role: str = "agent") -> Node:
    """It does not run yet."""
    node = cluster.add(role)
    node.config |= {"join_token_file": str(token), "node_name": name or node.name}
    node.config.pop("bootstrap_expect", None)
    return node


def impostor(cluster: Cluster, token: pathlib.Path, name: str, claimed: str) -> Node:
    """An agent with a key of its own and the id of another node. It does not run yet."""
    node = newcomer(cluster, token, name)
    node.data.mkdir(parents=True)
    key = node.data / "node-key.pem"
    run("openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", key)
    (node.data / "node-id").write_text(claimed + "\n")
    return node


def node_id(node: Node) -> str:
    return str(node.get("/v1/agent/self")["Config"]["NodeID"])


def enter(cluster: Cluster, node: Node) -> str:
    """Returns the node's id when the catalog has it."""
    node.start()
    own = node_id(node)
    eventually(lambda: catalog_id(cluster, node.name) == own, what=f"{node} is in the catalog")
    return own


def catalog_id(cluster: Cluster, name: str) -> str:
    """Empty if the catalog has no such node."""
    return str((cluster.any_server().get(f"/v1/catalog/node/{name}") or {}).get("Node", {}).get("ID", ""))


def listed(cluster: Cluster) -> dict[str, Any]:
    """The join tokens by their ids."""
    answer = json.loads(cluster.any_server().serai("cluster", "list-tokens", "-format=json").stdout)
    return {token["ID"]: token for token in answer["Tokens"]}


def token_of(cluster: Cluster, name: str) -> Any:
    """The newest join token that a node of this name has used."""
    return [token for token in listed(cluster).values() if name in [use["Node"] for use in token["Nodes"]]][-1]


def audit_everything(cluster: Cluster) -> None:
    """Call it before the cluster starts."""
    for server in cluster.servers:
        sink = {"path": str(server.folder / "audit.json"), "delivery_guarantee": "enforced"}
        server.config["audit"] = {"enabled": True, "sink": {"file": sink}}


def audited(cluster: Cluster) -> set[tuple[str, str, str]]:
    """Action, resource and outcome of the lines of all servers."""
    files = [server.folder / "audit.json" for server in cluster.servers]
    texts = [file.read_text().rpartition("\n")[0] for file in files if file.exists()]
    lines = [json.loads(line) for text in texts for line in text.splitlines()]
    return {(line["action"], line.get("resource", ""), line["outcome"]) for line in lines if "action" in line}
