"""Finds errors and refusals in the logs of nodes."""

import pathlib
import re

from . import harm

#: A refused connection only means that a process is down.
TROUBLE = re.compile(
    r"\[ERROR\]|Fatal error|\[WARN\].*((?<![Cc]onnection )refus|[Dd]enied|lacks permission|may not|ACL not found)"
)


class LogWatch:
    """Reports each line once."""

    def __init__(self) -> None:
        self.positions: dict[pathlib.Path, int] = {}
        #: Regular expressions for lines that are no surprise.
        self.expected: list[str] = []

    def unexpected(self, log: pathlib.Path) -> list[str]:
        """The errors and refusals that were written since the last call."""
        if not log.exists():
            return []
        with log.open("rb") as file:
            position = file.seek(self.positions.get(log, 0))
            whole, separator, _ = file.read().rpartition(b"\n")
        self.positions[log] = position + len(whole + separator)
        found = filter(TROUBLE.search, whole.decode(errors="replace").splitlines())
        lines = [line for line in found if not any(re.search(pattern, line) for pattern in self.expected)]
        harm.surprises.extend(lines)
        return lines
