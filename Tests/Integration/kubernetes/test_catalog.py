"""The installed chart without the mesh: who gets in, DNS, and the Services of real pods."""

import json
import time

import kube
import pytest
import releases
from apps import App, Pod
from beside import Machine
from harness import eventually, request, tls_context


def test_nodes_speak_only_tls_and_show_only_their_readiness_without_a_token(vm):
    tls = tls_context(kube.call(kube.path("configmaps", "serai", "serai-ca"))["data"]["ca.pem"])
    for component, name in {"server": "serai-api", "agent": "serai-agent"}.items():
        for pod in map(Pod, kube.living("serai", releases.COMPONENT + component)):
            url, options = f"https://{pod.address}:8501/v1", {"tls": tls, "server_name": f"{name}.serai.svc"}
            assert request(f"{url}/agent/ready", **options).ok
            assert request(f"{url}/kv/a", "PUT", "b", **options).status == 403
            assert request(f"{url}/catalog/nodes", **options).json() == []
            assert not request(f"http://{pod.address}:8500/v1/agent/ready").was_sent


@pytest.mark.parametrize("other", ["account", "node"])
def test_a_token_of_another_account_or_node_does_not_join(vm, other):
    if other == "account":
        app = App("plain", meshed=False).start("node-1")
        node, token = "node-1", kube.account_token("apps", app.name, "serai-nodes", app.pod().name)
    else:
        agent = Pod(kube.living("serai", releases.COMPONENT + "agent")[0])
        node, token = "node-3", kube.account_token("serai", "serai-agent", "serai-nodes", agent.name)
    stranger = Machine(kube.unique("stranger"))
    joining = {"enabled": True, "intro_token": token, "server_addresses": ["serai-server.serai.svc.cluster.local"]}
    config = {
        "auto_config": joining,
        "tls": {"defaults": {"ca_file": str(vm.ca_file)}},
        "ports": {"http": 7500, "dns": -1},
    }
    (file := stranger.folder / "serai.json").write_text(json.dumps(config))
    flags = ["-node", node, "-bind", kube.BESIDE, "-data-dir", stranger.folder / "data", "-config-file", file]
    with stranger.running("serai", "serai", "agent", *flags) as process:
        eventually(lambda: process.output[-1500:], lambda text: "assertion" in text, seconds=15)
    assert [one["Name"] for one in vm.call("/v1/agent/members") if one["Addr"] == kube.BESIDE] == ["vm"]


def test_a_pod_resolves_a_service_of_a_machine(vm):
    pod = App("plain", meshed=False).start().pod()
    with vm.registered("db"):
        eventually(lambda: pod.steer("resolve/db.service.consul").text, kube.BESIDE.__eq__, seconds=15)


def test_dns_on_a_machine_follows_the_pods_of_a_service(vm):
    app = App("files", meshed=False).start("node-1", "node-2").expose(service_sync="true")
    (first, second), name = app.pods(), f"{app.name}-apps"
    vm.finds(name, 2)
    begun = first.turn_unready()
    vm.finds(name, 1)
    kube.figure("an unready pod of a Service is out of DNS", time.monotonic() - begun, "s", most=2)
    first.steer("mend/http")
    vm.finds(name, 2)
    begun = time.monotonic()
    second.delete_by_force()
    vm.finds(name, 1)
    kube.figure("a deleted pod of a Service is out of DNS", time.monotonic() - begun, "s", most=2)


def test_a_machine_reaches_a_service_at_its_node_port(vm):
    app = App("files", meshed=False).start("node-2").expose("NodePort", service_sync="true")
    vm.finds(f"{app.name}-apps", 1)
    service = vm.instances(f"{app.name}-apps")[0]["Service"]
    assert service["Address"] == "10.77.0.12"
    eventually(lambda: request(f"http://10.77.0.12:{service['Port']}").text, "files".__eq__, seconds=10)


def test_a_wrong_annotation_of_a_service_is_named_in_an_event(vm):
    app = App("files", meshed=False).expose(service_sync="true", service_port="nowhere")
    eventually(lambda: kube.events("apps", app.name), lambda text: "service-port" in text, seconds=15)


def test_a_service_with_another_name_than_its_meshed_pods_reaches_them(vm):
    api, web = App("api").start().expose(service_name="apps-other"), App("web").start()
    vm.allow(web.name, api.name)
    api.pod()
    web.pod().reaches(api.url, "api")
    assert not kube.events("apps", api.name)
