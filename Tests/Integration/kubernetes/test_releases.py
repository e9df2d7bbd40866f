"""Other ways to a running release: rendered manifests, a restore, and the chart of the last release."""

import json
import os
import pathlib
import shutil

import kube
import pages
import pytest
import releases
from apps import App
from harness import ROOT, eventually, run, stays
from releases import COMPONENT, shell
from traffic import calls, writes

PAGE = pages.read("docs/guides/kubernetes.md")


@pytest.fixture(autouse=True)
def empty(usual):
    usual.stop()
    releases.wipe()
    releases.write_values("", **releases.USUAL)
    yield
    usual.stop()


def start_pair():
    api, web = App("api").start("node-1").expose(), App("web").start("node-2")
    api.pod()
    return api, web, web.pod()


def operators_events():
    return kube.events("serai", kube.living("serai", COMPONENT + "operator")[0]["metadata"]["name"])


def test_rendered_manifests_apply_twice():
    kube.namespace("serai")
    shell(PAGE.block("helm template").code)
    releases.wait()
    releases.write_values("", **{**releases.USUAL, "tokenLifetime": "2m"})
    shell(PAGE.block("helm template").code)
    releases.wait()
    api, web, caller = start_pair()
    releases.at_server("intention", "create", web.name, api.name)
    caller.reaches(api.url, "api")
    assert "serai-pull" not in kube.kubectl("-n", "serai", "get", "daemonsets,jobs")


def test_a_backup_is_restored_into_a_new_kubernetes():
    releases.install()
    files = App("files", meshed=False).start().expose(service_sync="true")
    eventually(lambda: files.name in releases.at_server("catalog", "services"), seconds=40)
    releases.at_server("intention", "create", "*", "*")
    # Without the operator, the methods can get the uid and the CA of another Kubernetes.
    kube.kubectl("-n", "serai", "delete", "deployment/serai-operator", "--cascade=foreground")
    other = run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=old", "-keyout", "/dev/null")
    for name in ("kubernetes", "kubernetes_sync"):
        config = json.loads(releases.at_server("acl", "auth-method", "read", "-name", name, "-format=json"))["Config"]
        releases.at_server(
            *("acl", "auth-method", "update", "-name", name, "-description", "managed-by=serai-chart kube-system=old"),
            *("-config", json.dumps({**config, "JWKSCACert": other.stdout})),
        )
    shell(PAGE.block("snapshot save -").code)

    releases.wipe()
    shell(PAGE.block("snapshot restore -").code, seconds=200)
    releases.forward_dns()
    eventually(lambda: "took over" in kube.kubectl("-n", "serai", "logs", "deployment/serai-operator"), seconds=30)
    releases.wait()
    api, _, caller = start_pair()
    caller.reaches(api.url, "api")
    files = App("files", meshed=False).start().expose(service_sync="true")
    files.pod()
    App("plain", meshed=False).start().pod().reaches(f"http://{files.name}-apps.service.consul:8080", "files")


def test_servers_that_lose_all_volumes_await_their_backup():
    releases.install()
    api, web, caller = start_pair()
    releases.at_server("intention", "create", web.name, api.name)
    caller.reaches(api.url, "api")
    shell(PAGE.block("snapshot save -").code)
    servers = kube.path("statefulsets", "serai", "serai-server")
    kube.call(servers, "PATCH", {"spec": {"replicas": 0}})
    eventually(lambda: not kube.pods("serai", COMPONENT + "server"), seconds=60, pause=0.5)
    for entry in kube.STATE.glob("volumes/*/*"):
        shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
    kube.call(servers, "PATCH", {"spec": {"replicas": 3}})
    eventually(operators_events, lambda text: "restore a backup" in text, seconds=90, pause=1)
    stays(lambda: caller.call(api.url).text, "api".__eq__, seconds=15)
    shell("kubectl -n serai exec -i serai-server-0 -- serai snapshot restore - <backup.snap")
    releases.wait()
    releases.at_server("intention", "create", "-replace", "-deny", web.name, api.name)
    eventually(lambda: not caller.call(api.url).ok, seconds=60, pause=0.5)


def test_an_upgrade_from_the_last_release_fails_no_call(usual, tmp_path):
    program = pathlib.Path(os.environ["PREVIOUS"])
    (tmp_path / "serai").symlink_to(program)
    # That program is not linked statically. So Envoy's image needs its libraries, too.
    run(kube.HERE / "bed", "image", "localhost/serai:previous", tmp_path / "serai", shutil.which("nft"))
    run(kube.HERE / "bed", "image", "localhost/envoy:previous", tmp_path / "serai", shutil.which("envoy"))
    commit = program.name.removeprefix("serai-")
    run("git", "-C", ROOT, "archive", "-o", tmp_path / "chart.tar", commit, "packaging/helm")
    run("tar", "-C", tmp_path, "-xf", tmp_path / "chart.tar")
    old = {
        "names": releases.USUAL["names"],
        "image": "localhost/serai:previous",
        "envoyImage": "localhost/envoy:previous",
    }
    releases.write_values("", **old)
    shell(f"helm install serai {tmp_path}/packaging/helm -n serai --create-namespace -f serai.yaml --wait")
    releases.forward_dns()
    vm, what = usual.join(), "an upgrade from the last release"
    with calls(vm, what), writes(vm, what):
        releases.upgrade("--wait", f"--set=image={releases.images()['image']}")
        releases.wait()
    name = kube.unique("apps-api")
    kube.resource("ServiceDefaults", "apps", name, protocol="http")
    eventually(lambda: vm.call(f"/v1/config/service-defaults/{name}"), seconds=30)
