"""A cluster whose key was replaced, with join tokens, a node that is shut out, and scheduled backups."""

import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "cluster/lib"))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "Tests/Integration/processes/lib"))
from backups import into, last
from harness import Node, eventually, run
from newcomers import REFUSALS, enter, newcomer
from stored import StoredCluster

#: Each answer shows a secret that the cluster's key encrypts.
SECRET_QUESTIONS = ["/v1/acl/tokens", "/v1/query", "/v1/config/inline-certificate/www", "/v1/acl/auth-method/pods"]
RECORD_QUESTIONS = ["/v1/operator/join-tokens", "/v1/operator/shut-out"]
TOLD = "was shut out of the cluster by an operator"


def configure(cluster: StoredCluster) -> None:
    cluster.deny_by_default()
    cluster.expect(*REFUSALS)


def write_all(cluster: StoredCluster) -> None:
    """Leaves the join tokens and the new cluster.key in keys/, and the backups in store/."""
    server = cluster.servers[0]
    write_secrets(server, cluster.keys)
    make_backup(cluster, "old key")
    make_token(cluster, "replaced")
    cluster.serai("cluster", "rotate-key")
    shutil.copy(server.data / "cluster.key", cluster.keys / "cluster.key")

    # The cluster has no record of this token. Only the time of the revocation refuses it.
    make_token(cluster, "swept", "-key", cluster.keys / "cluster.key")
    cluster.serai("cluster", "revoke-token", "-all")
    make_token(cluster, "unused", "-once")
    make_token(cluster, "expiring", days=1)
    cluster.serai("cluster", "revoke-token", "-file", make_token(cluster, "revoked"))
    stolen = newcomer(cluster, make_token(cluster, "used", "-once"))
    enter(cluster, stolen)
    stolen.kill()
    cluster.serai("cluster", "shut-out", stolen.name)
    make_backup(cluster, "new key")


def write_secrets(server: Node, keys: pathlib.Path) -> None:
    eventually(lambda: server.get("/v1/acl/token/self"), what="the management token exists")
    eventually(lambda: server.get("/v1/connect/ca/roots")["ActiveRootID"], what="the mesh has a CA")
    secret = server.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]})["SecretID"]
    server.post("/v1/query", {"Name": "web", "Token": secret, "Service": {"Service": "web"}})
    key, certificate = keys / "www.key", keys / "www.pem"
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", 36500,
        "-subj", "/CN=www", "-keyout", key, "-out", certificate)  # fmt: skip
    entry = {"Certificate": certificate.read_text(), "PrivateKey": key.read_text()}
    server.put("/v1/config", {"Kind": "inline-certificate", "Name": "www", **entry})
    config = {"Host": "https://127.0.0.1:1", "CACert": certificate.read_text(), "ServiceAccountJWT": "a.b.c"}
    server.put("/v1/acl/auth-method", {"Name": "pods", "Type": "kubernetes", "Config": config})


def make_token(cluster: StoredCluster, name: str, *flags: object, days: int = 36500) -> pathlib.Path:
    file = cluster.keys / f"{name}.token"
    cluster.serai("cluster", "token", "-role", "agent", "-days", days, "-out", file, *flags)
    return file


def make_backup(cluster: StoredCluster, mark: str) -> None:
    """The schedule makes one more backup, and ends. The key `mark` tells the backups apart."""
    server = cluster.servers[0]
    server.put("/v1/kv/mark", mark)
    before = last(server)
    server.config |= into(cluster.folder / "store", "5s", retain=0)
    server.reload()
    eventually(lambda: last(server) > before, what="a backup is made")
    del server.config["snapshot_agent"]
    server.reload()
