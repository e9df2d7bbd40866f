# takes: 60 s
# needs: envoy
"""Command lines from Consul's tutorials work, with the token of a service identity and TLS on HTTP and xDS."""

import json
import re

import pytest
from harness import SERAI, eventually, free_port, request, run, stays, tls_context


@pytest.fixture(scope="module")
def node_config():
    return {"check_deregister_interval_min": "5s"}


def status(cluster, service):
    return [check["Status"] for check in cluster.any_server().get(f"/v1/health/checks/{service}")]


def test_a_sidecar_needs_only_its_token_and_the_address_for_http(cluster, mesh):
    metrics = free_port()
    api = mesh.register("api", proxy={"Config": {"Envoy_Prometheus_Bind_Addr": f"127.0.0.1:{metrics}"}})
    variables = {name: value for name, value in api.node.environment(api.token).items() if "GRPC" not in name}
    words = [SERAI, "connect", "envoy", f"-envoy-binary={mesh.envoy}", "-admin-bind=localhost:0"]
    words += ["-envoy-version=1.14.2", "-enable-config-gen-logging", "--", "--concurrency", 1]
    process = mesh.spawn("api-envoy", words, {**variables, "CONNECT_SIDECAR_FOR": "api"})
    mesh.healthy("api")
    assert "-envoy-version has no effect" in process.output
    assert f"[DEBUG] the agent serves xDS at {api.node.host}:{api.node.port('grpc_tls')}, with TLS" in process.output

    # The scrapes themselves are the requests. Envoy adds their durations to its histogram when it flushes.
    def durations():
        text = request(f"http://127.0.0.1:{metrics}/metrics").text
        return sum(map(int, re.findall(r"^envoy_http_downstream_rq_time_count\{.*prometheus.*\} (\d+)$", text, re.M)))

    first = eventually(durations, pause=0.5)
    eventually(durations, lambda count: count > first, pause=0.5)


def test_the_address_for_statistics_opens_no_other_part_of_the_admin_interface(mesh):
    port = free_port()
    mesh.sidecar(mesh.register("api", proxy={"Config": {"envoy_stats_bind_addr": f"127.0.0.1:{port}"}})).wait()
    for path in ["/stats", "/stats?format=json", "/stats/prometheus"]:
        assert request(f"http://127.0.0.1:{port}{path}").ok
    for path in ["/stats/../config_dump", "/stats/%2e%2e/config_dump", "/stats/prometheus/../../config_dump"]:
        assert request(f"http://127.0.0.1:{port}{path}").status == 404


def test_a_setting_that_is_not_text_is_named_and_stops_no_envoy(mesh):
    api = mesh.register("api", proxy={"Config": {"envoy_stats_flush_interval": 10}})
    done = api.node.serai("connect", "envoy", "-sidecar-for=api", "-bootstrap", token=api.token)
    assert "stats_flush_interval" not in json.loads(done.stdout)
    assert "Config.envoy_stats_flush_interval has no effect: it must be text" in done.stderr


def test_flags_of_gateways_cause_a_warning_beside_sidecar_for(mesh):
    api = mesh.register("api")
    words = ["connect", "envoy", "-bootstrap", "-sidecar-for=api"]
    assert "no effect" not in api.node.serai(*words, token=api.token).stderr
    done = api.node.serai(*words, "-gateway=api", "-address=127.0.0.1:8443", token=api.token)
    assert "-gateway has no effect beside -sidecar-for" in done.stderr
    assert "-address has no effect beside -sidecar-for" in done.stderr


def test_config_write_names_each_wrong_value(cluster, mesh):
    cluster.expect("a setting without effect")

    def warnings(config):
        entry = json.dumps({"Kind": "proxy-defaults", "Name": "global", "Config": config})
        return cluster.agent().serai("config", "write", "-", stdin=entry).stderr

    values = {
        "bind_port": (70000, 7000),
        "envoy_prometheus_bind_addr": ("9102", ":9102"),
        "envoy_statsd_url": ("127.0.0.1:8125", "udp://127.0.0.1:8125"),
        "envoy_stats_flush_interval": ("1h", "1s"),
        "envoy_extra_static_clusters_json": ("{", "{},{}"),
        "envoy_gateway_bind_addresses": ({"lan": {"port": 8443}}, {"lan": {"address": "127.0.0.1"}}),
    }
    text = warnings({key: wrong for key, (wrong, _) in values.items()})
    assert [key for key in values if f"Config.{key}" not in text] == []
    (line,) = warnings({key: right for key, (_, right) in values.items()}).splitlines()
    assert "Config.bind_port can close open connections" in line


def test_the_first_defaults_of_a_service_warn_only_if_it_has_instances(cluster, mesh):
    mesh.register("api")
    for name, warns in [("api", True), ("new", False)]:
        entry = json.dumps({"Kind": "service-defaults", "Name": name, "Protocol": "http"})
        assert ("close open connections" in cluster.agent().serai("config", "write", "-", stdin=entry).stderr) == warns


def test_explain_follows_the_datacenter_of_an_upstream(cluster, mesh):
    mesh.allow("*", "api")
    mesh.service("api", envoy=False)
    mesh.register("near", upstreams=["api"])
    mesh.register("far", upstreams=[{"DestinationName": "api", "Datacenter": "dc2"}])

    def explain(source):
        return cluster.agent().serai("connect", "explain", source, "api", check=False)

    eventually(lambda: explain("near"), lambda done: done.returncode == 0)
    report = eventually(lambda: explain("far"), lambda done: done.returncode == 1)
    assert "datacenter dc2 can't be reached" in report.stdout


def test_metrics_are_served_over_tls(cluster, mesh, folder):
    certificate, key, port = folder / "ca/metrics.pem", folder / "metrics.key", free_port()
    certificate.parent.mkdir()
    subject = ["-subj", "/CN=metrics", "-addext", "subjectAltName=IP:127.0.0.1"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, "-keyout", key, "-out", certificate)
    api = mesh.register("api", proxy={"Config": {"envoy_prometheus_bind_addr": f"127.0.0.1:{port}"}})
    files = [f"-prometheus-cert-file={certificate}", f"-prometheus-key-file={key}"]
    mesh.sidecar(api, *files, f"-prometheus-ca-path={certificate.parent}", "-prometheus-scrape-path=/scrape")
    tls = tls_context(certificate.read_text())
    eventually(lambda: request(f"https://127.0.0.1:{port}/scrape", tls=tls), lambda got: "envoy_server" in got.text)
    assert not request(f"http://127.0.0.1:{port}/scrape").ok


def test_an_api_gateway_without_an_address_passes_while_it_runs_and_is_removed_later(cluster, mesh):
    node, token = cluster.agent(), cluster.service_token("front")
    flags = ["-gateway=api", "-register", "-service=front", "-deregister-after-critical=5s"]
    envoy = mesh.start_envoy(node, "front", token, flags)
    eventually(lambda: status(cluster, "front"), lambda found: found == ["passing"])
    envoy.wait()
    assert [check["Type"] for check in cluster.any_server().get("/v1/health/checks/front")] == ["ttl"]
    assert request("http://127.0.0.1:8443/ready").ok
    node.kill()
    node.start()
    eventually(envoy.stream)
    stays(lambda: status(cluster, "front"), lambda found: found == ["passing"])
    envoy.process.kill()
    eventually(lambda: status(cluster, "front"), lambda found: not found, what="the gateway is deregistered")


def test_a_gateway_whose_envoy_is_refused_does_not_pass(cluster, mesh):
    cluster.expect("refused a proxy")
    node = cluster.agent(2)
    flags = ["-gateway=api", "-service=back"]
    node.serai("connect", "envoy", *flags, "-register", "-bootstrap", token=cluster.service_token("back"))
    mesh.start_envoy(node, "back", cluster.service_token("other"), flags)
    eventually(lambda: node.logged("refused a proxy"))
    stays(lambda: status(cluster, "back"), lambda found: found == ["critical"], seconds=3)


@pytest.mark.parametrize("kind", ["ingress", "mesh", "terminating"])
def test_a_gateway_behind_nat_listens_at_its_bind_address_and_passes(cluster, mesh, kind):
    node, port = cluster.agent(), free_port()
    # Nothing is sent to these addresses: they only stand in the catalog.
    flags = [f"-gateway={kind}", "-register", "-service=edge", f"-address=192.0.2.1:{port}", "-wan-address=192.0.2.2"]
    flags += [f"-bind-address=main=127.0.0.21:{port}"]
    envoy = mesh.start_envoy(node, "edge", cluster.service_token("edge"), flags)
    eventually(lambda: status(cluster, "edge"), lambda found: found == ["passing"])
    eventually(lambda: envoy.admin("/listeners").text, lambda text: text.count(f"::127.0.0.21:{port}") == 1)
    tagged = cluster.any_server().get("/v1/catalog/service/edge")[0]["ServiceTaggedAddresses"]
    assert tagged["wan"] == {"Address": "192.0.2.2", "Port": 8443}
    assert tagged["lan"] == {"Address": "192.0.2.1", "Port": port}


def test_a_gateway_listens_at_both_of_its_addresses(cluster, mesh):
    lan, wan = free_port(), free_port()
    template = '{{ GetAllInterfaces | include "address" "^127.0.0.1$" | attr "address" }}'
    flags = ["-gateway=terminating", "-register", "-service=exit", f"-address={template}:{lan}"]
    flags += [f"-wan-address=127.0.0.22:{wan}"]
    envoy = mesh.start_envoy(cluster.agent(), "exit", cluster.service_token("exit"), flags)
    eventually(
        lambda: {line.rpartition("::")[2] for line in envoy.admin("/listeners").text.splitlines()},
        lambda found: found == {f"127.0.0.1:{lan}", f"127.0.0.22:{wan}"},
    )


def test_the_older_flags_of_a_mesh_gateway_are_accepted(cluster, mesh):
    node = cluster.agent()
    flags = ["-mesh-gateway", "-expose-servers", "-register", f"-address={node.host}:{free_port()}"]
    envoy = mesh.start_envoy(node, "mesh-gateway", cluster.service_token("mesh-gateway"), flags)
    envoy.wait()
    assert "-expose-servers has no effect" in envoy.process.output


def test_what_cant_be_obeyed_is_named_and_registers_nothing(cluster, mesh):
    api = mesh.register("api")
    node, gateway = api.node, ["-gateway=ingress", "-register"]
    for flag, others in [
        ("-mesh-gateway", gateway),
        ("-address=192.0.2.1:80", gateway),
        ("-prometheus-key-file=key", gateway),
        ("-grpc-ca-file=/nowhere", gateway),
        ("-node-name=server-1", ["-proxy-id=api-sidecar-proxy"]),
    ]:
        done = node.serai("connect", "envoy", flag, *others, "-envoy-binary=false", check=False)
        assert done.returncode == 1
        assert re.search(f"{flag.partition('=')[0]}|/nowhere", done.stderr), done.stderr
    assert "ingress-gateway" not in node.get("/v1/agent/services")
    flags = ["-proxy-id=api-sidecar-proxy", f"-node-name={node.name}", "-wan-address=192.0.2.2", "-bootstrap"]
    done = node.serai("connect", "envoy", *flags, token=api.token)
    assert json.loads(done.stdout)["node"]["id"] == "api-sidecar-proxy"
    assert done.stderr == "-wan-address has no effect without -register\n"


@pytest.mark.usefixtures("mesh")
def test_a_service_is_registered_with_its_socket(cluster):
    token = cluster.service_token("local")
    cluster.agent().serai("services", "register", "-name=local", "-socket=/run/local.sock", token=token)
    assert cluster.any_server().get("/v1/catalog/service/local")[0]["ServiceSocketPath"] == "/run/local.sock"


def test_templates_of_a_token_are_appended_and_replaced(cluster, folder):
    token, file = cluster.token(services=["web"]), folder / "templates.hcl"
    file.write_text('TemplatedPolicy "builtin/node" { Name = "n1" }')

    def after(*flags):
        words = ["acl", "token", "update", f"-accessor-id={token.accessor}", "-format=json", *flags]
        changed = json.loads(cluster.agent().serai(*words).stdout)
        assert changed["ServiceIdentities"] == [{"ServiceName": "web"}]
        return sorted(one["TemplateName"].removeprefix("builtin/") for one in changed["TemplatedPolicies"])

    assert after("-append-templated-policy=builtin/dns") == ["dns"]
    assert after("-append-templated-policy=builtin/service", "-var=name:api") == ["dns", "service"]
    assert after(f"-append-templated-policy-file={file}") == ["dns", "node", "service"]
    assert after("-replace-templated-policy=builtin/service", "-var=name:db") == ["service"]
    assert after(f"-replace-templated-policy-file={file}") == ["node"]


def test_a_key_in_the_file_of_the_ca_stays_out_of_the_bootstrap(mesh, folder):
    web = mesh.register("web")
    (folder / "both.pem").write_text(web.node.ca_file.read_text() + mesh.identity(web))
    flags = ["-sidecar-for=web", f"-grpc-ca-file={folder / 'both.pem'}", "-bootstrap"]
    bootstrap = web.node.serai("connect", "envoy", *flags, token=web.token).stdout
    assert "BEGIN CERTIFICATE" in bootstrap
    assert "PRIVATE KEY" not in bootstrap
