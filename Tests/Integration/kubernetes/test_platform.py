"""The guide's sections on ingress, NetworkPolicy and metrics."""

import json
import os

import kube
import pages
import releases
from apps import App
from harness import eventually, request, run, tls_context

PAGE = pages.read("docs/guides/kubernetes.md")


def as_json(block):
    return json.loads(run("kubectl", "create", "--dry-run=client", "-o=json", "-f", "-", stdin=block.code).stdout)


def test_traefik_with_a_sidecar_is_an_ingress(vm):
    # Traefik needs the dynamic loader, which comes with the second program.
    run(kube.HERE / "bed", "image", "localhost/traefik:test", os.environ["TRAEFIK"], "/usr/bin/true")
    api, ingress = App("api").deploy(2).expose(), App("traefik")
    notes = PAGE.block("exclude-inbound-ports").code
    ingress.meta["annotations"] = {
        key: json.loads(value) for key, value in (line.split(": ") for line in notes.splitlines())
    }
    flags = ["--entrypoints.web.address=:8000", "--providers.kubernetesingress", "--global.checknewversion=false"]
    ingress.container |= {
        "image": "localhost/traefik:test",
        "command": ["traefik", *flags],
        "ports": [{"containerPort": 8000}],
        "readinessProbe": {"tcpSocket": {"port": 8000}, "periodSeconds": 1},
    }
    subject = {"kind": "ServiceAccount", "namespace": "apps", "name": ingress.name}
    role = {"kind": "ClusterRole", "name": "cluster-admin"}
    kube.create("clusterrolebindings", "", ingress.name, subjects=[subject], roleRef=role)
    route = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": api.name, "port": {"number": 80}}}}
    kube.create("ingresses", "apps", api.name, spec={"rules": [{"host": "shop.example", "http": {"paths": [route]}}]})
    api.pods()
    url = f"http://{ingress.start().pod().address}:8000"

    def visit():
        return request(url, headers={"Host": "shop.example"})

    eventually(visit, lambda answer: answer.status in (500, 502), what="a call without an intention fails", seconds=20)
    vm.allow(ingress.name, api.name)
    eventually(lambda: {visit().text for _ in range(10)}, {"api"}.__eq__, seconds=20)


def test_the_guides_network_policy_admits_calls_and_prometheus(vm):
    """The bed enforces no NetworkPolicy. So the callee's node gets its ports as a firewall."""
    policy = as_json(PAGE.block("kind: NetworkPolicy"))
    ports = [port["port"] for rule in policy["spec"]["ingress"] for port in rule["ports"]]
    api, web = App("api", enable_metrics="true").start("node-1").expose(), App("web").start("node-2")
    vm.allow(web.name, api.name)
    callee, caller = api.pod(), web.pod()
    nft = (kube.HERE / "bed", "node", 1, "nft")
    rule = f"ip daddr {callee.address} ct state new tcp dport != {{ {', '.join(map(str, ports))} }} reject"
    try:
        run(*nft, f"table inet policy_test {{ chain in_pod {{ type filter hook forward priority 0; {rule}; }}; }}")
        assert run("curl", "-sm2", f"http://{callee.address}:9000", check=False).returncode
        caller.reaches(api.url, "api")
        assert "envoy_server_live" in request(f"http://{callee.address}:20200/metrics").text
    finally:
        run(*nft, "delete table inet policy_test")


def test_the_token_for_metrics_reads_those_of_servers_and_agents_and_no_key(vm):
    tls = tls_context(kube.call(kube.path("configmaps", "serai", "serai-ca"))["data"]["ca.pem"])
    headers = {"Authorization": f"Bearer {releases.secret('serai-metrics')}"}
    for component in ("server", "agent"):
        base = f"https://{kube.living('serai', releases.COMPONENT + component)[0]['status']['podIP']}:8501"
        assert "# TYPE" in request(f"{base}/v1/agent/metrics?format=prometheus", tls=tls, headers=headers).text
        assert request(f"{base}/v1/kv/any", tls=tls, headers=headers).status == 403


def test_an_open_port_of_a_pod_in_explicit_mode_is_reported(vm):
    safe = App("safe", transparent_proxy="false").start()
    safe.pod()
    eventually(
        lambda: vm.instances(safe.name)[0]["Service"]["Meta"].get("open-port"),
        lambda port: port == "8080",
        seconds=40,
        pause=1,
    )
    assert "around their sidecar" in run("serai", "doctor", "-format=json", env=vm.env, check=False).stdout


def test_one_account_cannot_stop_the_logins_of_others(vm):
    greedy, place = App("greedy"), "/v1/acl/auth-method/kubernetes"
    login = {"AuthMethod": "kubernetes", "BearerToken": kube.account_token("apps", greedy.name, "serai")}
    method = vm.call(place)
    vm.call(place, "PUT", {**method, "MaxTokens": 20})
    try:
        eventually(lambda: vm.ask("/v1/acl/login", "POST", login).status, (429).__eq__, seconds=30, pause=0)
        App("web").start().pod()
    finally:
        vm.call(place, "PUT", method)
