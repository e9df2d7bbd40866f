# takes: 25 s
# needs: tofu, terraform-provider-consul
"""OpenTofu peers two clusters that are both named dc1, through their client agents."""

import pages
from datacenters import Datacenter, running
from harness import eventually
from harness.tofu import Tofu

PAGE = pages.read("docs/guides/terraform.md")


def test_a_peering_is_created_read_and_destroyed(folder):
    with running(*(Datacenter(folder, number, name="dc1", agents=1) for number in (1, 2))) as (east, west):
        providers = []
        for alias, cluster in (("east", east), ("west", west)):
            cluster.expect(r"\[WARN\].*(\b[Pp]eer(ing)?\b|another cluster was refused)")
            token = cluster.token(PAGE.span("peering =")).secret
            providers.append({"alias": alias, "address": cluster.agent().url, "token": token, "datacenter": "dc1"})
        tofu = Tofu(folder / "tofu")
        tofu.write({"provider": {"consul": providers}}, "providers")
        tofu.write(PAGE.block("consul_peering_token").code)
        tofu.init()
        tofu.apply()
        eventually(lambda: {one.agent().get("/v1/peerings")[0]["State"] for one in (east, west)}, {"ACTIVE"}.__eq__)
        assert tofu.plan() == []

        sources = {
            "consul_peering": {"east": {"provider": "consul.west", "peer_name": "east"}},
            "consul_peerings": {"all": {"provider": "consul.east"}},
        }
        tofu.write({"data": sources}, "sources")
        tofu.apply()
        state, server = tofu.state(), east.any_server()
        (listed,) = state["data.consul_peerings.all"]["peers"]
        assert (listed["name"], listed["state"], listed["deleted_at"]) == ("west", "ACTIVE", "")
        for found in (state["consul_peering.east"], state["data.consul_peering.east"]):
            assert (found["state"], found["peer_id"], found["meta"]) == ("ACTIVE", listed["id"], {"team": "shop"})
            assert found["peer_server_addresses"] == [f"{server.host}:{server.port('server')}"]

        tofu.destroy()
        assert west.agent().get("/v1/peerings") == east.agent().get("/v1/peerings") == []
        (tofu.folder / "sources.tf.json").unlink()
        tofu.apply()
        eventually(lambda: east.agent().get("/v1/peering/west")["State"], "ACTIVE".__eq__)
