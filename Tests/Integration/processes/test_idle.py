# takes: 40 s
# alone: it counts wake-ups, and a busy machine adds some
"""Servers and agents that have nothing to do sleep: nobody asks again and again whether something has happened.

They also give back the parts of the program that only their start needed.
"""

import os
import pathlib
import shutil
import time

from harness import OPEN, SERAI, Cluster, Node

# A kept connection would wake the node.
Node.keeps_connections = False

#: How often the threads of a process may wake up in a second. Raft's heartbeats keep servers busier than agents.
MOST = {"server": 200, "agent": 60}
SECONDS = 15
#: How much code may be in memory then, in kB. Right after the start it is 45,000. Shared libraries keep 14,000 of it.
MOST_CODE = 39_000


def switches(cluster: Cluster) -> dict[str, int]:
    """The context switches of each process so far."""
    found = {}
    for node in cluster.nodes:
        tasks = pathlib.Path("/proc", str(node.pid), "task")
        lines = [line for status in tasks.glob("*/status") for line in status.read_text().splitlines()]
        found[node.name] = sum(int(line.split()[1]) for line in lines if line.startswith("voluntary_ctxt"))
    return found


def code(cluster: Cluster) -> dict[str, int]:
    """How much of its program and libraries each process has mapped, in kB."""
    found = {}
    for node in cluster.nodes:
        is_code, sizes = False, []
        for line in pathlib.Path("/proc", str(node.pid), "smaps").read_text().splitlines():
            words = line.split()
            if "-" in words[0]:
                is_code = words[1] == "r-xp"
            elif words[0] == "Rss:" and is_code:
                sizes.append(int(words[1]))
        found[node.name] = sum(sizes)
    return found


def installed(folder: pathlib.Path) -> str:
    """A copy of the program that must be read from the disk. Of a file that was just linked, the kernel maps more."""
    copy = shutil.copy(SERAI, folder / "serai")
    with open(copy, "rb") as file:
        os.fsync(file)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return str(copy)


def test_idle_nodes_sleep_and_give_back_their_code(folder):
    program, cluster = installed(folder), Cluster(folder, OPEN.sized(3, agents=1), {"ports": {"https": 8501}})
    for node in cluster.nodes:
        node.program = [program]
    with cluster:
        # After the start, nodes measure their distances. A question about their progress would wake them.
        time.sleep(12)
        before = switches(cluster)
        time.sleep(SECONDS)
        rates = {name: (count - before[name]) / SECONDS for name, count in switches(cluster).items()}
        sizes = code(cluster)
    assert len(rates) == 4
    assert not {name: rate for name, rate in rates.items() if rate > MOST[name.partition("-")[0]]}
    assert max(sizes.values()) <= MOST_CODE, sizes
