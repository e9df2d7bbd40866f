"""Consul's custom resources become config entries."""

import pathlib
import random
import re
import time

import kube
import pytest
import releases
from apps import App
from harness import Failed, eventually, run, stays
from releases import COMPONENT


def condition(place):
    found = kube.call(place)
    [one] = found.get("status", {}).get("conditions", [{}])
    return one if one.get("observedGeneration") == found["metadata"]["generation"] else {}


def has_status(place, reason=""):
    """Without a reason, the resource must be synced."""
    return eventually(lambda: condition(place), lambda one: one.get("reason") == reason, what=place, seconds=20)


def intentions(destination, source, action="allow", namespace="apps", name="", meta=None):
    sources = [{"name": source, "action": action}]
    return kube.resource(
        "ServiceIntentions",
        kube.namespace(namespace),
        name or destination,
        meta,
        destination={"name": destination},
        sources=sources,
    )


def sources(vm, destination):
    answer = vm.ask(f"/v1/config/service-intentions/{destination}")
    return {one["Name"]: one.get("Action") for one in answer.json()["Sources"]} if answer.ok else {}


def test_an_intention_ships_with_the_application(vm):
    api, web = App("api").start("node-1").expose(), App("web").start("node-2")
    place, caller = intentions(api.name, web.name), web.pod()
    kube.kubectl("-n", "apps", "wait", "--for=condition=Synced", f"service-intentions/{api.name}")
    caller.reaches(api.url, "api")
    begun = time.monotonic()
    kube.call(place, "PATCH", {"spec": {"sources": [{"name": web.name, "action": "deny"}]}})
    eventually(lambda: not caller.call(api.url).ok, pause=0.02)
    kube.figure("from the change of a resource to the refused call", time.monotonic() - begun, "s", most=2)
    has_status(place)
    assert re.search(rf"{api.name} +True +\d", kube.kubectl("-n", "apps", "get", "serviceintentions"))


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_any_order_works_and_no_spec_changes(vm, seed):
    name = kube.unique("apps-api")
    permission = {"action": "allow", "http": {"pathPrefix": "/", "methods": ["GET"]}}
    specs = {
        "ServiceDefaults": {"protocol": "http"},
        "ServiceResolver": {"connectTimeout": "180s", "subsets": {"v1": {}, "v2": {"onlyPassing": True}}},
        "ServiceSplitter": {
            "splits": [{"weight": 90.5, "serviceSubset": "v1"}, {"weight": 9.5, "serviceSubset": "v2"}]
        },
        "ServiceRouter": {"routes": [{"match": {"http": {"pathExact": "/a"}}, "destination": {"serviceSubset": "v2"}}]},
        "ServiceIntentions": {"destination": {"name": name}, "sources": [{"name": "web", "permissions": [permission]}]},
    }
    kinds, places = random.Random(seed).sample(list(specs), len(specs)), {}
    for kind in kinds:
        places[kind] = kube.resource(kind, kube.namespace("apps"), name, **specs[kind])
        eventually(lambda kind=kind: condition(places[kind]), what=f"{kind} has a status", seconds=20)

    def stored():
        return [entry for entry in vm.call("/v1/config/") if entry.get("Name") == name]

    for kind, place in places.items():
        has_status(place)
        found = kube.call(place)
        assert found["spec"] == specs[kind] and "finalizers" not in found["metadata"]
    assert len(stored()) == len(specs)
    for kind in kinds:
        kube.call(places[kind], "DELETE")
        time.sleep(0.3)
    eventually(stored, [].__eq__, seconds=20)


def test_only_the_charts_namespace_configures_the_whole_mesh(vm):
    with pytest.raises(Failed, match="belongs in the namespace serai"):
        kube.resource("ProxyDefaults", kube.namespace("apps"), "global", config={"protocol": "http"})
    has_status(kube.resource("ProxyDefaults", "serai", "global", config={"local_connect_timeout_ms": 4000}))
    has_status(kube.resource("Mesh", "serai", "mesh", http={"sanitizeXForwardedClientCert": True}))
    assert vm.call("/v1/config/mesh/mesh")["HTTP"] == {"SanitizeXForwardedClientCert": True}
    with pytest.raises(Failed, match="pathPrefx"):
        rule = {"name": "web", "permissions": [{"action": "allow", "http": {"pathPrefx": "/a", "methods": ["GET"]}}]}
        kube.resource("ServiceIntentions", "apps", "typo", destination={"name": "apps-api"}, sources=[rule])


def test_a_namespace_cannot_open_anothers_service_even_past_the_webhook(vm):
    name = kube.unique("apps-api")
    with pytest.raises(Failed, match=r"names\.other"):
        intentions(name, "other-web", namespace="other")

    def select(value):
        patch = f'[{{"op": "replace", "path": "/webhooks/2/objectSelector", "value": {value}}}]'
        kube.kubectl("patch", "mutatingwebhookconfiguration/serai", "--type=json", "-p", patch)

    try:
        select('{"matchLabels": {"no": "object"}}')
        place = eventually(lambda: intentions(name, "other-web", namespace="other"))
    finally:
        select("{}")
    has_status(place, "NameRefused")
    assert not sources(vm, name)
    eventually(lambda: kube.events("other", name), lambda text: "names.other" in text)
    eventually(
        lambda: run("serai", "doctor", env=vm.env, check=False).stdout,
        lambda text: "custom resources" in text,
        seconds=20,
        pause=1,
    )


def test_an_edit_is_undone_and_a_foreign_entry_needs_consent(vm):
    ours, theirs = kube.unique("apps-api"), kube.unique("apps-db")
    has_status(intentions(ours, "web"))
    for words in (["create", "extra", ours], ["delete", "web", ours]):
        assert "will undo" in run("serai", "intention", *words, env=vm.env).stderr
        eventually(lambda: sources(vm, ours), {"web": "allow"}.__eq__)
    vm.call(
        "/v1/config", "PUT", {"Kind": "service-intentions", "Name": ours, "Sources": [{"Name": "x", "Action": "deny"}]}
    )
    eventually(lambda: sources(vm, ours), {"web": "allow"}.__eq__)

    vm.allow("old", theirs)
    place = intentions(theirs, "web")
    assert "migrate-entry" in has_status(place, "ExternallyManagedConfigError")["message"]
    assert sources(vm, theirs) == {"old": "allow"}
    kube.call(place, "PATCH", {"metadata": {"annotations": kube.annotations(migrate_entry="true")}})
    eventually(lambda: sources(vm, theirs), {"web": "allow"}.__eq__)
    second = intentions(theirs, "late", name=f"z-{theirs}")
    has_status(second, "DuplicateResource")
    kube.call(place, "DELETE")
    eventually(lambda: sources(vm, theirs), {"late": "allow"}.__eq__)


def test_deleting_a_crd_removes_no_intention(vm):
    name = kube.unique("apps-api")
    has_status(intentions(name, "web"))
    try:
        kube.kubectl("delete", "crd", "serviceintentions.consul.hashicorp.com")
        stays(lambda: sources(vm, name), seconds=3)
    finally:
        releases.upgrade("--wait")
    # The controller has listed the new CRD when another resource is synced.
    has_status(eventually(lambda: intentions(kube.unique("apps-db"), "web")))
    assert sources(vm, name)
    has_status(place := intentions(name, "web"))
    kube.call(place, "DELETE")
    eventually(lambda: not sources(vm, name))


def test_1000_resources_and_5000_endpoints_need_120_mb_and_no_write_at_rest(vm):
    unproxied = {"service.kubernetes.io/service-proxy-name": "none"}
    names = [kube.unique(f"apps-{number}") for number in range(500)]
    for number, name in enumerate(names[:100]):
        meta = {"labels": unproxied, "annotations": kube.annotations(service_sync="true")}
        kube.create("services", kube.namespace("apps"), name, meta, spec={"ports": [{"port": 80}], "clusterIP": "None"})
        kube.create(
            "endpointslices",
            "apps",
            name,
            {"labels": {**unproxied, "kubernetes.io/service-name": name}},
            addressType="IPv4",
            ports=[{"port": 80}],
            endpoints=[{"addresses": [f"10.9.{number}.{last + 1}"]} for last in range(50)],
        )
    for name in names:
        kube.resource("ServiceDefaults", "apps", name, protocol="http")
        intentions(name, "web")

    def versions():
        found = [
            one for kind in ("servicedefaults", "serviceintentions") for one in kube.call(kube.path(kind))["items"]
        ]
        assert len(found) == 1000
        return [one["metadata"]["resourceVersion"] for one in found if "lastSyncedTime" in one.get("status", {})]

    eventually(lambda: len(versions()), (1000).__eq__, seconds=120, pause=3)
    for name in names[:100]:
        eventually(lambda name=name: len(vm.instances(f"{name}-apps")), (50).__eq__, seconds=60, pause=0.5)

    def state():
        return versions(), [entry["ModifyIndex"] for entry in vm.call("/v1/config/")]

    before = state()
    time.sleep(35)
    assert state() == before
    peaks = []
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        if b"kubernetes\0controller" in run("cat", process / "cmdline", check=False).stdout.encode():
            peaks.append(int(re.findall(r"VmHWM:\s*(\d+)", (process / "status").read_text())[0]) * 1024 / 1e6)
    assert len(peaks) == len(kube.living("serai", COMPONENT + "controller"))
    kube.figure("the controller's peak memory with 1,000 resources and 5,000 endpoints", max(peaks), "MB", most=120)
