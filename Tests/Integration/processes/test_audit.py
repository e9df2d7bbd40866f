# takes: 30 s
# root: it mounts small disks
"""The audit files of a server and of a client agent.

Each request has one line, where its client came in. The chain of lines holds over rotation, kill -9 and restarts, and
`serai audit verify` finds every change to it. On a full disk one node goes on and counts, the other refuses changes.
"""

import gzip
import json
import shutil
import threading

import pytest
from disks import fill, mount_small_disk
from harness import SERAI, Cluster, Setting, eventually, run

VALUE = "a-value-that-nobody-may-see"


def keep_audit(node, **sink):
    """Counts from the node's next start."""
    (node.folder / "audit").mkdir(mode=0o700, parents=True, exist_ok=True)
    sink |= {"type": "file", "path": str(node.folder / "audit/audit.json")}
    node.config["audit"] = {"enabled": True, "sink": {"test": sink}}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = Cluster(tmp_path_factory.mktemp("cluster"), Setting(servers=1, agents=1, tls=False, bootstrap=True))
    for node in made.nodes:
        keep_audit(node, delivery_guarantee="enforced", rotate_bytes=20_000)
    with made:
        yield made


@pytest.fixture(autouse=True)
def secrets_are_nowhere(cluster):
    yield
    secrets = [VALUE, cluster.operator.secret, *(file.read_text() for file in cluster.folder.glob("keys/*.token"))]
    for path in (path for node in cluster.nodes for path in files(node)):
        text = path.read_text()
        assert not any(secret in text for secret in secrets), f"a secret stands in {path}"


def files(node):
    return sorted((node.folder / "audit").glob("audit*.json"))


def lines(node):
    """Those of requests. A line that is not complete yet is left out."""
    texts = [line for path in files(node) for line in path.read_text().split("\n")[:-1] if line.endswith("}")]
    return [line for line in map(json.loads, texts) if line["event"] == "request"]


def resources(node):
    return {line.get("resource") for line in lines(node)}


def verify(*words, stdin=""):
    done = run(SERAI, "audit", "verify", "-format=json", *words, stdin=stdin, check=False)
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)


def intact(node):
    code, report = verify(*files(node))
    assert code == 0 and report["Intact"], report
    return report


def write(node, key):
    return node.ask(f"/v1/kv/{key}", "PUT", VALUE)


def wait_until_back(node):
    eventually(lambda: write(node, "back"), lambda answer: answer.ok, seconds=60)


def test_each_request_has_one_line(cluster):
    made = cluster.agent().put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]})
    web = cluster.keep(made["SecretID"], made["AccessorID"])
    for node in cluster.nodes:
        assert write(node, node.name).ok
        node.get(f"/v1/kv/{node}")
        assert node.ask("/v1/kv/refused", "PUT", VALUE, token=web).status == 403
        node.put("/v1/agent/service/register", {"Name": "web", "ID": f"web-{node}", "Port": 80}, token=web)
        for _ in range(50):
            assert node.ask("/v1/kv/hidden", token=web).status == 403
            assert node.resolve("web.service.consul").code >= 0
    eventually(lambda: all(any(line["interface"] == "dns" for line in lines(one)) for one in cluster.nodes))

    for node, other in (cluster.nodes, reversed(cluster.nodes)):
        found = lines(node)
        (own,) = [line for line in found if line.get("resource") == node.name]
        assert own["outcome"] == "done" and own["index"]
        # The other node is only named where it has joined.
        about_other = {line["action"] for line in found if line.get("resource") == other.name}
        assert about_other == ({"join"} if node in cluster.servers else set())
        assert [line["accessor"] for line in found if line.get("resource") == "refused"] == [web.accessor]
        # A flood of refusals has one line of each kind. A server also writes the questions that an agent has passed on.
        flood = [line for line in found if line.get("resource") in ("hidden", "web.service.consul.")]
        assert len([line for line in flood if "agent" not in line and "count" not in line]) == 2


def kill_while_a_client_writes(node):
    acknowledged = []

    def go_on():
        while len(acknowledged) < 10_000 and write(node, key := f"many/{len(acknowledged)}").ok:
            acknowledged.append(key)

    writer = threading.Thread(target=go_on)
    writer.start()
    try:
        eventually(lambda: len(files(node)) > 3, what=f"{node} rotates its file", seconds=60)
    finally:
        node.kill()
        writer.join()
    # What remains of a line if the process ends in the middle of it.
    with files(node)[-1].open("a") as last:
        last.write('{"number":12345,"time":"2027')
    assert "This does not mean that somebody changed the file" in str(intact(node)["Remarks"])
    assert set(acknowledged) <= resources(node)
    node.start(wait=False)
    wait_until_back(node)
    intact(node)


def change(text):
    text[3] = text[3].replace("many/", "none/")


def remove(text):
    del text[3]


def swap(text):
    text[3], text[4] = text[4], text[3]


def test_the_chain_survives_kills_and_shows_every_forgery(cluster, folder):
    for node in cluster.nodes:
        kill_while_a_client_writes(node)
    # The agent may write to its own files at any time.
    originals = sorted(shutil.copytree(cluster.agent().folder / "audit", folder / "originals").glob("audit*.json"))

    for forge, finding in ((change, "was changed"), (remove, "is missing"), (swap, "stands after")):
        copies = shutil.copytree(folder / "originals", folder / forge.__name__)
        target = copies / originals[1].name
        text = target.read_text().split("\n")
        forge(text)
        target.write_text("\n".join(text))
        code, report = verify(*copies.glob("audit*.json"))
        places = [one["Text"] for one in report["Findings"] if one["File"] == str(target)]
        assert code == 1 and len(places) == 1 and finding in places[0], report["Findings"]

    for path in originals[:-1]:
        (folder / f"{path.name}.gz").write_bytes(gzip.compress(path.read_bytes()))
    assert verify(*folder.glob("*.gz"), originals[-1])[0] == 0
    last, together = verify(*originals)[1]["Last"]["Hash"], "".join(path.read_text() for path in originals)
    assert verify("-expect", last, stdin=together)[0] == 0
    assert verify("-expect", last, stdin=together[:-3000])[0] == 1
    assert verify(originals[0], *originals[2:])[0] == 1


def full_disk(cluster, node, guarantee):
    """Returns the file that takes all space."""
    cluster.expect("audit file")
    node.kill()
    mount_small_disk(node.folder / "audit", "12M")
    keep_audit(node, delivery_guarantee=guarantee, rotate_bytes=0)
    node.start(wait=False)
    wait_until_back(node)
    return fill(node.folder / "audit")


def test_with_best_effort_a_full_disk_stops_no_change_and_missing_lines_are_counted(cluster):
    agent = cluster.agent()
    filler = full_disk(cluster, agent, "best-effort")
    for number in range(40):
        assert write(agent, f"full/{number}").ok
    filler.unlink()
    eventually(lambda: verify(*files(agent))[1]["Missing"] > 0)
    written = sum(str(line.get("resource")).startswith("full/") for line in lines(agent))
    assert written + intact(agent)["Missing"] == 40


def test_when_enforced_a_full_disk_refuses_changes(cluster):
    server = cluster.servers[0]
    filler = full_disk(cluster, server, "enforced")
    number = 0
    while (answer := write(server, f"strict/{number}")).ok:
        number += 1
        assert number < 2_000
    assert answer.status == 503 and "the change was not made" in answer.text and "No space left" in answer.text
    assert server.ask(f"/v1/kv/strict/{number}").status == 404
    assert server.ask("/v1/kv/strict/0").ok
    assert {f"strict/{one}" for one in range(number)} <= resources(server)
    filler.unlink()
    eventually(lambda: write(server, "room"), lambda answer: answer.ok)
    intact(server)
