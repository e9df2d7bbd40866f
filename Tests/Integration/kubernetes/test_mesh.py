"""Pods with a sidecar: their calls, their names and their end."""

import time

import kube
import pytest
import releases
from apps import IMAGE, RESTRICTED, App
from beside import UPSTREAM
from harness import eventually, stays


def test_restricted_pods_call_an_upstream_while_an_intention_allows_it(vm):
    kube.namespace("strict", {"pod-security.kubernetes.io/enforce": "restricted"})
    api = App("api", "strict", transparent_proxy="false", service_tags="a,b", service_meta_team="x").start("node-1")
    web = App("web", "strict", transparent_proxy="false", connect_service_upstreams=f"{api.name}:9191").start("node-2")
    callee, caller = api.pod(), web.pod()
    vm.finds(api.name, 1)
    [found] = vm.instances(api.name)
    service = found["Service"]
    assert (found["Node"]["Node"], service["Address"], service["Port"]) == ("node-1", callee.address, 8080)
    assert callee.uid in service["ID"] and service["Tags"] == ["a", "b"] and service["Meta"]["team"] == "x"
    eventually(lambda: caller.would_call(callee), seconds=10)
    assert not caller.call(UPSTREAM).ok
    vm.allow(web.name, api.name)
    caller.reaches(UPSTREAM, "api")
    vm.allow(web.name, api.name, "deny")
    eventually(lambda: not caller.call(UPSTREAM).ok, seconds=10)


@pytest.mark.parametrize("place", ["machine", "nomad"])
def test_calls_go_both_ways_between_a_pod_and(vm, place):
    name = kube.unique(place)
    web = App("web", connect_service_upstreams=f"{name}:9191").start()
    vm.allow(web.name, name)
    vm.allow(name, web.name)
    with (vm.meshed if place == "machine" else vm.nomad_job)(name, upstream=web.name) as other:
        web.pod().reaches(UPSTREAM, place)
        web.pod().reaches(f"http://{name}.virtual.consul", place)
        other.reaches(UPSTREAM, "web")


def test_an_unready_or_deleted_pod_is_out_of_dns_and_all_sidecars_in_two_seconds(vm):
    api = App("api").start("node-1")
    web = App("web", connect_service_upstreams=f"{api.name}:9191").start("node-1", "node-2")
    vm.allow(web.name, api.name)
    pod, callers = api.pod(), web.pods()

    def known():
        return [vm.in_dns(api.name), *(caller.would_call(pod) for caller in callers)]

    def leaves(what, begun):
        eventually(known, lambda places: not any(places), seconds=15, pause=0.05)
        kube.figure(f"{what} is out of DNS and all sidecars", time.monotonic() - begun, "s", most=2)

    eventually(known, all, seconds=15)
    leaves("an unready meshed pod", pod.turn_unready())
    pod.steer("mend/http")
    eventually(known, all, seconds=15)
    begun = time.monotonic()
    pod.delete_by_force()
    leaves("a meshed pod that is deleted by force", begun)
    eventually(lambda: pod.uid not in vm.ask("/v1/catalog/node/node-1").text, seconds=15)
    stays(known, lambda places: not any(places), seconds=3)


def test_a_pod_that_is_deleted_while_its_agent_is_down_leaves_nothing(vm):
    api = App("api")
    api.spec["terminationGracePeriodSeconds"] = 2
    doomed, other = api.start("node-2", "node-2").pods()
    vm.finds(api.name, 2)
    with releases.agent_away("node-2"):
        doomed.delete_by_force()
        eventually(lambda: not doomed.steer("", seconds=1).ok, seconds=40)
    eventually(lambda: doomed.uid not in vm.ask("/v1/catalog/node/node-2").text, seconds=20)
    vm.finds(api.name, 1)
    assert not other.restarts()


def test_a_job_calls_at_once_and_ends(vm):
    api = App("api").start()
    job = App("job", connect_service_upstreams=f"{api.name}:9191")
    vm.allow(job.name, api.name)
    api.pod()
    eventually(lambda: vm.call(f"/v1/health/connect/{api.name}?passing"), seconds=10)
    call = {"image": IMAGE, "command": ["wget", "-O-", UPSTREAM], "securityContext": RESTRICTED}
    job.spec |= {"restartPolicy": "Never", "initContainers": [{"name": "first", **call}]}
    job.spec["containers"] = [{"name": "second", **call}]
    kube.create("jobs", "apps", job.name, spec={"backoffLimit": 0, "template": job.template})
    place = kube.path("jobs", "apps", job.name)
    status = eventually(lambda: kube.call(place)["status"], lambda status: status.get("conditions"), seconds=45)
    assert all("Fail" not in one["type"] for one in status["conditions"]), status
    eventually(lambda: job.name not in vm.ask("/v1/catalog/services").text, seconds=10)


def test_a_pod_without_a_port_makes_calls_and_gets_none(vm):
    api = App("api").start()
    job = App("job", probe="tcp", connect_service_upstreams=f"{api.name}:9191")
    del job.container["ports"]
    vm.allow(job.name, api.name)
    job.start().pod().reaches(UPSTREAM, "api")
    stays(lambda: not vm.call(f"/v1/health/connect/{job.name}?passing") and not vm.in_dns(job.name), seconds=3)


def test_a_name_is_granted_and_taken_away_without_a_restart_of_agents(vm):
    def agents():
        return {pod["metadata"]["uid"] for pod in kube.living("serai", releases.COMPONENT + "agent")}

    before, api = agents(), App("api", "late")
    try:
        releases.install("--set 'names.late={late-*}'")
        eventually(lambda: all(api.dry_run().status == 201 for _ in range(5)), seconds=30)
        api.start().pod()
        vm.finds(api.name, 1)
    finally:
        releases.install()
    eventually(lambda: api.name not in vm.call("/v1/catalog/services"), seconds=150, pause=1)
    assert agents() == before


def test_the_webhook_refuses_a_name_that_is_not_granted(vm):
    answer = App("web", connect_service="db").dry_run()
    assert answer.status >= 400 and "connect-service" in answer.text
    for name in ("db", "apps-api"):
        app = App("web", "other")
        kube.create("serviceaccounts", "other", name)
        app.spec["serviceAccountName"] = name
        answer = app.dry_run()
        assert answer.status >= 400 and name in answer.text and "names" in answer.text


def test_the_servers_give_an_account_only_its_own_granted_name(vm):
    def login(namespace, name):
        kube.create("serviceaccounts", kube.namespace(namespace), name)
        body = {"AuthMethod": "kubernetes", "BearerToken": kube.account_token(namespace, name, "serai")}
        return vm.ask("/v1/acl/login", "POST", body)

    token = login("apps", "apps-api").json()
    assert [one["ServiceName"] for one in token["ServiceIdentities"]] == ["apps-api"]
    assert token["ExpirationTime"] and not token.get("Policies") and not token.get("Roles")
    for pair in (("other", "apps-api"), ("default", "apps-api"), ("apps", "db"), ("apps", "serai-controller")):
        assert login(*pair).status == 403, pair
    assert login("apps", "apps-api-sidecar-proxy").status == 403


@pytest.mark.parametrize("name", ["connect-inject", "connect-service-port", "connect-service-upstreams"])
def test_a_wrong_annotation_is_named_in_the_refusal(vm, name):
    answer = App("web", **{name.replace("-", "_"): "wrong"}).dry_run()
    assert answer.status >= 400 and name in answer.json()["message"]


def test_an_unknown_annotation_is_named_in_a_warning(vm):
    answer = App("web", connect_servise="web").dry_run()
    assert answer.status == 201 and "connect-servise" in str(answer.headers.get_all("Warning"))


@pytest.mark.parametrize("kind", ["pods", "deployments", "statefulsets", "daemonsets", "jobs", "cronjobs"])
def test_the_author_of_each_workload_is_warned_of_wrong_annotations(vm, kind):
    def warnings(annotations):
        template = App("web").template
        template["metadata"]["annotations"] = {f"consul.hashicorp.com/{name}": value for name, value in annotations}
        group = "apis/apps"
        body = {"spec": {"template": template, "selector": {"matchLabels": template["metadata"]["labels"]}}}
        if kind == "pods":
            group, body = "api", template
        elif kind.endswith("jobs"):
            template["spec"]["restartPolicy"] = "Never"
            group, body = "apis/batch", {"spec": {"template": template}}
        if kind == "cronjobs":
            body = {"spec": {"schedule": "@daily", "jobTemplate": body}}
        body.setdefault("metadata", {})["name"] = "advised"
        answer = kube.ask(f"/{group}/v1/namespaces/apps/{kind}?dryRun=All", "POST", body)
        assert answer.status == 201, answer.text
        return " ".join(answer.headers.get_all("Warning") or [])

    assert not warnings([("connect-inject", "true")])
    assert "conect-inject" in warnings([("conect-inject", "true")])
    assert "servise-tags" in warnings([("connect-inject", "true"), ("servise-tags", "a")])
    if kind != "pods":
        assert "connect-service-port" in warnings([("connect-inject", "true"), ("connect-service-port", "none")])


def test_a_sidecar_gets_limits_only_where_a_quota_demands_them(vm):
    def limits():
        answer = app.dry_run()
        if answer.status != 201:
            return answer
        return [one["resources"].get("limits") for one in answer.json()["spec"]["initContainers"]]

    app = App("web", "other")
    app.container["resources"] = {"limits": {"memory": "32Mi"}}
    assert limits() == [None, None]
    kube.create("resourcequotas", "other", "memory", spec={"hard": {"limits.memory": "8Gi"}})
    eventually(limits, lambda found: found == [{"memory": "256Mi"}] * 2, seconds=15)
    app.start().pod()
    usual = {"type": "Container", "default": {"memory": "128Mi"}, "max": {"memory": "128Mi"}}
    kube.create("limitranges", "other", "usual", spec={"limits": [usual]})
    eventually(limits, lambda found: found == [{"memory": "128Mi"}] * 2, seconds=15)


def test_prometheus_reads_the_metrics_of_envoy_and_the_application_and_nothing_else(vm):
    api = App("api", enable_metrics="true", enable_metrics_merging="true").start()
    broken = App("broken", enable_metrics="true", enable_metrics_merging="true", service_metrics_port=1).start()
    prometheus = App("prometheus", meshed=False).start().pod()
    for app, series in ((api, "application_up 1"), (broken, "consul_merged_service_metrics_success 0")):
        pod = app.pod()
        notes = kube.call(pod.path)["metadata"]["annotations"]
        assert notes["prometheus.io/scrape"] == "true"
        base = f"http://{pod.address}:{notes['prometheus.io/port']}"
        lines = prometheus.call(base + notes["prometheus.io/path"]).text.splitlines()
        assert series in lines and any(line.startswith("envoy_server_live") for line in lines), lines[-9:]
        assert not any(prometheus.call(url).ok for url in (f"{base}/who", f"http://{pod.address}:8080/metrics"))
