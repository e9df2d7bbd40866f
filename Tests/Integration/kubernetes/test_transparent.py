"""All connections of a pod go through its sidecar."""

from apps import PROBES, App
from harness import eventually, stays


def test_each_kind_of_probe_fails_when_the_application_does_and_only_then(vm):
    apps = {kind: App(kind, probe=kind).start() for kind in PROBES}
    pods = {kind: app.pod() for kind, app in apps.items()}
    stays(lambda: [pod.is_ready() for pod in pods.values()], all, seconds=3)
    for kind, pod in pods.items():
        pod.turn_unready(kind)
    stays(lambda: [not pod.is_ready() for pod in pods.values()], all)
    for kind, pod in pods.items():
        pod.steer(f"mend/{kind}")
    eventually(lambda: [pod.is_ready() for pod in pods.values()], all, seconds=10)


def test_the_name_of_a_service_leads_through_the_mesh_and_others_are_refused(vm):
    api, web = App("api").start("node-1"), App("web").start("node-2")
    api.expose(service_sync="true", service_name=api.name)
    plain = App("plain", meshed=False).start().expose()
    callee, caller, outsider = api.pod(), web.pod(), plain.pod()
    caller.reaches(plain.url, "plain")
    assert not caller.call(api.url).ok
    vm.allow(web.name, api.name)
    caller.reaches(api.url, "api")
    outsider.reaches(f"http://{callee.address}:9000", "api")
    for url in (api.url, f"http://{callee.address}:8080", f"http://{callee.address}:19000/clusters"):
        assert outsider.call(url).status == 502, url
    assert [one["Node"]["Node"] for one in vm.instances(api.name)] == ["node-1"], "the sync leaves meshed pods alone"


def test_a_split_applies_to_the_name_of_a_service(vm):
    old, new, web = App("old").start().expose(), App("new").start(), App("web").start()
    for app in (old, new):
        vm.call("/v1/config", "PUT", {"Kind": "service-defaults", "Name": app.name, "Protocol": "http"})
        vm.allow(web.name, app.name)
    splits = [{"Weight": 50, "Service": app.name} for app in (old, new)]
    vm.call("/v1/config", "PUT", {"Kind": "service-splitter", "Name": old.name, "Splits": splits})
    caller = web.pod()
    eventually(lambda: {caller.call(old.url).text for _ in range(20)}, {"old", "new"}.__eq__, seconds=25)


def test_a_plain_service_is_not_diverted_to_a_machine_with_its_name(vm):
    plain, web = App("plain", meshed=False).start().expose(), App("web").start()
    vm.allow(web.name, plain.name)
    plain.pod()
    caller = web.pod()
    with vm.meshed(plain.name, upstream=web.name):
        caller.reaches(f"http://{plain.name}.virtual.consul", "machine")
        stays(lambda: caller.call(plain.url).text == "plain", seconds=3)
