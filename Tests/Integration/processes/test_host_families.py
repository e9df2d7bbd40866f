# takes: 30 s
# needs: envoy
# root: each node has a machine of its own
"""A cluster with its mesh on machines with only IPv6, and with both families of addresses."""

import socket

import pytest
from harness import Setting, eventually, free_port, request
from harness.machines import NETWORK6, MachineMesh, Machines, ip

SIX = '{{ GetAllInterfaces | include "type" "IPv6" | include "flags" "global unicast" | attr "address" }}'


def service(mesh, name, node, **options):
    """It has no address of its own, and its sidecar has the usual checks."""
    sidecar = {"SidecarService": {"Checks": None}}
    return mesh.service(name, node, Address="", Connect=sidecar, **options)


def test_with_only_ipv6_nodes_need_no_address_in_their_configuration(folder, envoy):
    with Machines(folder, Setting(servers=3, agents=2), families=(6,)) as cluster, MachineMesh(cluster, envoy) as mesh:
        first, second = cluster.agents
        mesh.use_http()
        mesh.allow("*", "*")
        api = service(mesh, "api", second, port=9090)
        web = service(mesh, "web", first, upstreams=["api"], proxy={"Mode": "transparent"})
        listener = {"Port": free_port(), "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["*"]}]}
        mesh.write({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
        token = cluster.service_token("edge")
        second.put("/v1/agent/service/register", {"Kind": "ingress-gateway", "Name": "edge"}, token=token)
        mesh.start_envoy(second, "edge", token, ["-gateway=ingress", "-proxy-id=edge"])
        assert web.reaches("api").text == "api"
        eventually(lambda: request(f"http://[{second.host}]:{listener['Port']}/").text, "api".__eq__)
        assert first.dig("api.service.consul", "AAAA") == [second.host]
        assert first.get("/v1/status/leader").startswith(f"[{NETWORK6}")
        assert f"[{second.host}]:8300" in first.serai("members").stdout

        # The service listens on 127.0.0.1 alone, so only the mesh leads from its instance's address to it.
        mesh.redirect(web, "-ipv6", f"-exclude-outbound-cidr={NETWORK6}ffff/128")
        eventually(lambda: mesh.call(web, f"http://[{second.host}]:{api.workload.port}/").text, "api".__eq__)
        (cluster.folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        with first.inside():
            ip("route add 240.0.0.0/4 dev lo src 127.0.0.1")
        eventually(lambda: mesh.call(web, "http://api.virtual.consul/").text, "api".__eq__)


def test_with_ipv6_only_at_loopback_all_addresses_can_be_bound(folder):
    cluster = Machines(folder, Setting(servers=1, agents=1), families=(4,))
    node = cluster.agents[0]
    node.config |= {"client_addr": "0.0.0.0"}
    with cluster:
        # A link-local address would count as one of IPv6.
        with node.inside():
            ip("address flush scope link")
        node.stop()
        node.start()
        for name in ("https", "dns", "grpc_tls"):
            socket.create_connection((node.host, node.port(name)), 5).close()


@pytest.mark.parametrize("proxy", ["envoy", "built-in"])
def test_with_both_families_each_port_and_each_name_answers_in_both(folder, envoy, proxy):
    cluster = Machines(folder, Setting(servers=1, agents=2), families=(4, 6))
    four, six = cluster.agents
    four.config |= {"client_addr": "0.0.0.0", "advertise_addr_ipv6": SIX}
    six.config |= {"bind_addr": "0.0.0.0", "advertise_addr": SIX}
    with cluster, MachineMesh(cluster, envoy if proxy == "envoy" else None) as mesh:
        for name in ("https", "dns", "grpc_tls"):
            for host in four.hosts:
                socket.create_connection((host, four.port(name)), 5).close()
        assert [six.dig(f"{four}.node.consul", kind) for kind in ("A", "AAAA")] == [[host] for host in four.hosts]
        mesh.allow("*", "*")
        left = service(mesh, "left", four, upstreams=["right"])
        right = service(mesh, "right", six, upstreams=["left"])
        assert (left.reaches("right").text, right.reaches("left").text) == ("right", "left")
        for host in four.dig("left.connect.consul", "A") + four.dig("left.connect.consul", "AAAA"):
            socket.create_connection((host, four.get("/v1/agent/service/left-sidecar-proxy")["Port"]), 5).close()
