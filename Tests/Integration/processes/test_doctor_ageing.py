# takes: 130 s
"""`serai doctor` when something is behind or near its end: a server, a backup, the mesh's CA."""

import json
import shutil
import time

import advice
import doctor
from backups import into, wait_for_more
from harness import PRODUCTION, SERAI, Cluster, Node, eventually, run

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


def test_backups_that_stop_without_a_failure(folder):
    cluster = Cluster(folder, PRODUCTION.sized(3, 0))
    for server in cluster.servers:
        server.config |= into(folder / "backups", "1s")
    with cluster:
        last, *others = cluster.servers
        wait_for_more(last)
        for server in others:
            server.kill()
        # A backup is old after two intervals and a minute.
        time.sleep(60)
        finding = doctor.finds(last, "backup-old", Summary="One is due every 1s")
        assert "The last good backup is" in advice.follow(cluster, last, finding)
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
        advice.follow(cluster, agent, finding, {"ca.json": json.dumps({"Provider": "consul", "Config": settings})})
        doctor.is_well(agent)
