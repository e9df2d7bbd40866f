"""Runs the same scenarios with Consul, for comparison: `chaos/run kill --consul "$(scripts/fetch-debian consul)"`."""
import json
import pathlib
import sys

import nodes

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "cluster/lib"))
from harness.peers import consul_config  # noqa: E402


class ConsulNode(nodes.Node):
    def configure(self, expect, extra=None):
        self.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        join = [f"10.77.0.{number}" for number in range(1, self.cluster.count + 1)]
        configuration = consul_config(self.name, self.address, self.data, self.is_server, join)
        if self.is_server and expect:
            configuration["bootstrap_expect"] = expect
        (self.folder / "config.json").write_text(json.dumps(configuration, indent=2) + "\n")

    def remembered_vote(self):
        return None


class ConsulCluster(nodes.Cluster):
    node = ConsulNode
    elections = "cluster leadership acquired"
    #: Its answers are judged, its own affairs are not: what it logs, keeps on disk and hashes.
    is_ours = False

    def found(self):
        pass
