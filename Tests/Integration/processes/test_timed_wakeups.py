# takes: 50 s
# alone: it counts wake-ups, and a busy machine adds some
"""Work that changes nothing wakes few threads, and a heartbeat that syncs no disk still outlives a crash."""

import sys
import time

import pytest
from harness import PRODUCTION, ROOT, eventually, stays
from harness.costs import Cost

sys.path.insert(0, str(ROOT / "Benchmarks/lib"))
from everyday_work import WORK, Site, checks

SETTING = PRODUCTION.sized(1, agents=1)
MOST = 5


@pytest.fixture(scope="module")
def site(cluster):
    return Site(cluster)


@pytest.mark.parametrize("kind", ["ttl", "tcp", "http", "https"])
def test_an_unchanged_check_wakes_few_threads(cluster, site, kind):
    rate, seconds = 40, 3
    prepare = WORK[kind].prepare if kind == "ttl" else checks(kind, agents=1)
    with prepare(site, rate) as act:
        act(1)
        written = (cluster.agent().data / "local.db-wal").stat().st_mtime_ns
        before = Cost.of(cluster.agents)
        act(seconds)
        cost = Cost.of(cluster.agents).since(before)
        assert (cluster.agent().data / "local.db-wal").stat().st_mtime_ns == written
    assert 0.5 <= cost.wakeups / (rate * seconds) <= MOST, cost.by_thread()


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_a_restart_keeps_the_time_of_the_last_heartbeat(cluster, end):
    agent, ttl = cluster.agent(), 8

    def status():
        return agent.get("/v1/agent/checks")[end]["Status"]

    agent.put("/v1/agent/check/register", {"Name": end, "TTL": f"{ttl}s"})
    for _ in range(6):
        time.sleep(1)
        last = time.monotonic()
        agent.put(f"/v1/agent/check/pass/{end}")
    # The response does not wait for the write.
    time.sleep(0.2)
    if end == "kill":
        agent.kill()
    else:
        agent.stop()
        # A power cut may take the file, and an older version does not read it.
        (agent.data / "local.ttl").unlink()
    agent.start()
    stays(lambda: status() == "passing", seconds=last + ttl - 1 - time.monotonic())
    eventually(lambda: status() == "critical", seconds=3)
