# takes: 15 s
"""The commands of docs/guides/backups.md, from the page's text. test_backups_s3.py runs those for S3."""

import re

import pages
import pytest
from backups import last, metrics
from harness import PRODUCTION, SERAI, Cluster, eventually
from terminal import Terminal

PAGE = pages.read("docs/guides/backups.md")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = Cluster(tmp_path_factory.mktemp("cluster"), PRODUCTION.sized(1, 1))
    (made.folder / "etc").mkdir()
    made.any_server().program = ["sh", "-c", f'exec "$0" "$@" -config-dir {made.folder}/etc', SERAI]
    with made:
        yield made


@pytest.fixture
def terminal(cluster, folder):
    with Terminal.at(cluster.agent(), folder) as made:
        yield made


def without_times_and_ids(text):
    return re.sub(r"\S+Z, .* ago \(index \d+\)|\b[0-9a-f]{8}\b", "", text)


def test_a_backup_brings_back_what_was_deleted(cluster, terminal):
    save, *others = PAGE.block("snapshot save").lines
    agent = cluster.agent()
    intention = "/v1/connect/intentions/exact?source=web&destination=api"
    eventually(lambda: agent.get("/v1/connect/ca/roots")["ActiveRootID"])
    agent.put("/v1/kv/shop/price", 1)
    agent.put(intention, {"Action": "allow"})
    terminal.run(save)
    agent.delete("/v1/kv/shop/price")
    for key in ("shop/banner", "shop/discount"):
        agent.put(f"/v1/kv/{key}", 1)
    agent.put(intention, {"Action": "deny"})
    own = agent.put("/v1/acl/token", {"Description": "deployments", "Policies": [{"Name": "global-management"}]})
    shown = terminal.run(f"CONSUL_HTTP_TOKEN={own['SecretID']} " + PAGE.block("restore -dry-run backup").code)
    assert without_times_and_ids(shown) == without_times_and_ids(PAGE.block("These will be lost").code), shown
    terminal.run("\n".join(others))
    eventually(lambda: agent.get("/v1/kv/shop/price?raw") == 1)

    (terminal.folder / "backup.tgz").write_bytes(agent.ask("/v1/snapshot").body)
    terminal.run(PAGE.span("tar "))
    assert (terminal.folder / "state.bin").read_bytes().startswith(b"SQLite format 3")


def test_single_records_come_back(cluster, terminal):
    agent = cluster.agent()
    agent.put("/v1/connect/intentions/exact?source=web&destination=api", {"Action": "allow"})
    agent.put("/v1/kv/shop/price", 1)
    agent.put("/v1/kv/shop/banner", b"old")
    terminal.run(PAGE.block("snapshot save").lines[0])
    agent.delete("/v1/kv/shop/price")
    agent.put("/v1/kv/shop/banner", b"sale")
    shown = terminal.run(PAGE.block("-dry-run -only").code)
    assert shown.strip() == PAGE.block("Nothing was written").code.strip()
    assert "status 2" in terminal.run(PAGE.block("restore -only").code.strip() + ' || echo "status $?"')
    assert agent.get("/v1/kv/shop/price?raw") == 1 and agent.ask("/v1/kv/shop/banner?raw").body == b"sale"
    terminal.run(PAGE.block("restore -overwrite").code)
    assert agent.ask("/v1/kv/shop/banner?raw").body == b"old"


def test_a_reload_begins_the_schedule(cluster, terminal):
    server, listing = cluster.any_server(), PAGE.block("snapshot list\n").code
    assert "No backups are scheduled" in terminal.run(listing)
    block = PAGE.block("local_storage {").replacing({"/var/lib/serai": cluster.folder})
    (cluster.folder / "etc/backups.hcl").write_text(block.code)
    server.reload()
    eventually(lambda: last(server) == 1)
    assert str(next((cluster.folder / "backups").iterdir())) in terminal.run(listing)
    eventually(lambda: "The last good backup is" in " ".join(cluster.agent().get("/v1/operator/doctor")["Notes"]))
    assert set(re.findall(r"serai_backup_(\w+)", PAGE.codes("promql")[0])) <= set(metrics(server))
