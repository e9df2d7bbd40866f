# takes: 55 s
"""The other datacenter falls silent, loses a response, restarts and moves."""

import concurrent.futures
import itertools
import signal
import time

import doctor
from datacenters import KEYS, UNREACHABLE, Datacenter, Line, gauge, running, shared_token
from harness import Load, eventually


def test_a_silent_datacenter_fails_soon_and_local_work_goes_on(folder):
    def seconds_to_fail(method):
        begun = time.monotonic()
        answer = agent.ask("/v1/kv/app/far?dc=dc2", method, token=token, timeout=60)
        assert answer.status == 500 and answer.text.startswith(UNREACHABLE), answer
        return time.monotonic() - begun

    with running(Datacenter(folder, 1, agents=1), Datacenter(folder, 2)) as (home, far):
        far.join(home)
        server, agent, token = home.any_server(), home.agent(), shared_token(KEYS, home, far)
        agent.put("/v1/kv/app/far?dc=dc2", "1", token=token)
        blocking = f"/v1/kv/app/far?dc=dc2&wait=5m&index={far.agent().ask('/v1/kv/app/far').index}"
        with (
            concurrent.futures.ThreadPoolExecutor() as pool,
            Load(lambda: agent.ask("/v1/kv/app/near", "PUT", "1", token=token, timeout=5), "local writes", pause=0.2),
        ):
            waiting = pool.submit(agent.ask, blocking, token=token, timeout=30)
            far.any_server().send(signal.SIGSTOP)
            # The promise is 10 s. The rest is for a busy machine.
            assert seconds_to_fail("GET") < 15
            home.sees(far, "failing")
            assert seconds_to_fail("GET") < 3 and seconds_to_fail("DELETE") < 3
            assert waiting.result().text.startswith(UNREACHABLE)

        assert home.links()["dc2"]["LastError"]
        assert gauge(server, "serai.datacenter.up", remote="dc2") == 0
        assert gauge(server, "serai.datacenter.round_trip_ms", remote="dc2") is None
        rows = [line.split() for line in agent.serai("members", "-wan").stdout.splitlines()[1:]]
        assert {row[0]: row[2] for row in rows} == {"server-1.dc1": "alive", "server-1.dc2": "failed"}
        doctor.finds(agent, "datacenter-unhealthy", "dc2")

        server.kill()
        server.start()
        eventually(lambda: all(node.get("/v1/catalog/datacenters") == ["dc1", "dc2"] for node in home.nodes))
        eventually(lambda: agent.put("/v1/kv/app/near", "2", token=token))
        far.any_server().send(signal.SIGCONT)
        home.reaches(far)
        far.reaches(home)
        assert agent.get("/v1/kv/app/far?dc=dc2&raw", token=token) == 1


def test_a_write_whose_response_is_lost_is_applied_once(folder):
    def write_and_cut(path, method, body, is_applied):
        # Opens the connection that the next write uses.
        eventually(lambda: agent.put("/v1/kv/app/first?dc=dc2", "1", token=token))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            with line.losing_responses():
                writing = pool.submit(agent.ask, f"{path}?dc=dc2", method, body, token=token, timeout=40)
                eventually(is_applied, pause=0.02)
                assert not writing.done(), writing.result()
            return writing.result()

    with running(Datacenter(folder, 1, agents=1), Datacenter(folder, 2)) as (home, far), Line(far.any_server()) as line:
        far.join(home, Addresses=[line.address])
        agent, there = home.agent(), far.any_server()
        token = far.token(KEYS + '\nsession_prefix "" { policy = "write" }\nacl = "write"')

        answer = write_and_cut("/v1/session/create", "PUT", {"Node": there.name}, lambda: there.get("/v1/session/list"))
        assert answer.ok, answer
        assert [row["ID"] for row in there.get("/v1/session/list")] == [answer.json()["ID"]]

        # The creation of a token has no number, so it is not repeated.
        count = len(there.get("/v1/acl/tokens"))
        answer = write_and_cut(
            "/v1/acl/token", "PUT", {"Local": True}, lambda: len(there.get("/v1/acl/tokens")) > count
        )
        assert answer.status == 500 and answer.text.startswith("outcome unknown"), answer
        assert len(there.get("/v1/acl/tokens")) == count + 1


def test_no_request_fails_while_the_other_servers_restart_in_turn(folder):
    def write():
        answer = agent.ask(f"/v1/kv/app/{next(numbers)}?dc=dc2&cas=0", "PUT", "1", token=token, timeout=40)
        assert answer.text == "true", answer
        return answer

    with running(Datacenter(folder, 1, agents=1), Datacenter(folder, 2, servers=3)) as (home, far):
        far.wait_until_healthy()
        far.join(home)
        agent, token, numbers = home.agent(), far.token(KEYS), itertools.count()
        write()
        target = "/v1/kv/app/0?dc=dc2"
        blocking = f"{target}&wait=2s&index={agent.ask(target, token=token).index}"
        with (
            Load(write, "writes", pause=0.1),
            Load(lambda: agent.ask(target, token=token, timeout=40), "reads", pause=0.1),
            Load(lambda: agent.ask(blocking, token=token, timeout=40), "blocking queries"),
        ):
            for server in far.servers:
                server.stop(within=30)
                server.start()
                far.wait_until_healthy()
                eventually(home.links, lambda links: not links["dc2"]["LastError"])
        assert len(far.agent().get("/v1/kv/app/?keys")) == next(numbers)


def test_a_link_follows_when_all_addresses_of_one_side_change(folder):
    with running(Datacenter(folder, 1), Datacenter(folder, 2)) as (first, second):
        second.join(first)
        for moving, other in ((second, first), (first, second)):
            server, address = moving.any_server(), f"{moving.setting.subnet}.21"
            server.stop(within=30)
            server.config |= {"bind_addr": address, "client_addr": address, "retry_join": []}
            server.start()
            other.reaches(moving)
            moving.reaches(other)
            eventually(other.links, lambda links, address=address: f"'{address}:" in str(links))
