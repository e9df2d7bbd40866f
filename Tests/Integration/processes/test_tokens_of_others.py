# takes: 20 s
"""What a client agent asks its server depends on its own tokens, not on those of others."""

import time

import pytest
from harness import PRODUCTION, eventually

SETTING = PRODUCTION.sized(servers=3, agents=1)


@pytest.fixture(scope="module")
def node_config():
    """An agent that is not told of a change would keep the old rights for an hour."""
    return {"acl": {"token_ttl": "1h"}}


def calls(agent):
    metrics = agent.get("/v1/agent/metrics")
    rows = metrics["Gauges"] + metrics["Counters"]
    return sum(row.get("Value", row.get("Sum", 0)) for row in rows if row["Name"].endswith("client.rpc"))


def test_tokens_of_others_wake_no_agent_and_its_own_end_at_once(cluster):
    server, agent = cluster.any_server(), cluster.agent()
    own = [server.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": name}]}) for name in "ab"]

    def status(token):
        return agent.ask("/v1/agent/services", headers={"X-Consul-Token": token["SecretID"]}).status

    assert [status(token) for token in own] == [200, 200]
    time.sleep(1)
    begun, before = time.monotonic(), calls(agent)
    for _ in range(40):
        server.delete(f"/v1/acl/token/{server.put('/v1/acl/token', {})['AccessorID']}")
        cluster.token('key "other" { policy = "read" }')
        time.sleep(0.02)
    # The agent also renews its lease, less than once a second. One that is woken makes a call for each of 120 changes.
    assert calls(agent) - before < 13 + (time.monotonic() - begun)
    server.delete(f"/v1/acl/token/{own[1]['AccessorID']}")
    eventually(lambda: status(own[1]) == 403)
    assert status(own[0]) == 200


def test_an_agent_hears_of_each_record_that_the_rights_of_its_tokens_come_from(cluster):
    server, agent = cluster.any_server(), cluster.agent()
    allowing = 'agent_prefix "" { policy = "read" }'
    policy = server.put("/v1/acl/policy", {"Name": "of-role", "Rules": allowing})
    role = server.put("/v1/acl/role", {"Name": "readers", "Policies": [{"ID": policy["ID"]}]})
    token = cluster.token(Roles=[{"ID": role["ID"]}])

    def becomes(status):
        eventually(lambda: agent.ask("/v1/agent/self", token=token).status == status)
        # The agent's next wait has begun then.
        time.sleep(0.5)

    becomes(200)
    for rules, status in (("", 403), (allowing, 200)):
        server.put(f"/v1/acl/policy/{policy['ID']}", {"Name": "of-role", "Rules": rules})
        becomes(status)
    for policies, status in (([], 403), ([{"ID": policy["ID"]}], 200)):
        server.put(f"/v1/acl/role/{role['ID']}", {"Name": "readers", "Policies": policies})
        becomes(status)
    server.delete(f"/v1/acl/policy/{policy['ID']}")
    becomes(403)
    server.put(f"/v1/acl/role/{role['ID']}", {"Name": "readers", "Policies": [{"Name": "global-management"}]})
    becomes(200)
    server.delete(f"/v1/acl/role/{role['ID']}")
    becomes(403)
