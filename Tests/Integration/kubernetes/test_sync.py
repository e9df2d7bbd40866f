"""The controller as a process beside the real API server, with EndpointSlices that the tests write."""

import contextlib
import pathlib
import re
import signal
import time

import kube
import pytest
from beside import Machine
from harness import eventually, run, stays

#: kube-proxy ignores what has this label.
UNPROXIED = {"service.kubernetes.io/service-proxy-name": "none"}
RULES = """node "k8s-sync-NAME" { policy = "write" }
session "k8s-sync-NAME" { policy = "write" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "write" }"""


@pytest.fixture
def server():
    machine = Machine(kube.unique("sync"), port=18500).serve()
    yield machine
    machine.stop()
    run("rm", "-r", machine.folder)


class Controller:
    """The sync of one cluster. Its Lease is in the namespace of the cluster's name."""

    def __init__(self, server, name="east", ttl="5m"):
        self.server, self.name, self.ttl = server, kube.namespace(name), ttl
        self.account, self.lease = kube.administrator(name), kube.path("leases", name, "serai-sync")
        kube.ask(self.lease, "DELETE")
        self.folder = server.folder / name
        self.folder.mkdir()
        (self.folder / "ca.crt").write_text(kube.CA)
        (self.folder / "token").write_text(kube.account_token(name, self.account))
        (self.folder / "login").write_text(kube.account_token(name, self.account, "serai"))
        key = run("openssl", "rsa", "-in", kube.STATE / "accounts.key", "-pubout").stdout
        config = {"JWTValidationPubKeys": [key], "BoundAudiences": ["serai"]}
        method = f"{name}_sync"
        server.call(
            "/v1/acl/auth-method", "PUT", {"Name": method, "Type": "jwt", "MaxTokenTTL": "1h", "Config": config}
        )
        server.call("/v1/acl/policy", "PUT", {"Name": name, "Rules": RULES.replace("NAME", name)})
        server.call("/v1/acl/binding-rule", "PUT", {"AuthMethod": method, "BindType": "policy", "BindName": name})

    def start(self, replica="one"):
        flags = {
            "cluster-name": self.name,
            "release-namespace": self.name,
            "names": '{"team": ["granted", "shared"], "rival": ["theirs"]}',
            "agent": f"{kube.BESIDE}:{self.server.port + 1}",
            "ca-file": self.server.ca_file,
            "account-token-file": self.folder / "login",
            "sync": "all",
            "node-ttl": self.ttl,
        }
        env = {
            "HOSTNAME": replica,
            "KUBERNETES_SERVICE_HOST": kube.BESIDE,
            "KUBERNETES_SERVICE_PORT": "6443",
            "SERAI_KUBERNETES_ACCOUNT_DIR": str(self.folder),
        }
        words = ["serai", "kubernetes", "controller", *(f"-{name}={value}" for name, value in flags.items())]
        process = self.server.stack.enter_context(self.server.running(f"{self.name}-{replica}", *words, **env))
        stays(lambda: process.is_running or process.output, lambda seen: seen is True, seconds=0.3)
        return process

    def requests(self):
        return [one for one in kube.requests_of(self.account) if one.get("userAgent") == "serai"]


def endpoint(address, **conditions):
    pod = {"kind": "Pod", "name": kube.unique("pod-7d9c5b6f4d"), "uid": kube.unique("0" * 29)}
    return {"addresses": [address], "conditions": conditions, "nodeName": "node-1", "targetRef": pod}


def service(name, addresses=("10.9.0.1",), spec=None, **notes):
    meta = {"labels": UNPROXIED, "annotations": kube.annotations(**notes)}
    ports = [{"name": "http", "port": 80}, {"name": "admin", "port": 81}]
    kube.create("services", kube.namespace("team"), name, meta, spec={"ports": ports, **(spec or {})})
    kube.create(
        "endpointslices",
        "team",
        name,
        {"labels": {**UNPROXIED, "kubernetes.io/service-name": name}},
        addressType="IPv4",
        ports=[{"name": "http", "port": 8080}, {"name": "admin", "port": 8081}],
        endpoints=list(map(endpoint, addresses)),
    )


def delete(name):
    kube.call(kube.path("services", "team", name), "DELETE")


@contextlib.contextmanager
def one_stays_and_one_goes(server):
    """The block deletes `gone`, while a watch can't tell of it. The rows of `kept` keep their indexes."""
    service("kept")
    service("gone")
    controller = Controller(server)
    process = controller.start()
    server.finds("kept-team", 1)
    server.finds("gone-team", 1)
    before = server.instances("kept-team")
    yield controller, process
    server.finds("gone-team", 0, seconds=40)
    assert server.instances("kept-team") == before


def test_consuls_annotations_describe_the_instances(server):
    service("hidden", service_sync="false")
    service("a", service_name="granted", service_port="admin", service_tags="x,y", service_meta_k="v", service_weight=7)
    Controller(server).start()
    server.finds("granted", 1)
    [found] = server.instances("granted")
    row, uid = found["Service"], kube.call(kube.path("namespaces", name="kube-system"))["metadata"]["uid"]
    assert (row["Address"], row["Port"], row["Tags"], row["Weights"]["Passing"]) == (
        "10.9.0.1",
        8081,
        ["k8s", "x", "y"],
        7,
    )
    assert row["Meta"].items() >= {"external-source": "kubernetes", "external-k8s-ns": "team", "k": "v"}.items()
    assert (found["Node"]["Node"], found["Node"]["Meta"]["k8s-cluster-uid"]) == ("k8s-sync-east", uid)
    assert not server.instances("hidden-team")


def test_after_410_the_controller_lists_again(server):
    with one_stays_and_one_goes(server) as (controller, process):
        # Its watches end without an error. When it wakes up, a new API server no longer knows their versions.
        process.send(signal.SIGSTOP)
        service("new")
        kube.create("configmaps", "team", "later")
        with kube.api_server_away("TERM"):
            earlier = len(controller.requests())
        delete("gone")
        process.send(signal.SIGCONT)
    server.finds("new-team", 1)
    verbs = {}
    for one in controller.requests()[earlier:]:
        if one["stage"] == "ResponseComplete" and one["responseStatus"]["code"] == 200:
            verbs.setdefault(one["objectRef"]["resource"], []).append(one["verb"])
    assert any(set(first[:2]) == {"watch", "list"} for first in verbs.values()), verbs


def test_readiness_is_the_check_and_a_terminating_endpoint_fails(server):
    service("a")
    Controller(server).start()
    for conditions, count in (({}, 1), ({"ready": False}, 0), ({"ready": True}, 1), ({"terminating": True}, 0)):
        kube.call(
            kube.path("endpointslices", "team", "a"), "PATCH", {"endpoints": [endpoint("10.9.0.1", **conditions)]}
        )
        server.finds("a-team", count)
        assert len(server.instances("a-team")) == 1


def test_a_load_balancer_gives_its_address(server):
    service("a", spec={"type": "LoadBalancer"})
    Controller(server).start()
    status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.7"}]}}
    kube.call(kube.path("services", "team", "a") + "/status", "PATCH", {"status": status})
    server.finds("a-team", 1)
    assert [(one["Service"]["Address"], one["Service"]["Port"]) for one in server.instances("a-team")] == [
        ("192.0.2.7", 80)
    ]


def test_only_a_grant_gives_the_name_of_a_machine_or_another_namespace(server):
    twin, other = kube.unique("twin"), kube.unique("other")
    with server.registered(f"{twin}-team"), server.registered("shared"):
        service(twin)
        service(other, service_name="theirs")
        service("allowed", service_name="shared")
        Controller(server).start()
        server.finds("shared", 2)
        eventually(lambda: kube.events("team", twin), lambda text: "machine" in text, seconds=10)
        eventually(lambda: kube.events("team", other), lambda text: "not granted" in text, seconds=10)
        assert (server.in_dns(f"{twin}-team"), server.in_dns("theirs")) == (1, 0)
        eventually(
            lambda: run("serai", "doctor", env=server.env, check=False).stdout,
            lambda text: "leaves out Services" in text,
            seconds=15,
        )


def test_two_clusters_share_a_name_and_a_dead_one_expires(server):
    def nodes():
        return sorted(one["Node"]["Node"] for one in server.instances("a-team"))

    service("a")
    Controller(server, "east", ttl="10s").start()
    west = Controller(server, "west", ttl="10s").start()
    eventually(nodes, ["k8s-sync-east", "k8s-sync-west"].__eq__, seconds=10)
    before = [one for one in server.instances("a-team") if one["Node"]["Node"] == "k8s-sync-east"]
    west.stop(signal.SIGKILL)
    eventually(nodes, ["k8s-sync-east"].__eq__, seconds=30)
    assert server.instances("a-team") == before


def test_a_restart_of_the_controller_changes_no_index(server):
    with one_stays_and_one_goes(server) as (controller, process):
        process.stop(signal.SIGKILL)
        delete("gone")
        controller.start()


def test_the_second_replica_takes_over(server):
    with one_stays_and_one_goes(server) as (controller, process):
        controller.start("two")
        stays(lambda: kube.call(controller.lease)["spec"]["holderIdentity"], "one".__eq__, seconds=1)
        process.stop()
        assert process.child.returncode == 0
        delete("gone")


def test_under_429_the_controller_waits_and_removes_nothing(server):
    with one_stays_and_one_goes(server) as (controller, process):
        process.stop()
        delete("gone")
        with kube.throttled("east", controller.account):
            controller.start()
            stays(lambda: server.in_dns("gone-team"), seconds=4)
        # It has two lists, and each refusal asks for a second or more.
        assert 2 <= sum(one["responseStatus"]["code"] == 429 for one in controller.requests()) <= 12


def test_5000_endpoints_need_100_mb_and_no_write_at_rest(server):
    names = [f"many-{number}" for number in range(100)]
    for number, name in enumerate(names):
        service(name, [f"10.9.{number}.{last + 1}" for last in range(50)])
    controller, begun = Controller(server), time.monotonic()
    process = controller.start()
    for name in names:
        eventually(lambda name=name: len(server.instances(f"{name}-team")), (50).__eq__, seconds=60, pause=0.5)
    kube.figure("5,000 endpoints are in the catalog", time.monotonic() - begun, "s")
    assert any(re.search(r"continue=\w", one["requestURI"]) for one in controller.requests()), "no list had pages"

    def entries():
        return int(server.call("/v1/agent/self")["Stats"]["raft"]["last_log_index"])

    before, earlier = entries(), len(controller.requests())
    # Each watch ends and begins again in this time.
    time.sleep(32)
    written = entries() - before
    peak = re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{process.child.pid}/status").read_text())
    kube.figure("the controller's peak memory with 5,000 endpoints", int(peak[1]) * 1024 / 1e6, "MB", most=100)
    kube.figure("32 s at rest with 5,000 endpoints", written, "writes", most=0)
    assert {one["verb"] for one in controller.requests()[earlier:] if one["objectRef"]["resource"] != "leases"} == {
        "watch"
    }
