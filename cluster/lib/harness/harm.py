"""Notes what luck never explains. A test file that fails after such harm gets no second attempt."""

import signal
import subprocess

CRASHES = {signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGTRAP}

#: Lines of logs that no test expected.
surprises: list[str] = []
#: The exit statuses of programs that ran to their end.
statuses: set[int] = set()
#: The programs that were started in the background.
children: list[subprocess.Popen[bytes]] = []


def was_seen() -> bool:
    ended = statuses.union(child.poll() or 0 for child in children)
    return bool(surprises) or any(-status in CRASHES for status in ended)
