"""The operator repairs access, and no change of `replicas` costs the quorum."""

import json
import re

import kube
import pytest
from apps import App
from harness import Failed, eventually, request, run, stays
from releases import COMPONENT, secret, upgrade
from traffic import calls, writes

SERVERS = kube.path("statefulsets", "serai", "serai-server")


def has_voters(vm, count):
    def voters():
        found = vm.call("/v1/operator/raft/configuration")["Servers"]
        return sorted((one["Node"], one["Voter"]) for one in found)

    wanted = [(f"serai-server-{number}", True) for number in range(count)]
    eventually(voters, wanted.__eq__, seconds=90, pause=0.5)
    eventually(lambda: len(kube.pods("serai", COMPONENT + "server")) == count, seconds=70, pause=0.5)
    eventually(lambda: vm.call("/v1/operator/autopilot/health"), seconds=30, pause=0.5)


def unsafe():
    return kube.call(SERVERS)["metadata"]["annotations"].get("unsafe-replicas")


def test_deleted_access_comes_back(vm):
    with calls(vm, "the deletion of both auth methods"):
        vm.call("/v1/acl/auth-method/kubernetes", "DELETE")
        vm.call("/v1/acl/auth-method/kubernetes_sync", "DELETE")
        late = App("late").start()
        late.pod()
        vm.finds(late.name, 1)

    def records():
        kinds = ("auth-methods", "policies", "binding-rules")
        return [one["ModifyIndex"] for kind in kinds for one in vm.call(f"/v1/acl/{kind}")]

    stays(records, records().__eq__, seconds=12, pause=1)


def test_dns_goes_on_while_the_tokens_are_replaced(vm):
    pod = App("plain", meshed=False).start().pod()
    address = kube.call(kube.path("services", "serai", "serai-dns"))["spec"]["clusterIP"]
    old = [secret(name) for name in ("serai-dns", "serai-resources", "serai-metrics")]
    kube.kubectl("-n", "serai", "delete", "secret", "serai-dns", "serai-resources", "serai-metrics")

    def statuses():
        for _ in range(2):
            query = ("-n", "apps", "exec", pod.name, "--", "nslookup", "-type=a", "node-1.node.consul", address)
            responses.append(run("kubectl", *query, check=False).stdout)
        url = f"http://127.0.0.1:{vm.port}/v1/acl/token/self"
        return [request(url, headers={"X-Consul-Token": token}).status for token in old]

    responses = []
    eventually(statuses, [200, 403, 403].__eq__, seconds=20, pause=1)
    kube.resource("ServiceDefaults", "apps", name := kube.unique("apps-late"), protocol="http")
    eventually(lambda: vm.call(f"/v1/config/service-defaults/{name}"), seconds=30)
    eventually(statuses, [403, 403, 403].__eq__, seconds=150, pause=2)
    statuses()
    assert all("Name:" in text for text in responses)


def test_servers_grow_shrink_and_roll_back(vm):
    with writes(vm, "changes of the number of servers"):
        upgrade("--set=servers.replicas=5", "--wait")
        has_voters(vm, 5)
        run("helm", "rollback", "serai", "-n", "serai", "--wait")
        has_voters(vm, 3)
        upgrade("--set=servers.replicas=1", "--wait")
        has_voters(vm, 1)
        advice = run("serai", "doctor", "-format=json", env=vm.env, check=False).stdout
        assert not re.search("ssh|systemctl", advice), advice
        # These two start with the volumes of servers that have left.
        run("helm", "rollback", "serai", "-n", "serai", "--wait")
        has_voters(vm, 3)


def test_servers_return_after_the_last_one_has_moved(vm):
    upgrade("--set=servers.replicas=1", "--wait")
    has_voters(vm, 1)
    kube.kubectl("-n", "serai", "delete", "pod", "serai-server-0")
    has_voters(vm, 1)
    run("helm", "rollback", "serai", "-n", "serai", "--wait")
    has_voters(vm, 3)


def test_doctors_command_for_proxies_works_in_an_agents_pod(vm):
    pod = kube.pods("serai", COMPONENT + "agent")[0]["metadata"]["name"]
    words = f"kubectl -n serai exec -i {pod} -- serai connect status -token-file /dev/stdin -format=json".split()
    assert json.loads(run(*words, stdin=vm.env["CONSUL_HTTP_TOKEN"]).stdout) is not None


def test_fewer_servers_are_refused_only_if_those_that_stay_are_down(vm):
    def stop(pod):
        kube.kubectl("cordon", "node-1", "node-2")
        kube.kubectl("-n", "serai", "delete", "pod", pod, "--now")

    try:
        stop("serai-server-0")
        eventually(lambda: unsafe() == "1,2", seconds=20)
        with pytest.raises(Failed, match="too few of the remaining servers"):
            upgrade("--set=servers.replicas=1")
        with pytest.raises(Failed, match="too few of the remaining servers"):
            kube.call(SERVERS, "PATCH", {"spec": {"replicas": 1}})
        with pytest.raises(Failed, match=r"lower servers\.replicas"):
            kube.kubectl("-n", "serai", "scale", "statefulset/serai-server", "--replicas=1")
        advice = run("serai", "doctor", "-format=json", env=vm.env, check=False).stdout
        assert "kubectl -n serai" in advice and not re.search("ssh|systemctl", advice), advice
        kube.kubectl("uncordon", "node-1", "node-2")
        has_voters(vm, 3)
        assert "of 3 servers run on one node" in run("serai", "doctor", "-format=json", env=vm.env, check=False).stdout

        stop("serai-server-2")
        # It is refused until the operator has seen which server is down.
        eventually(lambda: kube.call(SERVERS, "PATCH", {"spec": {"replicas": 2}}), seconds=20, pause=0.5)
        has_voters(vm, 2)
    finally:
        kube.kubectl("uncordon", "node-1", "node-2")
        kube.kubectl("-n", "serai", "patch", "statefulset/serai-server", "-p", json.dumps({"spec": {"replicas": 3}}))
        upgrade("--force-conflicts", "--wait")
    has_voters(vm, 3)
