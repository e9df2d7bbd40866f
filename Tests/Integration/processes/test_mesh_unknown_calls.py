# takes: 40 s
# needs: envoy
"""Doctor, the notes of the record and `connect status` say what is not known about the calls."""

import doctor
from harness import eventually


def record(node, query=""):
    return node.get(f"/v1/connect/calls?{query}")["Record"]


def test_doctor_notes_a_proxy_until_it_reports(cluster, mesh):
    node, note = cluster.agent(), "One proxy does not report its calls"
    unchecked = {"SidecarService": {"Checks": [{"Name": "Up", "TTL": "1h", "Status": "passing"}]}}
    quiet = mesh.register("quiet", node, Connect=unchecked)
    eventually(lambda: note in str(doctor.ask(node)["Notes"]), what="the note", seconds=75, pause=0.5)
    mesh.sidecar(quiet)
    eventually(lambda: note not in str(doctor.ask(node)["Notes"]), what="the note ends", pause=1)


def test_a_stopped_envoy_is_named_and_leaves_no_gap(cluster, mesh):
    node = cluster.agent()
    job = mesh.service("job", node)
    job.proxy.wait()
    mesh.healthy("job")
    eventually(lambda: record(node), lambda found: not found["Silent"], what="it reports", pause=0.5)
    job.proxy.process.kill()
    found = eventually(lambda: record(node, "source=job"), lambda found: found["Stopped"] == ["job"], pause=0.5)
    assert found["CompleteSince"] == found["Since"]
    assert any(note.startswith("Proxies of job have stopped") for note in found["Notes"])


def test_status_says_that_failing_calls_are_unknown_without_a_leader(cluster):
    def status():
        return cluster.agent().serai("connect", "status", check=False).stdout

    note = "it is unknown whether real calls fail"
    eventually(status, lambda text: text and note not in text)
    for server in cluster.servers[1:]:
        server.kill()
    eventually(status, lambda text: note in text)
