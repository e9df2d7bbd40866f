# takes: 55 s
# needs: envoy 1.36.4, grpcio 1.86.1
"""Where Envoy's own defaults differ from the manual, the manual holds."""

import asyncio
import contextlib
import resource
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from harness import eventually, free_port

ENVOY_VERSION = "1.36.4"
#: Above Envoy's 1,024.
LIMIT = 1100
#: Longer than the 15 s after which Envoy ends a request.
QUIET = 17
#: Nobody checks such a sidecar, so it stays in the catalog when it is dead.
UNCHECKED = {"SidecarService": {"Checks": [{"Name": "none", "TTL": "1h", "Status": "passing"}]}}


@pytest.fixture(scope="module", autouse=True)
def many_files():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


@pytest.fixture(scope="module")
def echo():
    """The port of a service that sends each byte back. It also accepts the handshake of a WebSocket."""

    async def answer(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(4096):
                if b"upgrade: websocket" in data.lower():
                    data = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
                writer.write(data)
                await writer.drain()

    port, loop = free_port(), asyncio.new_event_loop()
    loop.run_until_complete(asyncio.start_server(answer, "127.0.0.1", port, backlog=4096))
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return port


@pytest.fixture
def talk():
    """The port of a gRPC service that says a word, is quiet, and says another one."""

    def listen(word, _):
        yield word
        time.sleep(QUIET)
        yield word

    methods = {"Listen": grpc.unary_stream_rpc_method_handler(listen)}
    server = grpc.server(ThreadPoolExecutor(4), handlers=[grpc.method_handlers_generic_handler("test.Talk", methods)])
    port = server.add_insecure_port(f"127.0.0.1:{free_port()}")
    server.start()
    yield port
    server.stop(0)


def serve(mesh, name, protocol, count=1, defaults=None, **options):
    """Starts instances that `web` may call."""
    mesh.write({"Kind": "service-defaults", "Name": name, "Protocol": protocol, **(defaults or {})})
    mesh.allow("web", name)
    node = mesh.cluster.agent(2)
    return [mesh.service(name, node, id=f"{name}-{n}", Connect=UNCHECKED, **options) for n in range(count)]


def start_web(mesh, instances, upstreams):
    """Returns when its Envoy knows all these instances."""
    web = mesh.service("web", mesh.cluster.agent(1), upstreams=upstreams)
    for instance in (*instances, web):
        instance.envoy.wait()
    endpoints = [f"{instance.node.host}:{instance.sidecar_port}::health_flags::healthy" for instance in instances]
    eventually(lambda: web.envoy.admin("/clusters").text, lambda text: all(one in text for one in endpoints))
    return web


def connect(web, upstream):
    return socket.create_connection(("127.0.0.1", web.upstreams[upstream]), 20)


def say(connection, text=b"?"):
    try:
        connection.sendall(text)
        return connection.recv(4096)
    except OSError:
        return b""


def test_calls_reach_another_instance_while_one_is_dead(mesh, echo):
    api, db = serve(mesh, "api", "http", 2), serve(mesh, "db", "tcp", 2, Port=echo)
    web = start_web(mesh, api + db, ["api", "db"])

    def exchange():
        with connect(web, "db") as connection:
            return say(connection) == b"?"

    def failures(ask, count):
        with ThreadPoolExecutor(min(40, count // 4)) as pool:
            return list(pool.map(lambda _: ask(), range(count))).count(False)

    web.reaches("api")
    eventually(exchange)
    api[1].envoy.process.stop()
    db[1].envoy.process.stop()
    assert failures(lambda: web.call("api").ok, 400) == 0
    assert failures(lambda: web.call("api", "/", "POST", body=bytes(5_000_000), timeout=60).ok, 40) == 0
    assert failures(exchange, 400) == 0


def test_max_inbound_connections_is_the_only_limit(mesh, echo):
    db = serve(mesh, "db", "tcp", defaults={"MaxInboundConnections": LIMIT}, Port=echo)
    web = start_web(mesh, db, [{"DestinationName": "db", "Config": {"limits": {"max_connections": 5000}}}])
    with contextlib.ExitStack() as connections:
        # One after the other: so many handshakes at once would take longer than a connection may take.
        answers = [say(connections.enter_context(connect(web, "db"))) for _ in range(LIMIT + 20)]
    assert answers.count(b"?") == LIMIT


def test_a_websocket_and_a_grpc_stream_may_be_quiet(mesh, echo, talk):
    instances = serve(mesh, "api", "http", Port=echo) + serve(mesh, "talk", "grpc", Port=talk)
    web = start_web(mesh, instances, ["api", "talk"])
    with connect(web, "api") as websocket, grpc.insecure_channel(f"127.0.0.1:{web.upstreams['talk']}") as channel:
        head = say(websocket, b"GET /ws HTTP/1.1\r\nHost: api\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 101")
        assert list(channel.unary_stream("/test.Talk/Listen")(b"word", timeout=QUIET + 20)) == [b"word", b"word"]
        assert say(websocket) == b"?"


def test_a_changed_cluster_is_in_use_without_a_wait_for_endpoints(mesh):
    web = start_web(mesh, serve(mesh, "api", "http"), ["api"])

    def change(seconds):
        upstreams = {"Defaults": {"ConnectTimeoutMs": seconds * 1000}}
        mesh.write({"Kind": "service-defaults", "Name": "web", "Protocol": "http", "UpstreamConfig": upstreams})

    def timeouts_in_use():
        active = web.envoy.admin("/config_dump?resource=dynamic_active_clusters").json().get("configs", [])
        return [one["cluster"]["connect_timeout"] for one in active if one["cluster"]["name"].startswith("api.")]

    change(7)
    eventually(timeouts_in_use, lambda found: found == ["7s"])
    web.node.kill()
    change(8)
    web.node.start()
    eventually(timeouts_in_use, lambda found: found == ["8s"])
    # Envoy would wait 15 s for endpoints that nobody sends, and count that here.
    counts = web.envoy.admin("/stats?filter=^cluster[.]api[.].*init_fetch_timeout$").text.splitlines()
    assert counts and all(line.endswith(": 0") for line in counts)
