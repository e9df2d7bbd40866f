# takes: 85 s
# needs: envoy
"""Certificates that live for a minute are renewed under load, by Envoy and by the built-in proxy."""

import json
import time

from harness import Load, eventually, run

LIFE = 60


def certificate(instance):
    """The serial number and the end of the certificate that a sidecar shows."""
    shown = run("openssl", "s_client", "-connect", f"{instance.node.host}:{instance.sidecar_port}", check=False)
    return run("openssl", "x509", "-noout", "-serial", "-enddate", stdin=shown.stdout).stdout


def test_no_call_fails_while_certificates_are_renewed(cluster, mesh, folder):
    settings = json.loads(cluster.agent().serai("connect", "ca", "get-config").stdout)
    settings["Config"] |= {"LeafCertTTL": f"{LIFE}s", "SkipValidate": True}
    (folder / "ca.json").write_text(json.dumps(settings))
    cluster.agent().serai("connect", "ca", "set-config", f"-config-file={folder / 'ca.json'}")
    instances = [
        mesh.service("api", cluster.agent(2), id="api-1"),
        mesh.service("api", cluster.agent(2), id="api-2", envoy=False),
    ]
    web = mesh.service("web", cluster.agent(1), upstreams=["api"])
    cron = mesh.service("cron", cluster.agent(1), upstreams=["api"], envoy=False)
    mesh.allow("web", "api")
    mesh.allow("cron", "api")
    mesh.healthy("api", 2)
    for caller in (web, cron):
        eventually(
            lambda caller=caller: {caller.call("api").text for _ in range(8)}, lambda texts: texts == {"api-1", "api-2"}
        )
    met = set()

    def call(caller):
        answer = caller.call("api")
        met.add((caller.name, answer.text))
        return answer

    first = [certificate(instance) for instance in instances]
    with Load(lambda: call(web), "web", pause=0.05), Load(lambda: call(cron), "cron", pause=0.05):
        time.sleep(LIFE + 10)
    assert met == {(caller, id) for caller in ("web", "cron") for id in ("api-1", "api-2")}
    for instance, before in zip(instances, first, strict=True):
        assert certificate(instance) != before, instance.id
