# takes: 15 s
# needs: envoy
# root: the gateway has a machine of its own, with its own name server
"""A name server that does not respond holds up no deny at a terminating gateway."""

import socket

from harness import Setting, eventually
from harness.machines import MachineMesh, Machines


def test_a_deny_does_not_wait_for_a_lookup(folder, envoy):
    with Machines(folder, Setting(servers=1, agents=1)) as cluster, MachineMesh(cluster, envoy) as mesh:
        cluster.expect("can't resolve", "old intentions")
        node, server = cluster.agent(), cluster.any_server()
        (cluster.folder / "resolv.conf").write_text("nameserver 127.0.0.53\n")
        with node.inside():
            silent = socket.socket(type=socket.SOCK_DGRAM)
            silent.bind(("127.0.0.53", 53))
            port = mesh.workload(lambda _: "bank").port

        def place(name, address):
            service = {"Service": name, "Address": address, "Port": port}
            server.put("/v1/catalog/register", {"Node": "outside", "Address": "127.0.0.1", "Service": service})

        def link(*names):
            mesh.write({"Kind": "terminating-gateway", "Name": "exit", "Services": [{"Name": one} for one in names]})

        with silent:
            for name in ("bank", "post", "shop"):
                place(name, "127.0.0.1")
            link("bank", "post")
            mesh.allow("web", "bank")
            gateway = mesh.gateway("terminating", "exit", node, services=["bank", "post", "shop"])
            web = mesh.service("web", node, upstreams=["bank"])
            web.reaches("bank")
            place("post", "post.example")
            eventually(lambda: gateway.stat("cluster_manager.warming_clusters"))
            # The listener now waits for the cluster of the new service.
            link("bank", "post", "shop")
            eventually(
                lambda: any(one["Type"] == "clusters" and one["Wanted"] == 3 for one in gateway.stream()["Resources"])
            )
            mesh.deny("web", "bank")
            eventually(lambda: not web.call("bank").ok)
            assert gateway.stat("cluster_manager.warming_clusters")
