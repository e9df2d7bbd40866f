"""A site without a route to the pods reaches them through the chart's mesh gateway."""

import contextlib

import kube
import pages
import releases
from apps import App
from beside import MANAGEMENT
from harness import Load, eventually, request, run

PAGE = pages.read("docs/guides/kubernetes.md")
FAR = "10.77.0.50"


@contextlib.contextmanager
def far_machine():
    """A network namespace that reaches only the addresses of the nodes."""
    script = f"""ip netns add far
        ip link add far type veth peer name eth0 netns far
        ip link set far master lan up
        ip -n far address add {FAR}/24 dev eth0
        ip -n far link set eth0 up
        ip -n far link set lo up"""
    try:
        run("sh", "-ec", script)
        yield ["nsenter", "--net=/run/netns/far"]
    finally:
        run("ip", "link", "delete", "far", check=False)
        run("ip", "netns", "delete", "far")


def test_a_peer_calls_a_pod_through_node_ports(vm, tmp_path):
    api = App("api").start()
    releases.write("sites.yaml", PAGE.block("meshGateway:").code.replace("LoadBalancer", "NodePort"))
    with contextlib.ExitStack() as stack:
        stack.callback(releases.upgrade, "--set=meshGateway.replicas=0,servers.service.type=")
        releases.upgrade("-f", releases.DESK / "sites.yaml", "--wait")
        inside = stack.enter_context(far_machine())
        assert run(*inside, "ip", "route", "get", api.pod().address, check=False).returncode

        def far(path, method="GET", body=None):
            answer = request(f"http://{FAR}:8500{path}", method, body, headers={"X-Consul-Token": MANAGEMENT})
            assert answer.ok, answer
            return answer

        run("serai", "cluster", "init", "-out", tmp_path)
        access = f'acl {{ enabled = true, default_policy = "deny", tokens {{ initial_management = "{MANAGEMENT}" }} }}'
        flags = [f"-bind={FAR}", f"-client={FAR}", "-grpc-port=8502", f"-data-dir={tmp_path}/data", f"-hcl={access}"]
        flags += ["-server", "-bootstrap-expect=1", f"-join-token-file={tmp_path}/server.token", "-node=far"]
        stack.enter_context(vm.running("far", *inside, "serai", "agent", *flags))
        env = {"CONSUL_HTTP_ADDR": f"{FAR}:8500", "CONSUL_GRPC_ADDR": f"{FAR}:8502", "CONSUL_HTTP_TOKEN": MANAGEMENT}
        eventually(lambda: run("serai", "connect", "ca", "get-config", env=env), seconds=30)

        [port] = kube.call(kube.path("services", "serai", "serai-rpc"))["spec"]["ports"]
        order = {"PeerName": "far", "ServerExternalAddresses": [f"10.77.0.11:{port['nodePort']}"]}
        token = vm.call("/v1/peering/token", "POST", order)["PeeringToken"]
        stack.callback(vm.ask, "/v1/peering/far", "DELETE")
        far("/v1/peering/establish", "POST", {"PeerName": "pods", "PeeringToken": token})
        releases.at_server("services", "export", "-name", api.name, "-consumer-peers", "far")
        stack.callback(vm.ask, "/v1/config/exported-services/default", "DELETE")
        sources = [{"name": "web", "peer": "far", "action": "allow"}]
        kube.resource("ServiceIntentions", "apps", api.name, destination={"name": api.name}, sources=sources)
        upstream = {
            "DestinationName": api.name,
            "DestinationPeer": "pods",
            "LocalBindAddress": FAR,
            "LocalBindPort": 9191,
        }
        sidecar = {"SidecarService": {"Proxy": {"Upstreams": [upstream]}}}
        far("/v1/agent/service/register", "PUT", {"Name": "web", "Port": 8080, "Connect": sidecar})
        stack.enter_context(vm.running("far-envoy", *inside, "serai", "connect", "envoy", "-sidecar-for", "web", **env))
        eventually(lambda: request(f"http://{FAR}:9191").text, "api".__eq__, seconds=40, pause=0.3)

        what = "a rollout of the mesh gateways"
        with Load(lambda: request(f"http://{FAR}:9191"), what, pause=0.05) as load:
            kube.roll("serai", "deployment/serai-mesh-gateway")
            eventually(lambda: len(vm.instances("mesh-gateway")) == 2, seconds=60, pause=0.5)
        kube.figure(f"{what}, {load.count} calls", len(load.failures), "failed", most=0)
