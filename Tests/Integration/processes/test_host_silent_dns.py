# takes: 15 s
# root: the node gets a resolv.conf of its own
"""A host name that gets no answer fails its own checks, and no others."""

import socket

from harness import SERAI, Cluster, Setting, Workload, eventually, free_port, stays


def test_a_silent_name_server_holds_up_only_its_names(folder):
    (folder / "resolv.conf").write_text("nameserver 127.0.0.53\noptions timeout:30\n")
    cluster = Cluster(folder / "cluster", Setting(servers=1, agents=1))
    node, mount = cluster.agent(), 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
    node.program = ["unshare", "--mount", "sh", "-c", mount, folder / "resolv.conf", SERAI]

    def register(name, host, port):
        targets = [{"TCP": f"{host}:{port}"}, {"HTTP": f"http://{host}:{port}/"}]
        if name != "web":
            targets += [{kind: f"{host}:{port}"} for kind in ("UDP", "GRPC", "H2PING")]
        timing = {"Interval": "1s", "Timeout": "10s" if name == "web" else "1s"}
        node.put("/v1/agent/service/register", {"Name": name, "Checks": [one | timing for one in targets]})

    def statuses():
        rows = node.get("/v1/agent/checks").values()
        return {(row["ServiceName"] == "web", row["Status"] if row["Output"] else "") for row in rows}

    with socket.socket(type=socket.SOCK_DGRAM) as silent, cluster, Workload(free_port(), lambda _: "fine") as web:
        silent.bind(("127.0.0.53", 53))
        for number in range(20):
            register(f"db-{number}", f"silent-{number}.test", web.port)
        eventually(lambda: statuses() == {(False, "critical")})
        register("web", "localhost", web.port)
        wanted = {(False, "critical"), (True, "passing")}
        eventually(lambda: statuses() == wanted)
        stays(lambda: statuses() == wanted, seconds=3)
