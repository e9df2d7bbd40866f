"""Servers at feature level 6 or higher: one has restored a backup of Consul, and one follows Consul in a migration."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
from harness import eventually
from harness.consuls import ConsulCluster
from stored import StoredCluster

#: A migration needs the setting of a Consul without access control.
CONFIG = {"default_intention_policy": "allow"}
DISCOVERY = ["/v1/catalog/node/machine-1", "/v1/catalog/node/outside", "/v1/health/service/web"]
#: The questions for each archive. In a migration, only discovery is answered without Consul.
ARCHIVES = {
    "imported": [*DISCOVERY, "/v1/kv/?recurse", "/v1/session/list", "/v1/config/service-defaults"],
    "following": DISCOVERY,
}


def write_all(cluster: StoredCluster, consul: ConsulCluster, archive: str) -> None:
    """`machine-1` has an agent of Consul. `outside` was registered by hand, with the metadata of an agent."""
    server, machine = cluster.servers[0], consul.agents[0]
    machine.put("/v1/agent/service/register", {"Name": "web", "Port": 80})
    session = machine.put("/v1/session/create", {"Name": "leader"})["ID"]
    machine.put(f"/v1/kv/app/lock?acquire={session}", "mine")
    machine.put("/v1/config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"})
    eventually(lambda: machine.get("/v1/health/service/web"))
    if archive == "imported":
        cluster.serai("snapshot", "restore", consul.backup())
        # The leader registers the service `consul` again. That write must come before the answers are recorded.
        eventually(lambda: server.name in [row["Node"] for row in server.get("/v1/catalog/service/consul")])
    else:
        consul.start_migration()
    outside = {"Node": "outside", "Address": "192.0.2.1", "NodeMeta": {"consul-network-segment": ""}}
    server.put("/v1/catalog/register", {**outside, "Service": {"Service": "pay"}})
    server.put("/v1/kv/app/later", "1")
    # DNS answers from the mirror.
    eventually(lambda: server.dig("pay.service.consul"))
