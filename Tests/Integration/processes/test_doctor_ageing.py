# takes: 180 s
"""`serai doctor` when something is behind or near its end: a server, a version, a backup, the mesh's CA, a token."""

import json
import pathlib
import re
import shutil
import time

import advice
import doctor
from backups import into, wait_for_more
from harness import OPEN, PRODUCTION, SERAI, Cluster, Node, eventually, run
from machines import DAY, equip, set_clock
from newcomers import enter, newcomer, offline_token, token_of

# Each request checks the certificate that the node has now.
Node.keeps_connections = False


def test_a_server_that_needs_long_for_a_snapshot(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1), {"raft": {"snapshot_threshold": 20, "trailing_logs": 5}}) as cluster:
        agent, late = cluster.agent(), next(one for one in cluster.servers if one is not cluster.leader())
        late.kill()
        eventually(lambda: agent.put("/v1/kv/colour", 0))
        for value in range(300):
            agent.put("/v1/kv/colour", value)
        library = f"LD_PRELOAD={doctor.shim('sync', folder)}"
        late.program = ["env", library, f"SYNC_CONTROL={folder}/sync", "SYNC_ONLY=raft/snapshots/", SERAI]
        (folder / "sync").write_text("15000")
        late.start(wait=False)
        advice.follow(cluster, agent, doctor.finds(agent, "server-lagging", late, Summary="entries behind"))
        (folder / "sync").unlink()
        doctor.is_well(agent)


def test_a_server_that_starts_from_a_copy_of_its_data_directory(folder):
    with Cluster(folder, PRODUCTION.sized(3, 1)) as cluster:
        cluster.expect("lacks entries that it has acknowledged")
        server = next(one for one in cluster.servers if one is not cluster.leader())
        server.kill()
        copy = shutil.copytree(server.data, folder / "copy")
        server.start()
        for value in range(2):
            cluster.agent().put("/v1/kv/colour", value)
        eventually(lambda: server.get("/v1/kv/colour?raw&stale") == 1)
        doctor.is_well(cluster.agent())
        server.kill()
        shutil.rmtree(server.data)
        shutil.move(copy, server.data)
        server.start(wait=False)
        advice.follow(cluster, server, doctor.finds(cluster.agent(), "disk-rolled-back", server))
        assert cluster.leader().logged("lacks entries that it has acknowledged")
        doctor.is_well(cluster.agent())
        assert server.get("/v1/kv/colour?raw&stale") == 1


def newer_program(path):
    """Writes the present program with a higher version."""
    number = run(SERAI, "version").stdout.split()[1].removeprefix("v")
    newer = re.sub(r"[1-8]", lambda digit: str(int(digit[0]) + 1), number, count=1)
    # Swift keeps a short string in two words of eight bytes.
    first_words = [text.encode()[:8].ljust(8, b"\0") for text in (number, newer)]
    path.write_bytes(pathlib.Path(SERAI).read_bytes().replace(*first_words))
    path.chmod(0o700)
    assert newer in run(path, "version").stdout


def test_an_upgrade_that_is_not_finished(folder):
    cluster, program = Cluster(folder, PRODUCTION.sized(3, 1)), folder / "serai"
    newer = folder / "newer" / "serai"
    newer.parent.mkdir()
    newer_program(newer)
    program.symlink_to(SERAI)
    cluster.servers[0].program = [newer]
    for node in cluster.nodes[1:]:
        node.program = [program]
    with cluster:
        asked, behind, reader = cluster.servers[0], cluster.nodes[1:], cluster.token('operator = "read"')
        program.unlink()
        program.symlink_to(newer)
        while behind:
            finding = doctor.finds(asked, "mixed-versions", *behind, token=reader, only=True)
            before = {node: node.pid for node in cluster.nodes}
            advice.follow(cluster, asked, finding)
            (restarted,) = (node for node in cluster.nodes if node.pid != before[node])
            assert restarted in cluster.servers or behind == cluster.agents
            behind.remove(restarted)
            cluster.start()
        doctor.is_well(asked, reader)


def test_backups_that_fail_and_then_stop_without_a_failure(folder):
    cluster, store = Cluster(folder, PRODUCTION.sized(3, 0)), folder / "backups"
    store.write_text("no folder")
    for server in cluster.servers:
        server.config |= into(store, "1s")
    cluster.expect("the scheduled backup has failed")
    with cluster:
        (last, *others), reader = cluster.servers, cluster.token('operator = "read"')
        finding = doctor.finds(last, "backup-failing", token=reader, only=True, Summary=str(store))
        assert "not a directory" in advice.follow(cluster, last, finding, token=reader).lower()
        store.unlink()
        doctor.is_well(last, reader)
        wait_for_more(last)
        for server in others:
            server.kill()
        # A backup is old after two intervals and a minute.
        time.sleep(60)
        finding = doctor.finds(last, "backup-old", Summary="One is due every 1s")
        assert "The last good backup is" in advice.follow(cluster, last, finding, token=reader)
        for server in others:
            server.start(wait=False)
        assert "The last good backup" in str(doctor.is_well(last))


def test_a_root_of_the_mesh_that_ends_soon(folder):
    key, root = folder / "key.pem", folder / "root.pem"
    run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", key)
    with Cluster(folder, PRODUCTION.sized(1, 1)) as cluster:
        agent = cluster.agent()
        domain = eventually(lambda: agent.get("/v1/connect/ca/roots")["TrustDomain"])
        extensions = ["-addext", f"subjectAltName=URI:spiffe://{domain}", "-addext", "keyUsage=keyCertSign,cRLSign"]
        for days in (20, 2000):
            run("openssl", "req", "-x509", "-key", key, "-subj", "/CN=root", "-days", days, *extensions, "-out", root)
            settings = {"PrivateKey": key.read_text(), "RootCert": root.read_text()}
            if days == 20:
                agent.put("/v1/connect/ca/configuration", {"Provider": "consul", "Config": settings})
        finding = doctor.finds(agent, "mesh-ca-expiring", only=True, Severity="warning")
        files = {"ca.json": json.dumps({"Provider": "consul", "Config": settings})}
        advice.follow(cluster, agent, finding, files, token=cluster.token('operator = "write"'))
        doctor.is_well(agent)


def test_join_tokens_that_end_soon(folder):
    with equip(Cluster(folder, OPEN.sized(1, 0))) as cluster:
        server, code = cluster.servers[0], "join-token-expiring"

        def ending():
            return {name for one in doctor.ask(server)["Findings"] if one["Code"] == code for name in one["Subjects"]}

        def join(token):
            node = newcomer(cluster, token)
            enter(cluster, node)
            node.serai("leave")
            return token_of(cluster, node.name)["ID"]

        eventually(lambda: server.name in server.serai("cluster", "list-tokens").stdout)
        first = token_of(cluster, server.name)["ID"]
        template = offline_token(cluster, "-days", 27)
        of_agents = join(template)
        join(offline_token(cluster, "-days", 27, "-once"))
        assert not ending()

        set_clock(server, 21 * DAY)
        finding = doctor.finds(server, "join-token-expiring", first, of_agents, Summary="6 days", Command="-role agent")
        assert set(finding["Subjects"]) == {first, of_agents}
        assert advice.follow(cluster, server, finding).startswith("serai-agent-")
        assert ending() == {first}
        successor = advice.follow(cluster, server, doctor.finds(server, code, first, Command="-role server"))
        assert successor.startswith("serai-server-")

        # Some template still has the old token.
        set_clock(server, 0)
        join(template)
        set_clock(server, 21 * DAY)
        doctor.finds(server, code, of_agents)
        server.serai("cluster", "revoke-token", of_agents)
        assert ending() == {first}
        set_clock(server, 31 * DAY)
        eventually(lambda: not ending())
