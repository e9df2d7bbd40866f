"""What running nodes have cost the machine, by the kernel's counters."""

import collections
import contextlib
import dataclasses
import os
import pathlib
import re
import time
from collections.abc import Iterable
from typing import NamedTuple, Self

from .nodes import Node


class Thread(NamedTuple):
    #: The role of its node, and its name without numbers.
    kind: str
    wakeups: int
    seconds: float


def threads_of(node: Node) -> dict[int, Thread]:
    found, role = {}, "server" if node.config.get("server") else "agent"
    for task in pathlib.Path(f"/proc/{node.pid}/task").iterdir():
        # It may have ended since it was listed.
        with contextlib.suppress(OSError):
            fields = dict(line.split(":", 1) for line in (task / "status").read_text().splitlines())
            kind = f"{role} {re.sub(r'-?#[0-9]*$', '', fields['Name'].strip())}"
            seconds = int((task / "schedstat").read_text().split()[0]) / 1e9
            found[int(task.name)] = Thread(kind, int(fields["voluntary_ctxt_switches"]), seconds)
    return found


@dataclasses.dataclass(frozen=True)
class Cost:
    """`of` counts from the start of the nodes, and `since` between two such counts."""

    elapsed: float
    #: CPU time, also of threads that have ended. Programs that the nodes start do not count.
    seconds: float
    resident_bytes: int
    threads: dict[int, Thread]

    @classmethod
    def of(cls, nodes: Iterable[Node]) -> Self:
        seconds, pages = 0.0, 0
        threads: dict[int, Thread] = {}
        for node in nodes:
            # The clock that clock_getcpuclockid(3) returns.
            seconds += time.clock_gettime(~node.pid << 3 | 2)
            pages += int(pathlib.Path(f"/proc/{node.pid}/statm").read_text().split()[1])
            threads |= threads_of(node)
        return cls(time.monotonic(), seconds, pages * os.sysconf("SC_PAGE_SIZE"), threads)

    def since(self, before: Self) -> Self:
        threads = {}
        for number, now in self.threads.items():
            then = before.threads.get(number, Thread("", 0, 0))
            threads[number] = Thread(now.kind, now.wakeups - then.wakeups, now.seconds - then.seconds)
        elapsed, seconds = self.elapsed - before.elapsed, self.seconds - before.seconds
        return dataclasses.replace(self, elapsed=elapsed, seconds=seconds, threads=threads)

    @property
    def wakeups(self) -> int:
        """How often a thread has gone to sleep. Threads that have ended are missing."""
        return sum(thread.wakeups for thread in self.threads.values())

    def by_thread(self) -> list[str]:
        """One line for each kind of thread that has worked, the busiest first."""
        kinds = collections.defaultdict(list)
        for thread in self.threads.values():
            kinds[thread.kind].append(thread)
        sums = [
            (
                100 * sum(one.seconds for one in same) / self.elapsed,
                sum(one.wakeups for one in same) / self.elapsed,
                kind,
            )
            for kind, same in kinds.items()
        ]
        return [
            f"{kind:<24}{percent:6.2f} % {rate:6.0f} wake-ups/s"
            for percent, rate, kind in sorted(sums)[::-1]
            if rate >= 1
        ]
