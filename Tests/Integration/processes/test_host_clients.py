# takes: 35 s
# needs: java, h2 4.2.0
"""The API as libraries use it: HTTP/2, offers to upgrade, careless paths and large answers, at a client agent."""

import base64
import concurrent.futures
import contextlib
import json
import os
import pathlib
import socket

import h2.connection
import h2.events
import h2.settings
import pytest
from harness import PRODUCTION, eventually, run, tls_context

SETTING = PRODUCTION.sized(servers=1, agents=1)
RULES = 'key_prefix "shop/" { policy = "write" }'


@pytest.fixture(scope="module")
def node_config():
    return {"ports": {"http": 8500}, "log_level": "debug"}


@pytest.fixture(scope="module")
def shop(cluster):
    return cluster.token(RULES)


class Frames:
    """A connection with HTTP/2."""

    def __init__(self, node, token):
        context = tls_context(node.ca_file.read_text())
        context.set_alpn_protocols(["h2"])
        plain = socket.create_connection((node.host, node.port("https")), 20)
        self.socket, self.token = context.wrap_socket(plain, server_hostname=node.host), token
        self.state, self.answers, self.ended = h2.connection.H2Connection(), {}, set()
        self.resets = {}
        self.state.initiate_connection()
        self.settle(lambda: self.state.remote_settings.max_concurrent_streams < 2**32)

    def close(self):
        self.socket.close()

    def send(self, path, method="GET", body=b"", ends=True, more=None):
        stream = self.state.get_next_available_stream_id()
        fields = {":method": method, ":scheme": "https", ":authority": "localhost", ":path": path} | (more or {})
        self.state.send_headers(stream, list((fields | {"x-consul-token": self.token.secret}).items()))
        self.state.send_data(stream, body, end_stream=ends)
        self.socket.sendall(self.state.data_to_send())
        return stream

    def settle(self, is_done):
        while not is_done():
            self.socket.sendall(self.state.data_to_send())
            data = self.socket.recv(1 << 16)
            assert data, "the connection has ended"
            for event in self.state.receive_data(data):
                if isinstance(event, h2.events.ResponseReceived):
                    self.answers[event.stream_id] = [dict(event.headers), bytearray()]
                elif isinstance(event, h2.events.DataReceived):
                    self.answers[event.stream_id][1] += event.data
                    self.state.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                elif isinstance(event, h2.events.StreamEnded):
                    self.ended.add(event.stream_id)
                elif isinstance(event, h2.events.StreamReset):
                    self.resets[event.stream_id] = event.error_code

    def answer(self, stream):
        self.settle(lambda: stream in self.ended)
        fields, body = self.answers[stream]
        return int(fields[b":status"]), bytes(body)


def waiting(node):
    """Without the two questions that a client agent always has open."""
    gauges = node.get("/v1/agent/metrics")["Gauges"]
    return max(0, next(row["Value"] for row in gauges if row["Name"] == "serai.http.waiting") - 2)


def curl(node, token, *words):
    header = f"X-Consul-Token: {token.secret}"
    return run("curl", "-sS", "--http2", "--cacert", node.ca_file, "-H", header, *words).stdout


def test_one_connection_carries_many_blocking_queries_and_a_cancelled_one_is_freed(cluster, node, shop):
    node.put("/v1/kv/shop/many", "old", token=shop)
    index = node.ask("/v1/kv/shop/many").index
    with contextlib.closing(Frames(node, shop)) as frames:
        streams = [frames.send(f"/v1/kv/shop/many?raw&index={index}") for _ in range(500)]
        eventually(lambda: waiting(cluster.servers[0]), (500).__eq__)
        for stream in streams[:300]:
            frames.state.reset_stream(stream)
        assert frames.answer(frames.send("/v1/kv/other"))[0] == 403
        eventually(lambda: waiting(cluster.servers[0]), (200).__eq__)
        assert frames.answer(frames.send("/v1/kv/shop/many", "PUT", b"new")) == (200, b"true")
        assert {frames.answer(stream) for stream in streams[300:]} == {(200, b"new")}
        frames.send(f"/v1/kv/shop/many?index={node.ask('/v1/kv/shop/many').index}")
        eventually(lambda: waiting(cluster.servers[0]), (1).__eq__)
    eventually(lambda: waiting(cluster.servers[0]), (0).__eq__)


def test_http2_has_the_limits_the_heads_and_the_streams_of_http1(node, shop, folder):
    (folder / "large").write_bytes(b"x" * 600_000)
    (folder / "fitting").write_bytes(b"x" * 500_000)
    url, shown = f"{node.url}/v1/kv/shop/large", ["-w", " %{http_version} %{http_code}"]
    assert curl(node, shop, *shown, "-T", folder / "large", url).endswith("#kv_max_value_size. 2 413")
    assert curl(node, shop, *shown, "-H", "Expect: 100-continue", "-T", folder / "fitting", url) == "true 2 200"
    assert curl(node, shop, "--compressed", f"{url}?raw") == "x" * 500_000
    assert "content-length: 500000" in curl(node, shop, "-D", "-", "-o", os.devnull, f"{url}?raw")
    with contextlib.closing(Frames(node, shop)) as frames:
        stream = frames.send("/v1/kv/shop/events/?recurse&stream")
        frames.settle(lambda: stream in frames.answers)
        node.put("/v1/kv/shop/events/first", "x", token=shop)
        frames.settle(lambda: b"shop/events/first" in frames.answers[stream][1])


def test_a_stopping_agent_answers_the_blocking_queries_of_http2(cluster, shop):
    agent = cluster.agent()
    agent.put("/v1/kv/shop/last", "x", token=shop)
    url = f"{agent.url}/v1/kv/shop/last?raw&index={agent.ask('/v1/kv/shop/last').index}"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answer = pool.submit(curl, agent, shop, url)
        eventually(lambda: waiting(cluster.servers[0]))
        agent.stop(within=4)
        assert answer.result() == "x"
    cluster.start()


def test_the_client_of_java_keeps_its_connections(cluster, shop):
    agent = cluster.agent()
    agent.put("/v1/kv/shop/java", "old", token=shop)
    source = pathlib.Path(__file__).with_name("lib") / "Client.java"
    words = [f"http://{agent.host}:8500", agent.url, agent.ca_file, shop.secret]
    assert run("java", source, *words, timeout=120).stdout.split() == ["HTTP_1_1", "open", "HTTP_2", "new", "100"]


def test_a_careless_path_finds_its_key_and_a_stored_key_stays_readable(cluster, node, shop):
    node.put("/v1/kv/shop/colour", "blue", token=shop)
    assert node.ask("/v1/kv//shop/colour?raw", token=shop).text == "blue"
    for path in ("shop//colour", "shop/./a/../colour"):
        assert node.ask(f"/v1/kv/{path}?raw", token=shop).status == 404
    for query in ("recurse", "keys", "recurse&stale"):
        assert "shop/colour" in node.ask(f"/v1/kv//shop/?{query}", token=shop).text
    # The token's prefix must not lead to a key outside of it.
    node.put("/v1/kv/secret", "x")
    assert node.ask("/v1/kv/shop/../secret", token=shop).status == 404
    assert "secret" not in node.ask("/v1/kv/shop/../secret?recurse", token=shop).text
    node.put("/v1/kv/shop//size?exact", "exact", token=shop)
    node.put("/v1/kv/shop/size", "clean", token=shop)
    assert node.ask("/v1/kv/shop//size?raw", token=shop).text == "exact"
    watched = json.loads(node.serai("watch", "-type=keyprefix", "-prefix=/shop/col", token=shop).stdout)
    assert [row["Key"] for row in watched] == ["shop/colour"]
    node.put("/v1/kv//odd/one?exact", "slash")
    assert json.loads(node.serai("watch", "-type=key", "-key=//odd/one").stdout)["Key"] == "/odd/one"
    assert json.loads(node.serai("watch", "-type=keyprefix", "-prefix=//odd/").stdout)[0]["Key"] == "/odd/one"
    node.delete("/v1/kv//odd/one?exact=false")
    assert node.serai("kv", "get", "//odd/one").stdout.strip() == "slash"
    node.delete("/v1/kv//odd/one?exact")
    path = f"/v1/kv//shop/later/{node}?raw"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answer = pool.submit(node.ask, f"{path}&index={node.ask(path, token=shop).index}", token=shop)
        eventually(lambda: waiting(cluster.servers[0]))
        node.put(f"/v1/kv/shop/later/{node}", "there", token=shop)
        assert answer.result().text == "there"


def test_a_write_changes_the_key_that_a_read_finds(node, shop):
    def put(path, value="v"):
        return node.ask(f"/v1/kv/{path}", method="PUT", body=value, token=shop).text

    def delete(path):
        assert node.ask(f"/v1/kv/{path}", method="DELETE", token=shop).text == "true"

    def stored():
        return json.loads(node.ask("/v1/kv/shop/w?keys", token=shop).text or "[]")

    assert put("/shop/w/a") == "true"
    assert put(f"/shop/w/a?cas={node.ask('/v1/kv//shop/w/a', token=shop).index}") == "true"
    assert stored() == ["shop/w/a"]
    put("shop/w//old")
    put("shop/w/old")
    first, second = (json.loads(node.ask("/v1/session/create", method="PUT").text)["ID"] for _ in range(2))
    assert [put(f"shop/w//old?acquire={session}") for session in (first, second, first)] == ["true", "false", "true"]
    assert "invalid session" in put("shop/w//old?acquire=5f0c1a52-0000-4000-8000-000000000000")
    delete("shop/w/old")
    assert stored() == ["shop/w//old", "shop/w/a"]
    delete("shop/w//?recurse")
    delete("shop/w//?recurse")
    assert stored() == ["shop/w/a"]
    delete("shop//w/?recurse")
    assert stored() == ["shop/w/a"]
    delete("/shop/w/?recurse")
    assert stored() == []


def test_a_lock_and_an_import_take_odd_names(cluster):
    agent = cluster.agent()
    for flags in (["./odd/a"], ["-n=2", "odd/x/../b"], ["-n=2", "-timeout=20s", "."]):
        assert agent.serai("lock", *flags, "echo got").stdout == "got\n"
    rows = [{"key": "/odd/k", "flags": 0, "value": "MQ=="}, {"key": "odd/k", "flags": 0, "value": "Mg=="}]
    agent.serai("kv", "import", json.dumps(rows))
    assert [agent.serai("kv", "get", key).stdout for key in ("//odd/k", "odd/k")] == ["1\n", "2\n"]
    assert json.loads(agent.serai("kv", "export", "//odd/").stdout) == rows[:1]
    agent.serai("kv", "delete", "//odd/k")


def test_a_lock_with_an_odd_name_takes_only_the_clean_key(cluster):
    agent = cluster.agent()
    session = agent.put("/v1/session/create", {"LockDelay": "1ms"})["ID"]
    assert agent.put(f"/v1/kv/both/.lock?flags={0x2DDCCBC058A50C18}&acquire={session}") is True
    waited = agent.serai("lock", "-timeout=1s", "./both", "echo got", check=False)
    assert (waited.returncode, waited.stdout) == (1, "")
    agent.put(f"/v1/session/destroy/{session}")
    token = cluster.token('key_prefix "both/" { policy = "write" } session_prefix "" { policy = "write" }')
    ran = agent.serai("lock", "-timeout=5s", "./both", "echo $SERAI_LOCK_KEY", token=token)
    assert ran.stdout == "both/.lock\n" and "Warning" not in ran.stderr


def test_a_semaphore_at_the_empty_prefix_has_the_keys_of_released_versions(cluster):
    agent = cluster.agent()
    assert agent.serai("lock", "-n=2", "/", "echo $SERAI_LOCK_KEY").stdout == "/.lock\n"
    assert agent.put("/v1/kv//.lock?exact", "taken") is True
    assert "does not match semaphore use" in agent.serai("lock", "-n=2", "/", "true", check=False).stderr
    agent.serai("kv", "delete", "//.lock")


def test_a_client_agent_gives_large_answers_in_bounded_memory(cluster, shop, folder):
    agent, server = cluster.agent(), cluster.servers[0]
    for number in range(100):
        server.put(f"/v1/kv/shop/tree/{number:03}", base64.b64encode(os.urandom(375_000)).decode())

    def peak():
        return int(pathlib.Path(f"/proc/{agent.pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10

    before, wanted = peak(), server.ask("/v1/kv/shop/tree/?recurse", token=shop)
    found = agent.ask("/v1/kv/shop/tree/?recurse", token=shop)
    assert (found.status, found.index) == (200, wanted.index) and len(found.body) > 60 << 20
    assert hash(found.body) == hash(wanted.body)
    assert hash(curl(agent, shop, f"{agent.url}/v1/kv/shop/tree/?recurse")) == hash(wanted.text)
    assert peak() - before < 30 << 20
    assert len(agent.ask("/v1/kv/shop/tree/?recurse&stale", token=shop).body) == len(wanted.body)
    (folder / "backup").write_bytes(agent.ask("/v1/snapshot").body)
    assert (folder / "backup").stat().st_size > 30 << 20 and agent.serai("snapshot", "inspect", folder / "backup")
    server.delete("/v1/kv/shop/tree/?recurse")


def test_a_caller_holds_a_bounded_amount_of_unread_answers_on_all_its_connections(cluster, shop):
    cluster.expect("refusing requests of a caller")
    server, path = cluster.servers[0], "/v1/kv/shop/unread/?recurse"
    for number in range(20):
        server.put(f"/v1/kv/shop/unread/{number}", "x" * 500_000)
    with contextlib.closing(Frames(server, shop)) as frames:
        # Heads arrive without a window, and bodies don't.
        frames.state.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: 0})
        streams = []
        # On a slow machine, the last of 24 would wait too long for CPU time, and get 429 for that.
        for _ in range(4):
            streams.extend(frames.send(path) for _ in range(6))
            frames.settle(lambda: all(stream in frames.answers for stream in streams))
        assert sorted(frames.answers[stream][0][b":status"] for stream in streams) == [b"200"] * 20 + [b"429"] * 4
        assert server.ask(path, token=shop).status == 429
        for stream in streams:
            frames.state.reset_stream(stream)
        last = frames.send(path)
        frames.settle(lambda: last in frames.answers)
        assert frames.answers[last][0][b":status"] == b"200"


def test_a_bad_request_ends_only_its_stream_and_a_bad_frame_the_connection(cluster, shop):
    with contextlib.closing(Frames(cluster.agent(), shop)) as frames:
        assert frames.answer(frames.send("/v1/status/leader"))[0] == 200
        frames.state.config.validate_outbound_headers = frames.state.config.normalize_outbound_headers = False
        malformed = frames.send("/v1/status/leader", more={"connection": "keep-alive"})
        many = frames.send("/v1/status/leader", more={f"h{number}": "x" for number in range(1100)})
        long = frames.send("/v1/status/leader", more={f"h{number}": "x" * 1024 for number in range(200)})
        large = frames.send("/v1/kv/shop/a", "PUT", b"x", ends=False, more={"content-length": "9000000"})
        assert [frames.answer(stream)[0] for stream in (many, long, large)] == [400, 400, 413]
        frames.settle(lambda: {malformed, large} <= set(frames.resets))
        assert [frames.resets[stream].name for stream in (malformed, large)] == ["PROTOCOL_ERROR", "NO_ERROR"]
        assert frames.answer(frames.send("/v1/status/leader"))[0] == 200
        # DATA on the stream 0.
        frames.socket.sendall(bytes([0, 0, 1, 0, 0, 0, 0, 0, 0, 0]))
        with pytest.raises(AssertionError, match="the connection has ended"):
            frames.settle(lambda: False)
