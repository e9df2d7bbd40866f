"""Light traffic that runs through all operations: writes, DNS names, and calls in the mesh."""

import contextlib
import functools
import threading
import time
from collections.abc import Callable, Container, Iterator, Mapping, Sequence

from failover import PATIENCE, Failover
from harness import Cluster, Instance, Node, eventually

#: Seconds between two requests: where an operation strikes, and elsewhere.
PAUSE, SLOW_PAUSE = 0.2, 1.0


class Stream:
    """Sends one request after another, and adds up how long they fail."""

    def __init__(self, send: Callable[[], object]) -> None:
        self.send, self.pause = send, SLOW_PAUSE
        #: Hold it to pause the stream.
        self.turn = threading.Lock()
        self.failures: list[str] = []
        self.outage = 0.0
        self.successes = 0

    def run(self, over: threading.Event) -> None:
        while not over.wait(self.pause):
            with self.turn:
                begun = time.monotonic()
                try:
                    self.send()
                    self.successes += 1
                except Exception as error:
                    self.failures.append(f"{time.strftime('%T')} {error}")
                    self.outage += time.monotonic() - begun + self.pause

    def wait_for_success(self) -> None:
        before = self.successes
        eventually(lambda: (self.successes, self.failures[-1:]), lambda seen: seen[0] > before, what="traffic flows")


class Traffic:
    def __init__(self, cluster: Cluster, web: Instance, sites: Sequence[str]) -> None:
        """`sites` are the upstreams of `web` at other sites. Each gets a stream of calls under its name."""
        self.web = web
        self.writer = Failover(list(cluster.agents), self.write)
        self.writer.token = cluster.token('key_prefix "traffic/" { policy = "write" }')
        self.acknowledged: set[str] = set()
        resolver = Failover(list(cluster.agents), functools.partial(Failover.find, name="api.service.consul"))
        self.streams = {"writes": Stream(self.writer), "names": Stream(resolver), "calls": Stream(self.call)}
        self.streams |= {site: Stream(functools.partial(self.call, site)) for site in sites}

    def write(self, client: Failover, node: Node) -> None:
        key = f"traffic/{next(client.numbers)}"
        # A write that is applied twice returns false.
        assert client.ask(node, f"/v1/kv/{key}?cas=0", "PUT").json() is True
        self.acknowledged.add(key)

    def call(self, upstream: str = "api") -> None:
        response = self.web.call(upstream, timeout=PATIENCE)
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

    def focus(self, names: Container[str]) -> None:
        """Only these streams send often, because three sites share the machine."""
        for name, stream in self.streams.items():
            stream.pause = PAUSE if name in names else SLOW_PAUSE

    def check(self, allowed: Mapping[str, float]) -> list[str]:
        """Returns the outages since the last call that were longer than allowed. Other streams may not fail."""
        excessive = []
        for name, stream in self.streams.items():
            stream.wait_for_success()
            with stream.turn:
                seconds, failures = stream.outage, stream.failures
                stream.outage, stream.failures = 0, []
            limit = allowed.get(name, 0)
            outage = f"{name} at {self.web.node} failed for {seconds:.1f} s, and {limit} s are allowed"
            if failures:
                print(f"    {outage}")
            if seconds > limit:
                excessive.append(f"{outage}: {failures[0]} … {failures[-1]}")
        lost = set(self.acknowledged) - set(self.web.node.get("/v1/kv/traffic/?keys", token=self.writer.token))
        assert not lost, "acknowledged writes are lost"
        return excessive
