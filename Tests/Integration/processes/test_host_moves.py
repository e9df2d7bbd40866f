# takes: 30 s
"""A machine gets a new host name or a new disk."""

import json
import shutil
import signal

import pytest
from harness import PRODUCTION, SERAI, Cluster, eventually, run


@pytest.fixture
def cluster(folder):
    with Cluster(folder, PRODUCTION.sized(servers=1, agents=1)) as running:
        yield running


def test_nodes_keep_their_names_on_a_host_with_another_one(cluster):
    for node in cluster.nodes:
        node.kill()
        config = {key: value for key, value in node.config.items() if key not in ("node_name", "join_token_file")}
        file = node.folder / "nameless.json"
        file.write_text(json.dumps(config))
        process = cluster.spawn(f"nameless-{node}", [SERAI, "agent", "-config-file", file])
        eventually(lambda node=node: node.put("/v1/kv/key"))
        assert node.get("/v1/agent/self")["Config"]["NodeName"] == node.name
        assert f"keeps its name '{node}'" in process.log.read_text()
        process.kill()
        node.start()


def test_a_copy_in_two_passes_loses_nothing(cluster):
    for node in cluster.nodes:
        disk = node.folder / "disk"
        node.put("/v1/agent/service/register", {"Name": "early"})
        node.send(signal.SIGSTOP)
        shutil.copytree(node.data, disk)
        node.send(signal.SIGCONT)
        node.put("/v1/agent/service/register", {"Name": "late"})
        node.put(f"/v1/kv/{node}")
        node.stop()
        shutil.copytree(node.data, disk, dirs_exist_ok=True)
        node.wipe()
        disk.rename(node.data)
        node.start()
        eventually(lambda node=node: node.get(f"/v1/kv/{node}"))
        assert {"early", "late"} <= set(node.get("/v1/agent/services"))


def test_files_without_effect_are_named(cluster):
    for node, name in ((cluster.servers[0], "raft/peers.json"), (cluster.agent(), "cluster.key")):
        for exists in (False, True):
            if exists:
                (node.data / name).touch(mode=0o600)
            done = run(SERAI, "validate", node.write_config())
            assert (name in done.stdout + done.stderr) == exists
