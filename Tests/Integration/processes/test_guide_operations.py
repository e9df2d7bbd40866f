# takes: 20 s
# root: each node has a machine of its own
"""The commands of docs/guides/operations.md start a cluster. They come from the page's text.

The machines share their files, so each has a folder in place of `/`. ../packages tests the steps with systemd.
"""

import re

import pages
import pytest
from harness import OPEN, ROOT, SERAI, eventually
from harness.machines import NETWORK, Machines
from terminal import Terminal

PAGE = pages.read("docs/guides/operations.md")
UPGRADING = pages.read("docs/guides/upgrading.md")
START = PAGE["Start a cluster"]


def on(node, text):
    """The page's paths and addresses, for this node's machine."""
    return re.sub("/etc/serai.d|/var/lib/serai", rf"{node.folder}\g<0>", text).replace("10.0.0.", f"{NETWORK}.")


def set_up(node, role, terminal):
    """Steps 2 and 3. The node reads only the files of the package and of the page."""
    own = START.codes("hcl")[role == "agent"].replace('= "10.0.0.1"', f'= "{node.host}"')
    files = {"serai.hcl": (ROOT / "packaging/files/serai.hcl").read_text(), "node.hcl": own}
    (node.folder / "etc/serai.d").mkdir(parents=True)
    for name, text in (files | {"name.hcl": f'node_name = "{node}"'}).items():
        (node.folder / "etc/serai.d" / name).write_text(on(node, text))
    install = PAGE.block("install -D").lines[0]
    terminal.run(on(node, install).replace("-o serai ", "").replace("server.token", f"keys/{role}.token"))
    terminal.run(on(node, UPGRADING.span("serai validate /etc")))
    node.program = ["sh", "-c", on(node, START.span("serai agent -config-dir")).replace("serai", 'exec "$0"', 1), SERAI]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    made = Machines(tmp_path_factory.mktemp("machines"), OPEN.sized(servers=3, agents=1))
    with Terminal(made.folder / "anywhere") as terminal:
        terminal.follow(PAGE.block("cluster init"))
        for role, nodes in (("server", made.servers), ("agent", made.agents)):
            for node in nodes:
                set_up(node, role, terminal)
    with made:
        yield made


@pytest.fixture
def terminal(cluster, folder):
    """On the machine of the client agent."""
    with cluster.agent().inside():
        made = Terminal(folder)
    with made:
        yield made


def test_the_cluster_has_all_nodes_and_they_restart_without_their_tokens(cluster, terminal):
    eventually(lambda: terminal.run(START.span("serai members")), lambda text: text.count(" alive ") == 4)
    eventually(lambda: terminal.run(START.span("serai operator raft")), lambda text: text.count(" follower ") == 2)
    for node in cluster.nodes:
        node.kill()
        terminal.run(on(node, f"rm {START.span('/var/lib/serai/join.token')}"))
    cluster.start()
