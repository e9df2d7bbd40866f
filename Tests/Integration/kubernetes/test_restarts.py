"""Calls and writes go on while each part is replaced."""

import re
import ssl
import time

import kube
import pytest
import releases
from apps import App, Pod
from harness import Failed, eventually, run, stays
from releases import COMPONENT, upgrade
from traffic import calls, writes


def uids(component):
    return {pod["metadata"]["uid"] for pod in kube.living("serai", COMPONENT + component)}


def synced(vm):
    app = App("files", meshed=False).start().expose(service_sync="true")
    vm.finds(f"{app.name}-apps", 1, seconds=40)
    return f"{app.name}-apps"


def test_a_rollout_of_the_application(vm):
    with calls(vm, "a rollout of the application") as api:
        kube.roll("apps", f"deployment/{api.name}")
        eventually(lambda: len(kube.pods("apps", f"app={api.name}")) == 2, seconds=40, pause=0.5)
    eventually(lambda: len(vm.instances(api.name)) == 2, seconds=5)


def test_a_rollout_of_the_agents(vm):
    with calls(vm, "a rollout of the agents") as api:
        kube.roll("serai", "daemonset/serai-agent")
        # Envoy needs a moment to connect again, and may then get other listeners.
        stays(lambda: vm.in_dns(api.name) == 2, seconds=5)


def test_the_sync_goes_on_without_the_agent_of_its_writer(vm):
    synced(vm)
    holder = kube.call(kube.path("leases", "serai", "serai-sync"))["spec"]["holderIdentity"]
    nodes = {pod.name: pod.node for pod in map(Pod, kube.living("serai", COMPONENT + "controller"))}
    assert len(set(nodes.values())) == 2
    with releases.agent_away(nodes[holder]):
        synced(vm)


@pytest.mark.parametrize("component", ["server", "agent", "controller"])
def test_the_operators_settings_reach_each(vm, component):
    pod = kube.living("serai", COMPONENT + component)[0]
    assert pod["metadata"]["labels"]["team"] == "platform" and "example.com/note" in pod["metadata"]["annotations"]
    [container] = pod["spec"]["containers"]
    assert {"name": "EXTRA", "value": "1"} in container["env"]
    assert {"name": "extra", "mountPath": "/extra"} in container["volumeMounts"]
    account = kube.call(kube.path("serviceaccounts", "serai", f"serai-{component}"))
    assert account["metadata"]["annotations"]["example.com/role"] == "backups"


def test_helm_refuses_changes_that_would_break_what_runs(vm):
    App("web").start()
    for change in ("mesh.enabled=false", "datacenter=dc2", "clusterName=other"):
        with pytest.raises(Failed, match=rf"checks.yaml.*{change.partition('=')[0]}"):
            upgrade("--dry-run=server", "--set", change)
    upgrade("--dry-run=server", "--set=servers.replicas=5")
    before = uids("server") | uids("agent")
    for role in ("servers", "agents"):
        with pytest.raises(Failed, match="pre-upgrade"):
            upgrade(f"--set={role}.config.log_levl=debug")
        assert "did you mean log_level" in kube.kubectl("-n", "serai", "logs", f"job/serai-validate-{role}")
    assert uids("server") | uids("agent") == before
    saved = kube.call(place := kube.path("secrets", "serai", "serai-admin"))["data"]
    kube.call(place, "DELETE")
    try:
        with pytest.raises(Failed, match="serai-admin is missing"):
            upgrade()
    finally:
        kube.call(kube.path("secrets", "serai"), "POST", {"metadata": {"name": "serai-admin"}, "data": saved})


def test_pods_resolve_names_while_another_node_is_cut_off(vm):
    nodes = [pod["spec"]["nodeName"] for pod in kube.living("serai", COMPONENT + "server")]
    lost, kept = sorted(["node-1", "node-2"], key=nodes.count)
    pod = App("plain", meshed=False).start(kept).pod()
    address = kube.call(kube.path("services", "serai", "serai-dns"))["spec"]["clusterIP"]
    script = f"for n in $(seq 12); do timeout 2 nslookup -type=a {kept}.node.consul {address} || exit 1; done"
    query = ("-n", "apps", "exec", pod.name, "--", "sh", "-c", script)
    kube.kubectl(*query)
    run("ip", "link", "set", lost, "down")
    try:
        assert kube.kubectl(*query).count("Name:") == 12
    finally:
        run("ip", "link", "set", lost, "up")


def test_a_wrong_image_stops_an_upgrade(vm):
    before = uids("agent")
    try:
        with pytest.raises(Failed, match="pre-upgrade"):
            upgrade("--set=image=localhost/missing:1,imagePullPolicy=Never", "--timeout=4s")
        assert "serai-pull" not in kube.kubectl("-n", "serai", "get", "daemonsets")
    finally:
        kube.kubectl("-n", "serai", "delete", "job,daemonset", "serai-pull", "--ignore-not-found")
        eventually(lambda: "serai-pull" not in kube.kubectl("-n", "serai", "get", "pods"), seconds=30, pause=0.5)
    assert uids("agent") == before


def test_only_a_repair_restarts_servers_while_one_is_down(vm):
    change = ("--dry-run=server", "--set=servers.config.log_level=trace")
    try:
        kube.kubectl("cordon", "node-1", "node-2")
        kube.kubectl("-n", "serai", "delete", "pod/serai-server-0", "--now")
        kube.kubectl("-n", "serai", "wait", "statefulset/serai-server", "--for=jsonpath={.status.readyReplicas}=2")
        upgrade("--dry-run=server")
        with pytest.raises(Failed, match="2 of 3 servers") as refusal:
            upgrade(*change)
        upgrade(*change, "--set", re.findall(r"repairRevision=\d+", str(refusal.value))[0])
    finally:
        kube.kubectl("uncordon", "node-1", "node-2")


def test_an_upgrade_of_the_servers_and_a_drain(vm):
    what, before = "an upgrade of the servers and a drain", uids("server")
    # The same image under a new name is pulled first, and restarts the agents too.
    image = kube.unique("localhost/serai:next")
    for node in (1, 2):
        run(kube.HERE / "bed", "node", node, "ctr", "-n", "k8s.io", "images", "tag", releases.images()["image"], image)
    with calls(vm, what), writes(vm, what):
        releases.install(f"--set image={image}")
        assert "serai-pull" not in kube.kubectl("-n", "serai", "get", "daemonsets,jobs")
        assert not before & uids("server")
        nodes = [pod["spec"]["nodeName"] for pod in kube.living("serai", COMPONENT + "server")]
        # It has two servers, so only the disruption budget keeps the quorum.
        fuller = max(nodes, key=nodes.count)
        try:
            kube.kubectl(
                "drain", fuller, "--pod-selector", COMPONENT + "server", "--delete-emptydir-data", "--timeout=80s"
            )
            releases.wait()
        finally:
            kube.kubectl("uncordon", fuller)


def test_tokens_and_the_webhooks_certificate_of_one_minute_are_renewed(vm):
    def tokens():
        return {one["AccessorID"] for one in vm.call("/v1/acl/tokens?authmethod=kubernetes")}

    webhook = (Pod(kube.living("serai", COMPONENT + "controller")[0]).address, 8443)
    with calls(vm, "the renewal of tokens") as api:
        old, certificate, before = tokens(), ssl.get_server_certificate(webhook), vm.instances(api.name)
        assert old
        stays(api.dry_run, lambda answer: answer.status == 201, seconds=62, pause=1)
        assert not old & tokens() and ssl.get_server_certificate(webhook) != certificate
        assert vm.instances(api.name) == before
        for pod in api.pods():
            assert not pod.restarts() and int(pod.envoy("/stats?filter=^server.uptime").split()[-1]) >= 55
        # Only a sidecar with a valid token learns of a new intention.
        late = App("late").start()
        vm.allow(late.name, api.name)
        synced(vm)
        late.pod().reaches(api.url, "api")


def test_without_the_webhook_only_annotated_pods_are_refused(vm):
    name, web = synced(vm), App("web")
    before = vm.instances(name)
    try:
        kube.kubectl("-n", "serai", "scale", "deployment/serai-controller", "--replicas=0")
        eventually(lambda: not kube.pods("serai", COMPONENT + "controller"), seconds=20, pause=0.3)
        assert "failed calling webhook" in web.dry_run().text
        App("plain", meshed=False).start().pod()
        lost = '[{"op": "remove", "path": "/webhooks/0/clientConfig/caBundle"}]'
        kube.kubectl("patch", "mutatingwebhookconfiguration/serai", "--type=json", "-p", lost)
    finally:
        kube.kubectl("-n", "serai", "scale", "deployment/serai-controller", "--replicas=2")
    eventually(web.dry_run, lambda answer: "serai-proxy" in answer.text, seconds=30, pause=0.5)
    synced(vm)
    assert vm.instances(name) == before


@pytest.mark.parametrize("event", ["deletion_of_all_pods", "reinstallation"])
def test_the_data_outlasts_a(vm, event):
    key = f"/v1/kv/{kube.unique('kept')}"
    vm.call(key, "PUT", "x")
    releases.INSTALLED.unlink()
    if event == "reinstallation":
        copy = kube.path("configmaps", kube.namespace("apps"), "serai-ca")
        eventually(lambda: kube.ask(copy).ok, seconds=70)
        output = releases.shell("helm uninstall serai -n serai --wait --cascade foreground")
        missed = App("missed").start().pod()
        kube.call(copy, "PATCH", {"data": {"ca.pem": "damaged"}})
        releases.install()
        assert "annotated-pods-get-no-sidecar" in output
        eventually(lambda: kube.events("apps", missed.name), lambda text: "no sidecar" in text, seconds=20)
        log = "".join(kube.log(pod, "serai") for pod in kube.living("serai", COMPONENT + "controller"))
        assert re.search(rf"Z \[WARN\]  controller: .*no sidecar.* pod=apps/{missed.name}", log), log
        assert "apps/serai-ca had a damaged certificate" in log
    else:
        kube.kubectl("-n", "serai", "delete", "pods", "--all", "--now")
    releases.wait()
    releases.INSTALLED.write_text(releases.fingerprint())
    eventually(lambda: vm.call(key), seconds=40)
    web = App("web")
    eventually(web.dry_run, lambda answer: answer.status == 201, seconds=10)
    web.start().pod()
    vm.finds(web.name, 1)


# These come last, because Kubernetes' own controllers pause for up to a minute afterwards.
def test_agents_start_without_the_api_server_with_and_without_their_saved_addresses(vm):
    api, web = App("api").start("node-1").expose(), App("web").start("node-1", "node-2")
    vm.allow(web.name, api.name)
    api.pod()
    callers = web.pods()
    address = kube.call(kube.path("services", "apps", api.name))["spec"]["clusterIP"]
    url, files = f"http://{address}", sorted(kube.STATE.glob("node-*/lib/serai-kubernetes/*/addresses.json"))
    for caller in callers:
        caller.reaches(url, "api")
    time.sleep(3)
    with kube.api_server_away():
        time.sleep(3)
        files[1].unlink()
        for node in (1, 2):
            run(kube.HERE / "bed", "node", node, "pkill", "-KILL", "-f", "^serai agent.*-node=node-")
        stays(lambda: [caller.call(url).text for caller in callers], ["api", "api"].__eq__, seconds=15)
        vm.allow(web.name, api.name, "deny")
        eventually(lambda: api.name not in callers[0].envoy("/clusters"), seconds=30, pause=0.5)
        eventually(lambda: not any(caller.call(url).ok for caller in callers), seconds=10)
    later = App("later", meshed=False).deploy(1)
    kube.ready(later.namespace, f"app={later.name}", 1, seconds=120)


def test_a_restart_of_the_api_server_removes_nothing(vm):
    with calls(vm, "a restart of the API server") as api:
        names = (api.name, synced(vm))
        before = [vm.instances(name) for name in names]
        with kube.api_server_away():
            time.sleep(3)
        stays(lambda: [vm.instances(name) for name in names], before.__eq__, seconds=10, pause=0.5)
    (pod := api.pods()[0]).delete_by_force()
    eventually(lambda: pod.uid not in str(vm.instances(api.name)), what="the agent watches again", seconds=20)
