# takes: 10 s
# needs: vault
"""A real Vault has the root of the primary, and signs the intermediate of a secondary."""

import pages
from datacenters import LINK_WARNINGS, Datacenter, running
from harness import eventually, run
from harness.vaults import Vault

PAGE = pages.read("docs/guides/mesh/vault.md")
RULES = PAGE.block("sign-intermediate").code + PAGE.block("sys/mounts").code


def test_a_leaf_of_the_secondary_leads_to_the_root_in_vault(folder):
    def verify_leaf(service):
        leaf = eventually(lambda: agent.get(f"/v1/agent/connect/ca/leaf/{service}", token=token))
        assert leaf["ServiceURI"] == f"spiffe://{roots['TrustDomain']}/ns/default/dc/dc2/svc/{service}"
        chain.write_text(leaf["CertPEM"])
        run("openssl", "verify", "-no-CApath", "-no-CAstore", "-CAfile", root, "-untrusted", chain, chain)

    root, chain = folder / "root.pem", folder / "chain.pem"
    with running(Datacenter(folder, 1), Datacenter(folder, 2, agents=1)) as (primary, secondary):
        for one in (primary, secondary):
            one.expect(LINK_WARNINGS)
        server, agent = primary.any_server(), secondary.agent()
        vault = Vault(primary, folder / "vault").open()
        vault.ask("sys/policy/mesh", {"policy": RULES})
        secret = vault.ask("auth/token/create", {"policies": ["mesh"], "period": "1h"})["auth"]["client_token"]
        wish = {"Provider": "vault", "Config": {"Address": vault.url, "RootPKIPath": "connect-root", "Token": secret}}
        answer = server.ask("/v1/connect/ca/configuration", "PUT", wish, timeout=60)
        assert answer.ok, answer
        root.write_text(vault.ask("connect-root/cert/ca")["data"]["certificate"] + "\n")
        roots = server.get("/v1/connect/ca/roots")

        secondary.join(primary)
        token = secondary.token(services=["web", "db"])
        eventually(lambda: agent.get("/v1/agent/connect/ca/roots")["ActiveRootID"], roots["ActiveRootID"].__eq__)
        verify_leaf("web")
        assert server.logged("signed the intermediate of a datacenter")

        server.kill()
        vault.kill()
        verify_leaf("db")
