# takes: 60 s
# needs: envoy, nginx
"""The mesh leaves calls alone: open connections, old and odd clients, and answers that take long."""

import contextlib
import socket
import threading
import time

import doctor
from harness import PRODUCTION, ROOT, SERAI, Connection, eventually, free_port, request, run, stays

SETTING = PRODUCTION.sized(servers=1, agents=2)
#: `serai connect envoy` lets Envoy drain a changed listener for 3 s.
DRAIN = 4


def is_open(connection):
    connection.http.auto_open = 0
    return connection.ask("/").ok


def test_only_a_change_that_forbids_a_caller_closes_connections(mesh):
    home = mesh.cluster.agent(2)
    db = mesh.service("db", home)
    till, monitor = (mesh.service(name, upstreams=["db"]) for name in ("till", "monitor"))
    mesh.allow("till", "db")
    till.reaches("db")
    with contextlib.ExitStack() as held:

        def connect(caller):
            connection = held.enter_context(Connection(f"http://127.0.0.1:{caller.upstreams['db']}", None))
            assert connection.ask("/").ok
            return connection

        first = connect(till)
        assert not monitor.call("db").ok
        mesh.deny("stranger", "db")
        mesh.allow("monitor", "*")
        monitor.reaches("db")
        second = connect(monitor)
        stays(lambda: is_open(first), seconds=DRAIN)
        # The rules alone don't tell a new process that they have only grown.
        home.kill()
        home.start()
        eventually(lambda: home.get("/v1/agent/metrics"), lambda _: db.id in home.ask("/v1/agent/connect/proxies").text)
        stays(lambda: is_open(first) and is_open(second), seconds=DRAIN + 2)
        # These are the first rules again.
        mesh.delete("service-intentions", "*")
        eventually(lambda: not is_open(second))
        stays(lambda: is_open(first), seconds=DRAIN)
        assert not monitor.call("db").ok and till.reaches("db")


def test_an_agent_with_a_slow_disk_is_killed_without_closing_connections(mesh, folder):
    home = mesh.cluster.agent(2)
    home.kill()
    (folder / "sync").write_text("400")
    slow = [f"LD_PRELOAD={doctor.shim('sync', folder)}", f"SYNC_CONTROL={folder}/sync", "SYNC_ONLY=/proxies"]
    home.program = ["env", *slow, SERAI]
    file = home.data / "proxies/mesh-certificates"
    file.unlink(missing_ok=True)
    home.start()
    # The time of this first write must not delay the next ones.
    eventually(file.exists)
    db, till = mesh.service("ledger", home), mesh.service("clerk", upstreams=["ledger"])
    mesh.allow("clerk", "ledger")
    till.reaches("ledger")
    with Connection(f"http://127.0.0.1:{till.upstreams['ledger']}", None) as connection:
        assert connection.ask("/").ok
        stays(lambda: is_open(connection), seconds=DRAIN)
        home.kill()
        home.program = [SERAI]
        home.start()
        eventually(lambda: db.id in home.ask("/v1/agent/connect/proxies").text)
        stays(lambda: is_open(connection), seconds=DRAIN + 2)


def test_nginx_and_a_client_that_offers_tls_get_through(mesh, folder):
    mesh.use_http()
    mesh.allow("web", "api")
    mesh.service("api", mesh.cluster.agent(2))
    web, port = mesh.service("web", upstreams=["api"]), free_port()
    web.reaches("api")
    for offer in ("TLS/1.2", "TLS/1.0, HTTP/1.1"):
        assert web.call("api", headers={"Connection": "Upgrade", "Upgrade": offer}).text == "api"
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)
    location = f"location / {{ proxy_pass http://127.0.0.1:{web.upstreams['api']}; }}"
    server = f"server {{ listen 127.0.0.1:{port}; {location} }}"
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/pid; events {{}} http {{ access_log off; {paths} {server} }}"
    )
    nginx = run(ROOT / "scripts/fetch-debian", "nginx").stdout.strip()
    mesh.spawn("nginx", [nginx, "-e", "stderr", "-c", folder / "nginx.conf"])
    eventually(lambda: request(f"http://127.0.0.1:{port}/").text, "api".__eq__)
    with socket.create_connection(("127.0.0.1", web.upstreams["api"]), 5) as bare:
        bare.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert b" 200 " in bare.recv(4096)


def test_events_outlast_the_usual_time_limit_with_the_setting_of_the_guide(mesh):
    assert "LocalRequestTimeoutMs = 86400000" in (ROOT / "docs/guides/mesh/envoy.md").read_text()
    mesh.write({"Kind": "service-defaults", "Name": "news", "Protocol": "http", "LocalRequestTimeoutMs": 86400000})
    mesh.allow("web", "news")
    news, web = mesh.service("news", mesh.cluster.agent(2)), mesh.service("web", upstreams=["news"])
    web.reaches("news")
    news.workload.stop()

    def serve(listener):
        with contextlib.suppress(OSError):
            while True:
                with listener.accept()[0] as connection:
                    # Checks send nothing.
                    if not connection.recv(4096):
                        continue
                    connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
                    for number in range(17):
                        connection.sendall(b"data: %d\n\n" % number)
                        time.sleep(1)

    with socket.create_server(("127.0.0.1", news.workload.port)) as listener:
        threading.Thread(target=serve, args=[listener], daemon=True).start()
        # The workload still answers on the connections that it has.
        news.proxy.process.kill()
        mesh.sidecar(news)
        assert "data: 16" in eventually(lambda: web.call("news", timeout=30), lambda answer: answer.ok).text


def test_a_new_sidecar_gets_calls_without_waiting_for_the_interval_of_its_check(mesh):
    home, port = mesh.cluster.agent(2), free_port()
    checks = [{"Name": "Listening", "TCP": f"{home.host}:{port}", "Interval": "1000h"}]
    mesh.allow("web", "api")
    mesh.service("api", home, Connect={"SidecarService": {"Port": port, "Checks": checks}})
    assert mesh.service("web", upstreams=["api"]).reaches("api").text == "api"
