"""docs/guides/kubernetes.md with servers in Kubernetes, from top to bottom."""

import json
import shutil
import time

import kube
import pages
import pytest
import releases
from apps import App
from harness import Failed, eventually, request, run, tls_context
from releases import shell

PAGE = pages.read("docs/guides/kubernetes.md")
AUTHORITY = kube.path("configmaps", "serai", "serai-ca")
BUSYBOX = {"busybox": "busybox:local"}


def says_api(block):
    eventually(lambda: shell(block.code), lambda text: text.strip() == "api", seconds=20)


def ask_servers(path, *more, **options):
    tls = tls_context(kube.call(AUTHORITY)["data"]["ca.pem"])
    url = f"https://serai-api.serai.svc.cluster.local:8501{path}"
    return request(url, *more, tls=tls, **options)


def test_the_values_fit_on_two_screens():
    assert len((releases.CHART / "values.yaml").read_text().splitlines()) <= 100


@pytest.mark.parametrize(("value", "named"), [("servers.replica=3", "replica"), ("sync.default=maybe", "default")])
def test_the_schema_names_a_wrong_value(value, named):
    done = run("helm", "template", releases.CHART, "--set", value, check=False)
    assert done.returncode and "schema" in done.stderr and named in done.stderr


def test_the_templates_draw_no_random_secrets():
    assert run("helm", "template", releases.CHART).stdout == run("helm", "template", releases.CHART).stdout


def test_the_chart_is_a_dependency_of_another(tmp_path):
    shutil.copytree(releases.CHART, tmp_path / "charts/serai")
    needs = [{"name": "serai", "version": "0.0.0", "condition": "serai.enabled"}]
    chart = {"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": needs}
    (tmp_path / "Chart.yaml").write_text(json.dumps(chart))
    assert "DaemonSet" in run("helm", "template", tmp_path, "--set=global.stage=production,serai.enabled=true").stdout


def test_the_guide_from_install_to_uninstall():
    releases.wipe()
    names = PAGE.block("shop: [web, api]")
    releases.write_values(names.replacing({"api]": "api, default]"}).code)
    releases.write("shop.yaml", PAGE.block("serviceAccountName: api").replacing(BUSYBOX).code)

    begun = time.monotonic()
    members = shell(PAGE.block("--create-namespace").code)
    kube.figure("helm install", time.monotonic() - begun, "s")
    for name in ("serai-server-0", "serai-server-1", "serai-server-2", "node-1", "node-2"):
        assert any(line.startswith(name) and "alive" in line for line in members.splitlines()), members
    assert request(kube.API + "/openid/v1/jwks", tls=kube.TLS).status == 403, "the servers need no anonymous access"
    releases.forward_dns(shell(PAGE.block("get service serai-dns").code))
    shell(PAGE.block("create deployment files").replacing(BUSYBOX).code)
    releases.write("intentions.yaml", PAGE.block("kind: ServiceIntentions").code)
    shell(PAGE.block("apply -f shop.yaml").code, seconds=60)
    says_api(PAGE.block("http://127.0.0.1:9000/hostname"))
    kube.figure("from helm install to a call between two meshed pods", time.monotonic() - begun, "s", most=120)
    says_api(PAGE.block("http://api/hostname"))
    App("plain", meshed=False).start().pod().reaches(
        "http://files-shop.service.consul:8080/hostname", kube.pods("shop", "app=files")[0]["metadata"]["name"] + "\n"
    )

    shell(PAGE.block("snapshot save -").code)
    assert "Index" in run("serai", "snapshot", "inspect", releases.DESK / "backup.snap").stdout

    # The upgrade takes one name away.
    login = {"AuthMethod": "kubernetes", "BearerToken": kube.account_token("shop", "default", "serai")}
    token = ask_servers("/v1/acl/login", "POST", login).json()["SecretID"]
    releases.write_values(names.code)
    shell(PAGE.block("--reset-then-reuse-values").code)
    assert kube.kubectl("-n", "serai", "get", "daemonset/serai-agent", "-o=jsonpath={.metadata.generation}") == "1"
    assert ask_servers("/v1/acl/token/self", headers={"X-Consul-Token": token}).status == 403
    assert ask_servers("/v1/acl/login", "POST", login).status == 403

    before = kube.call(AUTHORITY)["data"]
    shell(PAGE.block("rotate-key").code)
    eventually(lambda: kube.call(AUTHORITY)["data"] != before, what="the operator renews the CA", seconds=20)
    says_api(PAGE.block("http://api/hostname"))

    kube.kubectl("-n", "shop", "delete", "pod", "web", "api", "--now")
    shell(PAGE.block("helm uninstall").code)
    assert kube.ask(kube.path("mutatingwebhookconfigurations", name="serai")).status == 404

    # New keys would not fit the old volumes.
    kube.call(kube.path("secrets", "serai", "serai-keys"), "DELETE")
    with pytest.raises(Failed, match="serai-keys is missing"):
        shell(PAGE.block("--create-namespace").code)
