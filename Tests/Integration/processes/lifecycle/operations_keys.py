"""Rotations, as in docs/guides/cluster-key.md and mesh/certificates.md."""

import json
import shutil

from harness import eventually, run

from .deployment import Deployment
from .tables import operation


@operation()
def rotate_key(site: Deployment) -> None:
    site.agent(1).serai("cluster", "rotate-key", token=site.token('acl = "write"\noperator = "read"'))
    shutil.copy(site.any_server().data / "cluster.key", site.saved_key)
    # HTTPS clients restart to read the new ca.pem.
    for node in site.nodes:
        node.tls = None
    site.restart_proxies()


@operation()
def rotate_root(site: Deployment) -> None:
    node, token = site.agent(1), site.token('operator = "write"')
    before = {site.mesh.identity(instance) for instance in (site.web, site.api)}
    settings = json.loads(node.serai("connect", "ca", "get-config", token=token).stdout)
    settings["Config"]["PrivateKey"] = run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout").stdout
    node.serai("connect", "ca", "set-config", "-config-file", "-", stdin=json.dumps(settings), token=token)
    eventually(
        lambda: before.isdisjoint(site.mesh.identity(instance) for instance in (site.web, site.api)),
        what="the services have new certificates",
        seconds=60,
        pause=1,
    )
