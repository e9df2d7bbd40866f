"""A cluster after some mistakes: old values for `serai undo`, an erased secret, and a distrusted root."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "Tests/Integration/processes/lib"))
from harness import eventually
from stored import StoredCluster
from undoing import Tree, history, write_tree

NODE_ID = "5e7a1000-0000-4000-8000-000000000001"
TREE: Tree = {"shop/empty": (b"", 0), "shop/größe": (b"\x00\xff", 7), "shop/host": (b"db-1", 2**40)}
RULES = 'key_prefix "shop/" { policy = "read" }'
INTENTIONS = {"Kind": "service-intentions", "Name": "db", "Sources": [{"Name": "web", "Action": "allow"}]}
#: The records whose last write can be undone.
RECORDS = ["key:shop/", "policy:shop", "intention:db"]
HISTORIES = [f"/v1/operator/journal/history?of={record}" for record in (*RECORDS, "key:password")]
QUESTIONS = ["/v1/kv/?recurse", "/v1/acl/policies", "/v1/catalog/nodes", "/v1/connect/ca/roots"]


def configure(cluster: StoredCluster) -> StoredCluster:
    cluster.deny_by_default()
    # The log loses these writes, so the old values can only come from the journal's file.
    cluster.servers[0].config["raft"] = {"snapshot_threshold": 20, "trailing_logs": 5}
    cluster.agent().config["node_id"] = NODE_ID
    return cluster


def write_all(cluster: StoredCluster) -> None:
    server, agent = cluster.servers[0], cluster.agent()
    eventually(lambda: server.get("/v1/connect/ca/roots")["ActiveRootID"])
    write_tree(server, TREE)
    server.delete("/v1/kv/shop/?recurse")
    policy = server.put("/v1/acl/policy", {"Name": "shop", "Rules": RULES})
    server.delete(f"/v1/acl/policy/{policy['ID']}")
    server.put("/v1/config", INTENTIONS)
    server.put("/v1/config", {**INTENTIONS, "Sources": [{"Name": "web", "Action": "deny"}]})
    for value in ("leaked", "new"):
        server.put("/v1/kv/password", value)
    eventually(lambda: len(history(server, "key:password")["Changes"]) == 2)
    server.serai("kv", "history", "-erase", "password")
    server.serai("connect", "ca", "distrust", "-rotate")
    # The second heartbeat changes nothing, so it goes to `local.ttl`.
    agent.put("/v1/agent/check/register", {"Name": "heartbeat", "TTL": "200000h"})
    for _ in range(2):
        agent.put("/v1/agent/check/pass/heartbeat")
