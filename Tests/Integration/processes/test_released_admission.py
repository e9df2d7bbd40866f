# takes: 40 s
"""Join tokens, shut-outs, replaced keys and backup records of released versions hold: see ../upgrades/README.md."""

import shutil

import admission
import pytest
from answers import restored
from backups import into, number, status
from harness import eventually, run
from newcomers import catalog_id, enter, impostor, listed, newcomer, node_id
from releases import RELEASES

each_release = pytest.mark.parametrize("release", [one for one in RELEASES if "secrets" in one.answers], ids=str)


def stored_cluster(release, folder, agents):
    cluster = release.cluster(folder, "admission", servers=1, agents=agents)
    admission.configure(cluster)
    return cluster


def as_stored(answers):
    """One token lives for a day, and `expired` is tested apart. Agents whose certificates have expired add a token."""
    for answer in answers:
        body = answer["body"]
        if "Tokens" in body:
            old = [one for one in body["Tokens"] if one["CreateTime"][:4] <= body["AllRevokedUntil"][:4]]
            body = {**body, "Tokens": [{**one, "State": one["State"].replace("expired", "valid")} for one in old]}
        yield {**answer, "index": 0, "body": body}


def without_age(answers):
    return ({**answer, "index": 0, "body": {**answer["body"], "AgeSeconds": 0}} for answer in answers)


def without_indexes(answers):
    """A row gets a new index when it is encrypted with the newest key."""
    for answer in restored(answers):
        rows = answer["body"] if isinstance(answer["body"], list) else [answer["body"]]
        yield {**answer, "body": [{**row, "CreateIndex": 0, "ModifyIndex": 0} for row in rows]}


@each_release
def test_join_tokens_and_a_shut_out_hold(release, folder):
    def with_token(name):
        return newcomer(cluster, cluster.keys / f"{name}.token")

    with stored_cluster(release, folder, agents=1) as cluster:
        cluster.expect("could not join yet")
        stolen = cluster.add("agent")
        release.compare(cluster.servers[0], release.answers["records"], as_stored)
        assert [token["State"] for token in listed(cluster).values()].count("expired") == release.is_later
        # This agent got its certificate during the replacement of the key.
        eventually(lambda: cluster.agent().get("/v1/kv/mark?consistent"))

        stolen.start(wait=False)
        eventually(lambda: stolen.logged(admission.TOLD))
        assert not catalog_id(cluster, stolen.name)
        stolen.kill()

        assert f"node {stolen} has used it" in with_token("used").refusal_to_start()
        assert "was revoked:" in with_token("revoked").refusal_to_start()
        assert "revoked together with all others" in with_token("swept").refusal_to_start()
        late = with_token("replaced")
        late.start(wait=False)
        eventually(lambda: late.logged("the join token was made with a key that was replaced"))
        late.kill()
        enter(cluster, with_token("unused"))
        # The stored agent was bound to its key when it connected. The catalog alone would forget its id now.
        own = node_id(cluster.agent())
        cluster.agent().stop()
        assert not catalog_id(cluster, cluster.agent().name)
        cluster.serai("cluster", "token", "-role", "agent", "-out", folder / "new.token")
        other = impostor(cluster, folder / "new.token", "other", own)
        assert "belongs to a node with another key" in other.refusal_to_start()
        assert enter(cluster, cluster.agent()) == own
        if release.is_later:
            assert "the join token expired" in with_token("expiring").refusal_to_start()
        else:
            enter(cluster, with_token("expiring"))

        cluster.serai("cluster", "shut-out", "-undo", stolen.name)
        enter(cluster, stolen)


@each_release
def test_backups_are_listed_go_on_and_open_under_either_key(release, folder):
    with stored_cluster(release, folder, agents=0) as cluster:
        server, files = cluster.servers[0], sorted((cluster.folder / "store").iterdir())
        release.compare(server, release.answers["secrets"])
        key = server.get("/v1/operator/cluster-key")
        assert (key["Number"], key["Step"]) == (2, "none")
        # The key of the mesh's CA is a secret, too.
        eventually(lambda: server.get("/v1/agent/connect/ca/leaf/web"))
        roots, old = server.get("/v1/connect/ca/roots")["Roots"], release.answers["roots"][0]["body"]
        assert old["ActiveRootID"] in [root["ID"] for root in roots]

        release.compare(server, release.answers["backups"], without_age)
        listing = cluster.serai("snapshot", "list")
        assert all(file.name in listing for file in files)
        continues_the_series(server, files, folder / "store")

        for file, mark in [(files[-1], "new key"), (files[0], "old key")]:
            server.put("/v1/kv/mark", "to be replaced")
            cluster.serai("snapshot", "restore", file)
            assert server.ask("/v1/kv/mark?raw").text == mark
            release.compare(server, release.answers["secrets"], without_indexes)

        # A new server has only the saved key and the backup.
        server.wipe()
        token = run(*cluster.program, "cluster", "token", "-role", "server", "-key", cluster.keys / "cluster.key")
        (cluster.keys / "server.token").write_text(token.stdout)
        server.start()
        eventually(lambda: server.get("/v1/acl/token/self"), what="the management token exists")
        cluster.serai("snapshot", "restore", files[-1])
        release.compare(server, release.answers["secrets"], without_indexes)
        assert [row["Node"] for row in server.get("/v1/operator/shut-out")] == ["agent-2"]
        states = {token["ID"]: token["State"] for token in listed(cluster).values()}
        for token in release.answers["records"][0]["body"]["Tokens"]:
            assert token["State"] == "valid" or states[token["ID"]] == token["State"]


def continues_the_series(server, files, store):
    """The numbers go on, and the old backups count as the cluster's own: it deletes them."""
    shutil.copytree(files[0].parent, store)
    server.config |= into(store, "1s", retain=1)
    server.reload()
    eventually(lambda: not any((store / file.name).exists() for file in files), what="the old backups are deleted")
    eventually(lambda: number(status(server)["Last"]["Name"]) > number(files[-1]))
    del server.config["snapshot_agent"]
    server.reload()
