# takes: 10 s
# needs: jq, vault
"""The files of docs/guides/consul-template.md, at a client agent and with the page's token.

Neither Debian nor conda-forge has the program consul-template. Vault Agent runs the same library, with the same block
`template` and the same variables. It needs a Vault to log in to, although the template reads no secret.
"""

import re

import pages
import pytest
from harness import PRODUCTION, eventually, find_program
from harness.vaults import Vault
from terminal import Terminal

PAGE = pages.read("docs/guides/consul-template.md")
SETTING = PRODUCTION.sized(servers=3, agents=1)


@pytest.fixture(scope="module")
def node_config():
    return {"ports": {"http": 8500}}


def test_the_file_follows_instances_and_keys(cluster, folder):
    agent, vault = cluster.agent(), Vault(cluster, folder / "vault").open()
    (folder / "vault.token").write_text(vault.root)
    login = f"""
        vault {{ address = "{vault.url}" }}
        auto_auth {{
          method "token_file" {{ config = {{ token_file_path = "{folder}/vault.token" }} }}
        }}
    """
    (folder / "nginx.hcl").write_text(PAGE.block("destination").replacing({"/etc/nginx/conf.d": folder}).code + login)
    (folder / "template-policy.hcl").write_text(PAGE.files["template-policy.hcl"])
    (folder / "upstream.conf.tpl").write_text(PAGE.block("range service").code)
    # In place of nginx: it keeps the file as it is at each reload.
    (folder / "nginx").write_text(f'#!/bin/sh\n[ "$*" = "-s reload" ] && cp {folder}/upstream.conf {folder}/loaded\n')
    (folder / "nginx").chmod(0o755)
    (folder / "loaded").touch()

    def loads(*lines):
        eventually(
            lambda: re.findall(r"(?m)^  (.*);$", (folder / "loaded").read_text()),
            lambda found: found == list(lines),
            what=f"nginx has loaded {lines}; see {log}",
        )

    with Terminal.at(agent, folder) as terminal:
        terminal.follow(PAGE.block("acl policy create"))
        terminal.run("unset ${!CONSUL_@} ${!VAULT_@}; PATH=$PWD:$PATH")
        terminal.follow(PAGE.block("export CONSUL_HTTP_ADDR").replacing({"127.0.0.1": agent.host}))
        log = terminal.start(
            PAGE.span("consul-template -config").replace("consul-template", f"exec {find_program('vault')} agent")
        )
        nobody, web = "server 127.0.0.1:1 down", f"server {agent.host}:9000"
        loads(nobody, "keepalive 16")
        agent.put("/v1/agent/service/register", {"Name": "web", "Port": 9000})
        loads(web, "keepalive 16")
        agent.put("/v1/kv/nginx/keepalive", "64")
        loads(web, "keepalive 64")
        agent.kill()
        agent.start()
        agent.put("/v1/agent/service/maintenance/web?enable=true")
        loads(nobody, "keepalive 64")
