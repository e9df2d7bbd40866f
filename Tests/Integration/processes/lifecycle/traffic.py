"""Light traffic that runs through all operations: writes, DNS names, and calls in the mesh."""

import contextlib
import functools
import threading
import time
from collections.abc import Callable, Iterator, Mapping

from failover import PATIENCE, Failover
from harness import Cluster, Instance, Node, eventually

PAUSE = 0.2


class Stream:
    """Sends one request after another, and adds up how long they fail."""

    def __init__(self, send: Callable[[], object]) -> None:
        self.send = send
        #: Hold it to pause the stream.
        self.turn = threading.Lock()
        self.failures: list[str] = []
        self.outage = 0.0
        self.successes = 0

    def run(self, over: threading.Event) -> None:
        while not over.wait(PAUSE):
            with self.turn:
                begun = time.monotonic()
                try:
                    self.send()
                    self.successes += 1
                except Exception as error:
                    self.failures.append(f"{time.strftime('%T')} {error}")
                    self.outage += time.monotonic() - begun + PAUSE

    def wait_for_success(self) -> None:
        before = self.successes
        eventually(lambda: (self.successes, self.failures[-1:]), lambda seen: seen[0] > before, what="traffic flows")


class Traffic:
    def __init__(self, cluster: Cluster, web: Instance) -> None:
        self.web = web
        self.writer = Failover(list(cluster.agents), self.write)
        self.writer.token = cluster.token('key_prefix "traffic/" { policy = "write" }')
        self.acknowledged: set[str] = set()
        resolver = Failover(list(cluster.agents), functools.partial(Failover.find, name="api.service.consul"))
        self.streams = {"writes": Stream(self.writer), "names": Stream(resolver), "calls": Stream(self.call)}

    def write(self, client: Failover, node: Node) -> None:
        key = f"traffic/{next(client.numbers)}"
        # A write that is applied twice returns false.
        assert client.ask(node, f"/v1/kv/{key}?cas=0", "PUT").json() is True
        self.acknowledged.add(key)

    def call(self) -> None:
        response = self.web.call("api", timeout=PATIENCE)
        assert response.ok, response

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        over = threading.Event()
        threads = [threading.Thread(target=stream.run, args=(over,)) for stream in self.streams.values()]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            over.set()
            for thread in threads:
                thread.join()

    @contextlib.contextmanager
    def losing_writes(self) -> Iterator[None]:
        """The writes of this block may be lost. Earlier and later ones may not."""
        before = set(self.acknowledged)
        yield
        with self.streams["writes"].turn:
            self.acknowledged = before

    def check(self, allowed: Mapping[str, float]) -> list[str]:
        """Returns the outages since the last call that were longer than allowed."""
        excessive = []
        for name, stream in self.streams.items():
            stream.wait_for_success()
            with stream.turn:
                seconds, failures = stream.outage, stream.failures
                stream.outage, stream.failures = 0, []
            outage = f"{name} failed for {seconds:.1f} s, and {allowed[name]} s are allowed"
            if failures:
                print(f"    {outage}")
            if seconds > allowed[name]:
                excessive.append(f"{outage}: {failures[0]} … {failures[-1]}")
        lost = set(self.acknowledged) - set(self.web.node.get("/v1/kv/traffic/?keys", token=self.writer.token))
        assert not lost, "acknowledged writes are lost"
        return excessive
