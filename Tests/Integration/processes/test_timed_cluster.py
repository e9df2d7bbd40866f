# takes: 25 s
# alone: it measures the times that the manual promises
"""How soon outputs of checks arrive, logins are answered, and servers end."""

import concurrent.futures
import select
import socket
import time

import pytest
from backups import schedule
from harness import OPEN, Cluster, eventually
from identity_provider import IdentityProvider
from logins import add_method, login


@pytest.fixture(scope="module")
def node_config():
    """Each node runs a program that prints another time each second."""
    clock = {"id": "clock", "name": "clock", "args": ["/bin/date", "+%s"], "interval": "1s"}
    return {"enable_local_script_checks": True, "check": clock}


@pytest.fixture
def silent():
    """A socket that takes connections and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener


def test_a_server_does_not_wait_for_a_silent_store_of_backups_when_it_stops(folder, silent):
    """The request would end after 20 s. This test comes first, because it needs the addresses of `cluster`."""
    endpoint = f"http://127.0.0.1:{silent.getsockname()[1]}"
    storage = {"s3_bucket": "backups", "s3_endpoint": endpoint, "s3_region": "us-east-1"}
    storage |= {"access_key_id": "id", "secret_access_key": "secret"}
    with Cluster(folder, OPEN, schedule("1s", aws_storage=storage)) as cluster:
        cluster.expect("the scheduled backup has failed")
        eventually(lambda: select.select([silent], [], [], 0)[0], what="the server asks the store")
        cluster.any_server().stop(within=15)


def test_logins_wait_for_no_provider_with_known_keys_and_not_long_for_a_silent_one(cluster, folder, silent):
    def timed_login(method):
        begun = time.monotonic()
        return login(server, method, credential), time.monotonic() - begun

    cluster.expect("the identity provider can't be used")
    server = cluster.servers[0]
    with IdentityProvider(folder) as provider:
        credential = provider.token("consul.io")
        for method, url in {"gone": provider.url, "silent": f"https://127.0.0.1:{silent.getsockname()[1]}"}.items():
            config = {"JWKSURL": f"{url}/keys", "JWKSCACert": provider.authority, "BoundAudiences": ["consul.io"]}
            add_method(server, method, "jwt", config, "web")
        assert login(server, "gone", credential).ok
    answer, seconds = timed_login("gone")
    assert answer.ok and seconds < 2
    answer, seconds = timed_login("silent")
    assert "timed out" in answer.text and seconds < 15


def test_new_outputs_reach_all_servers_within_seconds(cluster):
    def outputs(check):
        rows = [row for server in cluster.servers for row in server.get("/v1/health/state/any")]
        return [row["Output"].strip() for row in rows if row["CheckID"] == check]

    def are_new(clocks):
        return len(clocks) == 15 and all(said and int(said) >= max(begun, time.time() - 7) for said in clocks)

    agent, begun = cluster.agent(), int(time.time())
    agent.put("/v1/agent/check/register", {"Name": "beat", "TTL": "1h"})
    for text in ("with the status", "without it"):
        agent.put("/v1/agent/check/update/beat", {"Status": "passing", "Output": text})
        eventually(lambda: outputs("beat"), lambda found, text=text: found == [text] * 3, seconds=10)
    eventually(lambda: outputs("clock"), are_new, seconds=10)


def test_a_leader_and_a_follower_end_within_ten_seconds_while_clients_wait(cluster):
    leader = cluster.leader()
    for server in (leader, next(server for server in cluster.servers if server is not leader)):
        index = server.ask("/v1/kv/quiet").index
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(server.ask, f"/v1/kv/quiet?index={index}&wait=10m")
            assert not concurrent.futures.wait([waiting], timeout=0.2).done
            server.stop(within=10)
        server.start()
