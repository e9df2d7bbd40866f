# takes: 60 s
# needs: consul
"""Clients and sidecars of a moved machine keep the CA that they trust."""

import contextlib
import socket
import ssl

import pytest
from harness import OPEN, SERAI, Cluster, eventually, listens, run
from harness.consuls import ConsulCluster, processes_of

ALLOW = {"default_intention_policy": "allow"}


@contextlib.contextmanager
def encrypted(folder, serai, key=("ec", 256), more=None):
    """The machine has only HTTPS and gRPC, with a certificate from auto_encrypt."""
    with Cluster(folder, OPEN, ALLOW | serai) as cluster:
        cluster.expect("the migration can't")
        consul = ConsulCluster(folder / "consul", cluster, config={"ca_file": f"{folder}/consul-agent-ca.pem"})
        for words in (["ca", "create"], ["cert", "create", "-server"]):
            run("env", "-C", folder, consul.program, "tls", *words)
        old, machine, name = consul.servers[0], consul.agents.pop(0), f"{folder}/dc1-server-consul-0"
        old.config |= {"cert_file": f"{name}.pem", "key_file": f"{name}-key.pem", "auto_encrypt": {"allow_tls": True}}
        old.config["connect"]["ca_config"] = {"private_key_type": key[0], "private_key_bits": key[1]}
        machine.config |= {"verify_outgoing": True, "auto_encrypt": {"tls": True, "ip_san": [machine.host]}}
        machine.config |= more or {}
        machine.config["ports"] |= {"http": -1, "https": 8501, "grpc": 8502}
        consul.agents[0].config["ports"]["grpc"] = 8502
        with consul:
            consul.agents.insert(0, machine)
            machine.ca_file = folder / "mesh.pem"
            machine.ca_file.write_text(old.get("/v1/connect/ca/roots")["Roots"][0]["RootCert"])
            machine.start()
            consul.start_migration()
            yield consul


def certificate(machine, port):
    """The client trusts only Consul's first root."""
    # A move ends when HTTP responds. The other ports open a moment later.
    eventually(lambda: listens(machine.host, port), what=f"{machine} listens at {port}")
    context = ssl.create_default_context(cafile=machine.ca_file)
    context.set_alpn_protocols(["h2"])
    with context.wrap_socket(socket.create_connection((machine.host, port), 20), server_hostname="localhost") as tls:
        return ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True))


@pytest.mark.parametrize("key", [("rsa", 2048), ("ec", 384)])
def test_ports_and_leaves_stay_under_the_root_of_consul(folder, key):
    with encrypted(folder, {"auto_encrypt": {"allow_tls": True}}, key) as consul:
        machine, server = consul.agents[0], consul.serai.any_server()
        assert "allow_tls = true" in server.serai("migrate", "check", "-consul", consul.servers[0].url).stdout
        machine.put("/v1/agent/service/register", {"Name": "web", "Port": 80, "Connect": {"Native": True}})
        for node in consul.agents:
            assert "Warning" not in consul.move(node).stderr
        first = eventually(lambda: certificate(machine, 8502))
        assert first == certificate(machine, 8501)
        assert "SSL client : No" in run("openssl", "x509", "-purpose", "-noout", stdin=first).stdout
        leaf = folder / "leaf.pem"
        leaf.write_text(eventually(lambda: machine.get("/v1/agent/connect/ca/leaf/web"))["CertPEM"])
        run("openssl", "verify", "-CAfile", machine.ca_file, "-untrusted", leaf, leaf)

        server.serai("migrate", "finish", "-watch=0s", "-max-pause=20s")
        # Consul's key, as Serai has stored it, signs the next root.
        new = run("openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-521").stdout
        server.put("/v1/connect/ca/configuration", {"Provider": "consul", "Config": {"PrivateKey": new}})
        eventually(lambda: certificate(machine, 8502), first.__ne__)

        consul.kill(machine)
        (machine.data / "serai/listener-certificate.json").write_text("damaged")
        machine.program = [SERAI]
        machine.start()
        assert certificate(machine, 8501)


def test_a_port_loses_a_protection_only_with_consent(folder):
    suites = {"tls_cipher_suites": "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"}
    with encrypted(folder, {}, more=suites) as consul:
        machine = consul.agents[0]
        before, authority = processes_of(machine), machine.data / "serai/ca.pem"
        refusal = consul.move(machine, check=False).stderr
        assert all(text in refusal for text in ("tls_cipher_suites", "auto_encrypt.allow_tls", f"trust {authority}"))
        assert processes_of(machine) == before
        assert "runs Serai now" in consul.move(machine, "-accept-tls-change").stdout
        machine.ca_file = authority
        assert eventually(lambda: certificate(machine, 8502))


def test_a_machine_that_waits_for_the_certificate_of_a_lost_consul_can_move(folder):
    with encrypted(folder, {"auto_encrypt": {"allow_tls": True}}) as consul:
        machine = consul.agents[0]
        consul.kill(consul.servers[0])
        consul.kill(machine)
        machine.start(wait=False)
        consul.serai.any_server().serai("migrate", "finish", "-consul-is-lost")
        assert "add -force" in consul.move(machine, check=False).stderr
        consul.move(machine, "-force")
        assert eventually(lambda: certificate(machine, 8502))


def test_a_finish_without_consul_names_the_servers_whose_protections_it_could_not_check(folder):
    with Cluster(folder, OPEN.sized(servers=3, agents=0), ALLOW) as cluster:
        cluster.expect("the migration can't")
        with ConsulCluster(folder / "consul", cluster, agents=1) as consul:
            consul.start_migration()
            leader = cluster.leader()
            down = next(server for server in cluster.servers if server.name != leader.name)
            down.kill()
            consul.kill(consul.servers[0])
            assert f"were not checked: {down.name}." in leader.serai("migrate", "finish", "-consul-is-lost").stderr
