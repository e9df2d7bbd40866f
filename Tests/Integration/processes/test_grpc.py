# takes: 20 s
# needs: grpcio 1.86.1
"""Tests gRPC with another implementation: health checks of servers in Python, and xDS clients in Python, over plain
text, mutual TLS and a Unix socket."""

import concurrent.futures
import threading

import grpc
import pytest
from harness import eventually, run

HEALTH = "/grpc.health.v1.Health/Check"
ADS = "/envoy.service.discovery.v3.AggregatedDiscoveryService/"
CLUSTERS = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
PROXY = "web-sidecar-proxy"
SERVING, NOT_SERVING = 1, 2
Code = grpc.StatusCode


#: Ends the threads of calls that would still send.
OVER = threading.Event()


# Protobuf by hand: fields of bytes are nearly all that is needed.
def field(number, value):
    length = [len(value) & 127 | 128, len(value) >> 7] if len(value) > 127 else [len(value)]
    return bytes([number << 3 | 2, *length]) + value


def fields(message):
    """(number, value) of each field."""
    place, found = 0, []

    def varint():
        nonlocal place
        value = shift = 0
        while True:
            byte = message[place]
            place += 1
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    while place < len(message):
        tag = varint()
        value = varint()
        if tag & 7 == 2:
            value, place = message[place : place + value], place + value
        found.append((tag >> 3, value))
    return found


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """A folder with one authority, and one certificate for everybody."""
    folder = tmp_path_factory.mktemp("tls")
    authority, one = folder / "authority", folder / "one"
    new = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", 9, "-x509", "-subj"]
    run("openssl", "req", *new, "/CN=authority", "-keyout", f"{authority}.key", "-out", f"{authority}.pem")
    signer = ["-CA", f"{authority}.pem", "-CAkey", f"{authority}.key"]
    names = ["-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1,IP:127.0.0.11"]
    run("openssl", "req", *new, "/CN=one", *signer, *names, "-keyout", f"{one}.key", "-out", f"{one}.pem")
    return folder


@pytest.fixture(scope="module")
def agent(cluster, files):
    """Serves xDS in plain text, over mutual TLS and on a Unix socket."""
    node = cluster.agent()
    tls = {"cert_file": "one.pem", "key_file": "one.key", "ca_file": "authority.pem"}
    node.config["addresses"] = {"grpc": f"{node.host} unix://{files}/xds"}
    node.config["ports"]["grpc"] = 8502
    node.config["tls"] = {"grpc": {"verify_incoming": True, **{key: str(files / name) for key, name in tls.items()}}}
    node.stop()
    node.start()
    yield node
    OVER.set()


class Health(grpc.GenericRpcHandler):
    """Services that say how they are."""

    def __init__(self):
        self.states = {"": SERVING, "web": SERVING}

    def service(self, details):
        return grpc.unary_unary_rpc_method_handler(self.answer) if details.method == HEALTH else None

    def answer(self, request, context):
        name = dict(fields(request)).get(1, b"").decode()
        if name not in self.states:
            context.abort(Code.NOT_FOUND, f"no „{name}“ here, 100 %")
        return bytes([1 << 3, self.states[name]])


def test_checks_of_grpc_servers_say_what_is_wrong(cluster, files):
    agent = cluster.agent(2)
    token = cluster.token(f'node "{agent}" {{ policy = "write" }}')
    key, certificate = ((files / name).read_bytes() for name in ("one.key", "one.pem"))
    health = Health()
    services = grpc.server(concurrent.futures.ThreadPoolExecutor(4), handlers=[health])
    plain = services.add_insecure_port("127.0.0.1:0")
    secret = services.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(key, certificate)]))
    services.start()
    tls = {"GRPCUseTLS": True, "TLSSkipVerify": True}
    expected = {
        "web": (f"127.0.0.1:{plain}/web", {}, "passing", f"gRPC check 127.0.0.1:{plain}/web: success"),
        "secret": (f"localhost:{secret}", tls, "passing", f"gRPC check localhost:{secret}: success"),
        "other": (f"localhost:{plain}/other", {}, "critical", "code = NotFound desc = no „other“ here, 100 %"),
        "unverified": (f"127.0.0.1:{secret}", {"GRPCUseTLS": True}, "critical", "tls: failed to verify certificate"),
        "plain": (f"127.0.0.1:{secret}", {}, "critical", "rpc error: code = Unavailable desc = "),
        "encrypted": (f"127.0.0.1:{plain}", tls, "critical", "rpc error: code = Unavailable desc = "),
    }

    def becomes(name, status, text):
        eventually(
            lambda: agent.get("/v1/agent/checks", token=token)[name],
            lambda found: found["Status"] == status and text in found["Output"],
        )

    for name, (target, more, _, _) in expected.items():
        check = {"Name": name, "GRPC": target, "Interval": "1s", "Timeout": "5s", **more}
        agent.put("/v1/agent/check/register", check, token=token)
    try:
        for name, (_, _, status, text) in expected.items():
            becomes(name, status, text)
        health.states["web"] = NOT_SERVING
        becomes("web", "critical", f"gRPC 127.0.0.1:{plain}/web serving status: NOT_SERVING")
    finally:
        services.stop(0)


def ask(channel, token, proxy=PROXY, **more):
    """A proxy's stream, and the names of the clusters that it is told of."""

    def requests():
        yield field(1, field(1, proxy.encode())) + field(2, CLUSTERS.encode())
        OVER.wait()

    call = channel.stream_stream(ADS + "DeltaAggregatedResources")(
        requests(), metadata=[("x-consul-token", token.secret)], **more
    )
    answer = fields(next(call))
    assert dict(answer)[4].decode() == CLUSTERS, answer
    return call, [dict(fields(value))[3].decode() for number, value in answer if number == 2]


def refused(code, text, body):
    try:
        found = body()
    except grpc.RpcError as error:
        assert (error.code(), text in error.details()) == (code, True), (error.code(), error.details())
    else:
        raise AssertionError(f"not refused with {code}: {found}")


def refuse_what_is_wrong(channel, token):
    refused(Code.NOT_FOUND, "nobody", lambda: ask(channel, token, "nobody"))
    refused(Code.UNIMPLEMENTED, "/any.Service/Method", lambda: channel.unary_unary("/any.Service/Method")(b""))
    refused(
        Code.UNIMPLEMENTED, "compressed", lambda: ask(channel, token, "x" * 5000, compression=grpc.Compression.Gzip)
    )
    whole = channel.stream_stream(ADS + "StreamAggregatedResources")
    refused(Code.RESOURCE_EXHAUSTED, "4194304", lambda: next(whole(iter([bytes(4 * 1024 * 1024 + 1)]))))
    refused(Code.INVALID_ARGUMENT, "not a discovery request", lambda: next(whole(iter([b"\xff"]))))
    assert list(whole(iter([]))) == []
    idle = whole(iter(OVER.wait, True), timeout=0.5)
    refused(Code.DEADLINE_EXCEEDED, "", lambda: next(idle))


def test_xds_serves_clients_of_another_implementation(cluster, agent, files):
    cluster.expect("refused a proxy.*(nobody|not a discovery request)")
    key, certificate, authority = ((files / name).read_bytes() for name in ("one.key", "one.pem", "authority.pem"))
    token = cluster.service_token("web")
    agent.put("/v1/agent/service/register", {"Name": "web", "Port": 80, "Connect": {"SidecarService": {}}}, token=token)
    pings = [("grpc.keepalive_time_ms", 10_000), ("grpc.keepalive_permit_without_calls", 1)]
    channels = [
        grpc.insecure_channel(f"{agent.host}:8502", pings),
        grpc.insecure_channel(f"unix://{files}/xds"),
        grpc.secure_channel(f"{agent.host}:8503", grpc.ssl_channel_credentials(authority, key, certificate)),
    ]
    calls = []
    for channel in channels:
        call, names = ask(channel, token)
        assert names == ["local_app"]
        calls.append(call)
    stranger = grpc.secure_channel(f"{agent.host}:8503", grpc.ssl_channel_credentials(authority))
    refused(Code.UNAVAILABLE, "", lambda: ask(stranger, token))
    refuse_what_is_wrong(channels[0], token)

    # Streams of one connection that come and go
    for call in [ask(channels[0], token)[0] for _ in range(50)]:
        call.cancel()
    eventually(lambda: agent.get("/v1/agent/connect/proxies"), lambda streams: len(streams) == len(calls))

    agent.stop()
    for call in calls:
        refused(Code.UNAVAILABLE, "this agent is stopping", lambda call=call: next(call))
    assert agent.process.child.returncode == 0
