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


def test_a_backup_brings_back_what_was_deleted(cluster, terminal):
    save, *others = PAGE.block("snapshot save").lines
    agent = cluster.agent()
    agent.put("/v1/kv/kept", 1)
    terminal.run(save)
    agent.delete("/v1/kv/kept")
    for key in ("shop/banner", "shop/discount"):
        agent.put(f"/v1/kv/{key}", 1)
    shown, example = terminal.run(PAGE.block("restore -dry-run").code), PAGE.block("These will be lost").lines
    assert example[2:4] == [line.replace("keys  ", "keys   ") for line in shown.splitlines()[2:4]]
    assert shown.splitlines()[-1] == example[-1]
    terminal.run("\n".join(others))
    eventually(lambda: agent.get("/v1/kv/kept?raw") == 1)

    (terminal.folder / "backup.tgz").write_bytes(agent.ask("/v1/snapshot").body)
    terminal.run(PAGE.span("tar "))
    assert (terminal.folder / "state.bin").read_bytes().startswith(b"SQLite format 3")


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
