"""A client that goes on while nodes restart."""

import itertools
import pathlib
import sys
from collections.abc import Callable, Sequence

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))

from harness import Answer, Failed, Node, Token

#: Without an answer for so many seconds, a request has failed. For names, a resolver then asks at the next address.
PATIENCE, NAME_PATIENCE = 15, 1
CLOSED: tuple[type[Exception], ...] = (ConnectionRefusedError, ConnectionResetError)


class Absent(Exception):
    """Nobody listens at this address."""


class Failover:
    """For `Load`: each call does `work` at the next node. If nobody listens there, it goes on to the one after it.

    `work` asks through this object, and asserts what it has got. `source` is the client's own address.
    """

    def __init__(
        self,
        nodes: Sequence[Node],
        work: Callable[["Failover", Node], object],
        source: str = "",
        absence: tuple[type[Exception], ...] = CLOSED,
    ) -> None:
        self.turns, self.tries = itertools.cycle(nodes), len(nodes)
        self.work, self.source, self.absence = work, source, absence
        self.numbers = itertools.count()
        self.token = Token()

    def __call__(self) -> Answer:
        for node in itertools.islice(self.turns, self.tries):
            try:
                self.work(self, node)
            except Absent:
                continue
            return Answer(200, b"")
        raise Failed("nobody listens at any address")

    def ask(
        self, node: Node, path: str, method: str = "GET", body: object = None, *, token: Token | None = None
    ) -> Answer:
        """Demands the status 200."""
        answer = node.ask(path, method, body, token=token or self.token, timeout=PATIENCE, source=self.source)
        if isinstance(answer.error, self.absence):
            raise Absent
        if not answer.ok:
            raise Failed(f"{node}: {method} {path}: {answer}")
        return answer

    def find(self, node: Node, name: str) -> None:
        """Demands an address from DNS."""
        found = node.resolve(name, NAME_PATIENCE)
        if found.code < 0:
            raise Absent
        if not found.count:
            raise Failed(f"{node} has no address for {name}: {found}")
