"""An allowed call reaches the pods and the port that it would reach without Serai."""

import os
import random
import time

import kube
import pytest
import releases
from apps import App
from harness import Load, eventually, stays

#: Each namespace has a twin without any sidecar, in which Kubernetes alone decides.
TWINS = {"apps": "twin-apps", "other": "twin-other"}
#: The namespace, account, mode and first port of each pod. The port `web` is the first, and `second` is the other one.
PODS = {
    "a1": ("apps", "a", "transparent", 8080),
    "a2": ("apps", "a", "transparent", 8090),
    "b": ("apps", "b", "explicit", 8080),
    "denied": ("apps", "denied", "explicit", 8080),
    "plain": ("apps", "plain", None, 8090),
    "far": ("other", "far", "transparent", 8080),
    "far-plain": ("other", "plain", None, 8080),
}
LABELS = ["red", "green", "blue"]
SERVICES = [("apps", "one"), ("apps", "two"), ("apps", "three"), ("other", "one")]


class Site:
    """The pods, and a caller."""

    def __init__(self, is_twin):
        self.names = TWINS if is_twin else {name: name for name in TWINS}
        self.apps, self.accounts, self.run = {}, {}, kube.unique("run")
        for number, (name, (namespace, account, mode, port)) in enumerate(PODS.items()):
            notes = {"transparent_proxy": "false"} if mode == "explicit" else {}
            app = App(name, self.names[namespace], meshed=bool(mode) and not is_twin, **notes)
            app.spec["serviceAccountName"] = self.accounts.setdefault((namespace, account), app.name)
            app.container["ports"] = [
                {"name": "web", "containerPort": port},
                {"name": "second", "containerPort": 8080 + 8090 - port},
            ]
            app.container["readinessProbe"]["httpGet"] = {"port": 8080, "path": "/health"}
            app.container["readinessProbe"]["periodSeconds"] = 2
            app.meta["labels"]["run"] = self.run
            self.apps[name] = app.start(f"node-{number % 2 + 1}")
        self.pods = {name: app.pod() for name, app in self.apps.items()}
        self.web = App("web", self.names["apps"], meshed=not is_twin).start()
        self.caller = self.web.pod()

    def change(self, labels, unready, services):
        for name, pod in self.pods.items():
            own = {label: "yes" if label in labels[name] else None for label in LABELS}
            kube.call(pod.path, "PATCH", {"metadata": {"labels": own}})
            pod.steer("break/http" if name == unready else "mend/http")
        for (namespace, name), drawn in services.items():
            spec = {**drawn, "selector": {**drawn["selector"], "run": self.run}}
            place = kube.path("services", self.names[namespace], name)
            old = kube.ask(place)
            if old.ok and (old.json()["spec"]["clusterIP"] == "None") == ("clusterIP" in spec):
                kept = {"clusterIP": old.json()["spec"]["clusterIP"]}
                kube.call(place, "PUT", {"metadata": old.json()["metadata"], "spec": {**spec, **kept}})
            else:
                kube.ask(place, "DELETE")
                kube.create("services", self.names[namespace], name, spec=spec)

    def survey(self, namespace, name, port):
        answer = self.caller.steer(f"survey/{name}.{self.names[namespace]}.svc.cluster.local:{port}", seconds=60)
        assert answer.ok, answer
        return answer.json()


def draw_service(chance):
    spec = {"selector": dict.fromkeys(chance.sample(LABELS, chance.choice([0, 1, 1, 2])), "yes")}
    if chance.random() < 0.3:
        return {**spec, "clusterIP": "None", "ports": [{"name": f"p{port}", "port": port} for port in (8080, 8090)]}
    targets = enumerate(chance.sample([8080, 8090, "web", "second"], chance.choice([1, 2])), start=80)
    return {**spec, "ports": [{"name": f"p{port}", "port": port, "targetPort": target} for port, target in targets]}


def agree(found, reference):
    """The denied pod refuses its share of the calls, unless a proxy tries another pod."""
    if not any(answer.startswith("denied") for answers in reference for answer in answers):
        return sorted(found) == sorted(reference)
    allowed = [[answer for answer in answers if not answer.startswith("denied")] for answers in reference]
    return sorted([answer for answer in answers if answer != "refused"] for answers in found) == sorted(allowed)


def test_the_same_pods_respond_as_without_the_mesh(vm):
    seed, rounds = int(os.environ["TEST_SEED"]), int(os.environ["TEST_ROUNDS"])
    chance, mesh, twin = random.Random(seed), Site(is_twin=False), Site(is_twin=True)
    for (_, account), name in mesh.accounts.items():
        if account not in ("denied", "plain"):
            vm.allow(mesh.web.name, name)
    responders = set()
    for number in range(rounds):
        labels = {name: [label for label in LABELS if chance.random() < 0.6] for name in PODS}
        unready, services = chance.choice([*PODS, None]), {place: draw_service(chance) for place in SERVICES}
        protocol = chance.choice(["tcp", "http"])
        entry = {"Kind": "service-defaults", "Name": mesh.accounts["apps", "a"], "Protocol": protocol}
        vm.call("/v1/config", "PUT", entry)
        for site in (mesh, twin):
            site.change(labels, unready, services)
        # Both could still agree on the last round.
        time.sleep(4)
        for place, spec in services.items():
            for port in spec["ports"]:
                _, reference = eventually(
                    lambda target=(*place, port["port"]): (mesh.survey(*target), twin.survey(*target)),
                    lambda pair: agree(*pair),
                    what=f"seed {seed}, round {number}, {protocol}: {place} {port} of {spec} with {labels}",
                    seconds=20,
                )
                responders.update(answer for answers in reference for answer in answers)
    assert len(responders) > len(PODS), responders


def test_no_call_fails_while_a_deployment_enters_and_leaves_the_mesh(vm):
    api, web = App("api", meshed=False), App("web").start()
    api.container["lifecycle"] = {"preStop": {"sleep": {"seconds": 3}}}
    api.deploy(2).expose().pods()
    vm.allow(web.name, api.name)
    caller = web.pod()
    caller.reaches(api.url, "api")
    with Load(lambda: caller.call(api.url), "calls", pause=0.02) as load:
        for injects in ("true", "false"):
            notes = kube.annotations(connect_inject=injects)
            change = {"spec": {"template": {"metadata": {"annotations": notes}}}}
            kube.call(kube.path("deployments", "apps", api.name), "PATCH", change)
            kube.kubectl("-n", "apps", "rollout", "status", "--timeout=100s", f"deployment/{api.name}")
            eventually(lambda: len(kube.pods("apps", f"app={api.name}")) == 2, seconds=40, pause=0.5)
            assert len(vm.instances(api.name)) == (2 if injects == "true" else 0)
    kube.figure(f"a Deployment enters and leaves the mesh, {load.count} calls", len(load.failures), "failed", most=0)


def test_a_pod_gets_calls_while_its_agent_is_away(vm):
    api, web = App("api").start("node-2").expose(), App("web").start("node-1")
    vm.allow(web.name, api.name)
    callee, caller = api.pod(), web.pod()
    caller.reaches(api.url, "api")
    with Load(lambda: caller.call(api.url), "calls by name", pause=0.1), releases.agent_away("node-2"):
        vm.finds(api.name, 0, seconds=40)
        stays(lambda: caller.call(f"http://{callee.address}:8080").ok, seconds=2)


def test_a_service_keeps_its_affinity_its_undeclared_port_and_its_failover(vm):
    api, spare, web = App("api"), App("spare").start(), App("web").start()
    del api.container["ports"]
    api.container["readinessProbe"]["httpGet"] = {"port": 8080, "path": "/health"}
    api.container["env"] = [{"name": "TEXT", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]
    api.start("node-1", "node-2").expose()
    spare.expose()
    for app in (api, spare):
        vm.allow(web.name, app.name)
    names, caller = {pod.name for pod in api.pods()}, web.pod()

    def responders():
        return {caller.call(api.url).text for _ in range(20)}

    eventually(responders, names.__eq__, seconds=20)
    kube.call(kube.path("services", "apps", api.name), "PATCH", {"spec": {"sessionAffinity": "ClientIP"}})
    kept = eventually(responders, lambda found: found < names, seconds=20)
    stays(responders, kept.__eq__, seconds=2)

    other = App("other").start()
    vm.allow(web.name, other.name)
    failover = {"Kind": "service-resolver", "Name": spare.name, "Failover": {"*": {"Service": other.name}}}
    vm.call("/v1/config", "PUT", failover)
    other.pod()
    caller.reaches(spare.url, "spare")
    spare.pod().delete_by_force()
    caller.reaches(spare.url, "other")


@pytest.mark.parametrize("is_transparent", ["true", "false"])
def test_intentions_decide_at_each_address_of_a_pod(vm, is_transparent):
    """A pod in explicit mode also listens around its sidecar."""
    api, web = App("api", transparent_proxy=is_transparent).start().expose("LoadBalancer"), App("web").start()
    place = kube.path("services", "apps", api.name)
    [port] = kube.call(place, "PATCH", {"spec": {"externalIPs": ["192.0.2.1"]}})["spec"]["ports"]
    kube.call(place + "/status", "PATCH", {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.2"}]}}})
    vm.allow(web.name, api.name)
    callee, caller = api.pod(), web.pod()
    urls = [api.url, f"http://{callee.address}:8080", "http://192.0.2.1", "http://192.0.2.2"]
    urls += [f"http://{node}:{port['nodePort']}" for node in ("10.77.0.11", "10.77.0.12")]
    for url in urls:
        caller.reaches(url, "api")
    vm.allow(web.name, api.name, "deny")
    eventually(lambda: not any(caller.call(url).ok for url in urls), seconds=10)
    stays(lambda: not any(caller.call(url).ok for url in urls), seconds=3)


def test_a_new_grant_applies_to_services_at_once(vm):
    caller = App("web").start()
    try:
        releases.upgrade("--set=names.fresh={fresh-*}", "--wait")
        api = App("api", "fresh").start().expose()
        vm.allow(caller.name, api.name)
        api.pod()
        eventually(lambda: caller.pod().call(f"{api.url}.fresh").text, "api".__eq__, seconds=5)
    finally:
        releases.upgrade("--set-json=names.fresh=[]", "--wait")
