# takes: 40 s
"""Which key opens which backup, after the cluster's key was replaced."""

import dataclasses
import re
import shutil

import pytest
from conftest import new_folder
from folders import files_in
from harness import PRODUCTION, SERAI, Cluster, Node, eventually, run
from keys import has_only_the_newest_key, key_status, new_join_token

# Each request checks the certificate that the node has now.
Node.keeps_connections = False

SETTING = PRODUCTION.sized(servers=1)
SEALED_AGAIN = "stored secrets were sealed with the newest key"


@dataclasses.dataclass
class Secrets:
    """One of each kind that the cluster seals."""

    token: object
    query: str
    private_key: str
    root: str

    @classmethod
    def write(cls, cluster):
        server, token = cluster.any_server(), cluster.token('service_prefix "" { policy = "read" }')
        key, certificate = cluster.folder / "www.key", cluster.folder / "www.pem"
        curve = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")
        run("openssl", "req", "-x509", *curve, "-nodes", "-subj", "/CN=www", "-keyout", key, "-out", certificate)
        entry = {"Certificate": certificate.read_text(), "PrivateKey": key.read_text()}
        server.put("/v1/config", {"Kind": "inline-certificate", "Name": "www", **entry})
        config = {"Host": "https://127.0.0.1:1", "CACert": certificate.read_text(), "ServiceAccountJWT": "a.b.c"}
        server.put("/v1/acl/auth-method", {"Name": "pods", "Type": "kubernetes", "Config": config})
        query = server.post("/v1/query", {"Name": "web", "Token": token.secret, "Service": {"Service": "web"}})["ID"]
        eventually(lambda: server.get("/v1/connect/ca/roots")["ActiveRootID"], what="the mesh has a CA")
        server.put("/v1/connect/ca/configuration", {"Provider": "consul", "Config": {"LeafCertTTL": "48h"}})
        return cls(token, query, key.read_text(), server.get("/v1/connect/ca/roots")["ActiveRootID"])

    def check(self, server):
        assert server.get("/v1/acl/token/self", token=self.token)["SecretID"] == self.token.secret
        assert server.get(f"/v1/query/{self.query}")[0]["Token"] == self.token.secret
        assert server.get("/v1/config/inline-certificate/www")["PrivateKey"] == self.private_key
        assert server.get("/v1/acl/auth-method/pods")["Config"]["ServiceAccountJWT"] == "a.b.c"
        assert server.get("/v1/connect/ca/configuration")["Config"] == {"LeafCertTTL": "48h"}
        assert server.get("/v1/connect/ca/roots")["ActiveRootID"] == self.root
        taken = server.ask("/v1/acl/token", "PUT", {"SecretID": self.token.secret})
        assert "already in use" in taken.text


def sealed_values(backup):
    """Those in hexadecimal or Base64, which begin with the version 1."""
    text = backup.read_bytes().decode("latin-1")
    return set(re.findall(r'"(01[0-9a-f]{64,})"', text) + re.findall(r'"sealed(?:Key|Config)":"([^"]+)"', text))


@pytest.fixture(scope="module")
def kept(setting):
    """A folder with keys and backups from before and after two replacements, and the secrets in the backups."""
    folder = new_folder()
    with Cluster(folder / "cluster", setting) as cluster:
        server, secrets = cluster.servers[0], Secrets.write(cluster)
        server.serai("snapshot", "save", folder / "old.snap")
        shutil.copy(server.data / "cluster.key", folder / "old.key")
        for _ in range(2):
            server.serai("cluster", "rotate-key")
            secrets.check(server)
        server.serai("snapshot", "save", folder / "new.snap")
        shutil.copy(server.data / "cluster.key", folder / "new.key")
        secret = re.search(r"secret: (\w+)", (folder / "new.key").read_text())[1]
        contents = {path: path.read_bytes() for path in (folder / "new.snap", server.log)}
        contents |= {file.path: file.content for file in files_in(server.data / "raft")}
        for path, content in contents.items():
            assert secret.encode() not in content and bytes.fromhex(secret) not in content, path

        second = cluster.add("server")
        del second.config["bootstrap_expect"]
        new_join_token(server, "server", second)
        second.start()
        eventually(lambda: has_only_the_newest_key(cluster, 3))
        server.serai("snapshot", "restore", folder / "old.snap")
        for node in cluster.servers:
            eventually(lambda node=node: secrets.check(node) or True)
        eventually(lambda: sum(len(node.logged(SEALED_AGAIN)) for node in cluster.servers) == 3)
        server.serai("snapshot", "save", folder / "restored.snap")
        assert key_status(second)["Number"] == 3 and has_only_the_newest_key(cluster, 3)
    return folder, secrets, cluster.operator


def cluster_with(key, folder, setting):
    made = Cluster(folder, setting)
    (folder / "keys/server.token").write_text(run(SERAI, "cluster", "token", "-role", "server", "-key", key).stdout)
    return made


@pytest.mark.parametrize("backup", ["new.snap", "restored.snap"])
def test_later_backups_have_nothing_under_the_old_key(kept, backup):
    old, new = (sealed_values(kept[0] / name) for name in ("old.snap", backup))
    assert len(old) >= 8 and len(new) >= 8
    assert not old & new


def test_a_new_cluster_with_the_newest_key_opens_an_old_backup(kept, folder, setting):
    files, secrets, operator = kept
    with cluster_with(files / "new.key", folder, setting) as cluster:
        cluster.servers[0].serai("snapshot", "restore", files / "old.snap")
        cluster.operate_with(operator)
        eventually(lambda: secrets.check(cluster.servers[0]) or True)
        assert key_status(cluster.servers[0])["Number"] == 3


def test_the_old_key_opens_no_later_backup(kept, folder, setting):
    files, secrets, _ = kept
    with cluster_with(files / "old.key", folder, setting) as cluster:
        cluster.expect("ACL not found")
        server = cluster.servers[0]
        assert server.ask("/v1/snapshot", "PUT", (files / "new.snap").read_bytes()).ok
        assert server.ask("/v1/acl/token/self", token=secrets.token).status == 403
        eventually(lambda: server.logged("the stored CA of the mesh belongs to another cluster"))
