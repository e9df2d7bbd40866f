# takes: 30 s
# needs: vault
"""A client agent joins with an identity token of a real Vault. Commands and configurations come from the guide."""

import pathlib
import secrets

import pages
from company import Certificates
from harness import PRODUCTION, Cluster, eventually, find_program, free_port
from harness.vaults import ServerCertificate, Vault
from terminal import Terminal

PAGE = pages.read("docs/guides/joining-with-jwt.md")


def add_file(node, name, text):
    """The node reads this file beside its usual one."""
    node.folder.mkdir(exist_ok=True)
    (node.folder / name).write_text(text)
    node.program = ["sh", "-c", f'exec "$@" -config-file {node.folder / name}', "sh", *node.program]


def machine_token(vault, name):
    """The token of a machine whose entity has this name."""
    password = secrets.token_hex()
    vault.ask(f"auth/userpass/users/{name}", {"password": password, "token_policies": ["serai-nodes"]})
    session = vault.ask(f"auth/userpass/login/{name}", {"password": password})["auth"]
    vault.ask(f"identity/entity/id/{session['entity_id']}", {"name": name})
    return session["client_token"]


def test_an_agent_joins_with_the_identity_token_of_its_own_machine(folder):
    certificates, port = Certificates(folder, "IP:127.0.0.1"), free_port()
    cluster = Cluster(folder / "cluster", PRODUCTION.sized(servers=3))
    rules = PAGE.block("claim_assertions").replacing({"vault.example:8200": f"127.0.0.1:{port}"})
    for server in cluster.servers:
        add_file(server, "jwt.hcl", rules.code)
        server.config["auto_config"] = {"authorization": {"static": {"oidc_discovery_ca_cert": certificates.root}}}
    with cluster:
        cluster.expect("refused a client agent with a JWT", "could not join yet")
        served = ServerCertificate(certificates.chain, certificates.key, certificates.root)
        vault = Vault(cluster, folder / "vault", port=port, certificate=served).open()
        vault.ask("sys/auth/userpass", {"type": "userpass"})

        agent, jwt = cluster.add("agent"), {"/var/lib/serai/intro.jwt": folder / "intro.jwt"}
        del agent.config["join_token_file"], agent.config["acl"], agent.config["retry_join"]
        own = {**jwt, "10.0.0.": "127.0.0.", "/etc/serai.d/ca.pem": cluster.servers[0].ca_file}
        add_file(agent, "jwt.hcl", PAGE.block("server_addresses").replacing(own).code)
        agent.start(wait=False)

        (folder / "vault.pem").write_text(certificates.root)
        variables = {"VAULT_ADDR": vault.url, "VAULT_CACERT": str(folder / "vault.pem"), "HOME": str(folder)}
        with Terminal(folder, {**variables, "VAULT_TOKEN": vault.root, "CHECKPOINT_DISABLE": "1"}) as terminal:
            (terminal.own / "bin/vault").symlink_to(pathlib.Path(find_program("vault")))
            terminal.run(PAGE.block("vault policy write").code)
            fetch = PAGE.block("vault read").replacing(jwt).code
            terminal.run(f"VAULT_TOKEN={machine_token(vault, 'another')}\n{fetch}")
            eventually(lambda: agent.logged(f"the JWT is not for node {agent.name}"))
            terminal.run(f"VAULT_TOKEN={machine_token(vault, agent.name)}\n{fetch}")

        agent.wait_for_leader()
        agent.put("/v1/agent/service/register", {"Name": "web", "Port": 80}, token=cluster.service_token("web"))
        eventually(lambda: cluster.any_server().get("/v1/health/service/web?passing"))
