# takes: 20 s
# needs: envoy
"""The API gives a config entry back as it was written. The key of a certificate goes only to those who may write it."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import OPEN, Cluster, eventually, run

PATH = "/v1/config/inline-certificate/site"


@pytest.fixture
def certificate(folder):
    def new():
        words = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=site"]
        pem = run("openssl", *words, "-keyout", folder / "key").stdout
        key = (folder / "key").read_text()
        return {"Kind": "inline-certificate", "Name": "site", "Certificate": pem, "PrivateKey": key}

    return new


def files_with(key, folder):
    return run("grep", "-rlsF", key.splitlines()[1], folder, check=False).stdout.splitlines()


def test_the_key_of_an_entry_in_a_servers_configuration_is_sealed(folder, certificate):
    """It comes first, because the shared cluster takes the same ports."""
    entry = certificate()
    with Cluster(folder / "cluster", OPEN, {"config_entries": {"bootstrap": [entry]}}) as cluster:
        (server,) = cluster.servers
        eventually(lambda: server.get(PATH), lambda shown: shown["PrivateKey"] == entry["PrivateKey"])
        assert files_with(entry["PrivateKey"], server.data) == []


def test_a_configured_certificate_with_another_key_is_not_stored(folder, certificate):
    """It needs the ports of the shared cluster, too."""
    entry = certificate() | {"PrivateKey": certificate()["PrivateKey"]}
    with Cluster(folder / "cluster", OPEN, {"config_entries": {"bootstrap": [entry]}}) as cluster:
        (server,) = cluster.servers
        eventually(lambda: server.logged("PrivateKey: must be the certificate's key"), seconds=60)
        assert server.ask(PATH).status == 404


def test_only_a_writer_reads_the_key_of_a_certificate(cluster, mesh, node, certificate):
    reader, writer, entry = cluster.token('mesh = "read"'), cluster.token('mesh = "write"'), certificate()
    node.put("/v1/config", entry, token=writer)
    signature = entry["Certificate"].splitlines()[-3]
    for path in (PATH, "/v1/config/inline-certificate", "/v1/config/"):
        for query in ("", "?stale", "?cached", "?stale&index=1&wait=1s"):
            # The reader comes last, too: it must not get an answer that was made for the writer.
            for token, key in [(reader, "(hidden)"), (writer, entry["PrivateKey"]), (reader, "(hidden)")]:
                answer = eventually(
                    lambda url=path + query, token=token: node.ask(url, token=token),
                    lambda answer: answer.ok and signature in answer.text,
                )
                (shown,) = [answer.json()] if path == PATH else answer.json()
                assert shown["PrivateKey"] == key, path + query
    refusal = node.ask("/v1/config", "PUT", node.get(PATH, token=reader), token=writer)
    assert refusal.status == 500 and "write the key itself" in refusal.text
    assert "PRIVATE KEY" not in node.ask("/v1/operator/journal?values").text
    assert files_with(entry["PrivateKey"], cluster.folder) == []


def test_a_waiting_token_that_has_lost_its_right_gets_no_new_key(cluster, mesh, node, certificate):
    token, new = cluster.token('mesh = "write"'), certificate()
    mesh.write(certificate())
    index = node.ask(PATH, token=token).index
    policy = cluster.any_server().get(f"/v1/acl/token/{token.accessor}")["Policies"][0]
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(node.ask, f"{PATH}?index={index}&wait=15s", token=token)
        cluster.any_server().put(f"/v1/acl/policy/{policy['ID']}", {"Name": policy["Name"], "Rules": 'mesh = "read"'})
        mesh.write(new)
        assert waiting.result().json()["PrivateKey"] == "(hidden)"


def test_zeros_come_back_and_reach_envoy(cluster, mesh):
    check = {"Interval": 10**9, "EnforcingConsecutive5xx": 0, "MaxEjectionPercent": 0, "BaseEjectionTime": 0}
    upstream = {"Name": "api", "Namespace": "default", "Limits": {"MaxPendingRequests": 0}, "PassiveHealthCheck": check}
    entry = {"Kind": "service-defaults", "Name": "web", "Destination": {}, "UpstreamConfig": {"Overrides": [upstream]}}
    mesh.write(entry)
    eventually(
        lambda: cluster.agent().get("/v1/config/service-defaults/web?stale"),
        lambda shown: entry.items() <= shown.items(),
    )
    mesh.service("api", cluster.agent(2))
    envoy = mesh.service("web", cluster.agent(1), upstreams=["api"]).envoy
    mesh.allow("web", "api")
    envoy.wait()

    def api():
        found = envoy.admin("/config_dump?resource=dynamic_active_clusters").json().get("configs", [])
        return [row["cluster"] for row in found if row["cluster"]["name"].startswith("api.")]

    (sent,) = eventually(api)
    assert sent["circuit_breakers"]["thresholds"][0]["max_pending_requests"] == 0
    assert sent["outlier_detection"] == {
        "interval": "1s", "enforcing_consecutive_5xx": 0, "max_ejection_percent": 0, "base_ejection_time": "0.001s",
    }  # fmt: skip
    assert "from web to api is 0" in cluster.agent(1).serai("connect", "status", check=False).stdout
    # An empty `Destination` does not make it a service outside of the catalog.
    assert cluster.agent().serai("connect", "explain", "api", "web", check=False).stderr == ""
