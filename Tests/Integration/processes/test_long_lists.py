# takes: 15 s
"""Servers and client agents keep long lists. Each client still gets what its token may see now."""

import pytest
from harness import PRODUCTION, eventually

SETTING = PRODUCTION.sized(servers=3, agents=1)
PATH = "/v1/health/service/web"


@pytest.fixture(scope="module")
def node_config():
    """An agent that is not told of a change would keep the old rights for an hour."""
    return {"acl": {"token_ttl": "1h"}}


def register(cluster, number, port=80):
    node = {"Node": f"{'even' if number % 2 == 0 else 'odd'}-{number}", "Address": f"10.0.0.{number + 1}"}
    cluster.any_server().put("/v1/catalog/register", node | {"Service": {"Service": "web", "Port": port}})


def test_each_token_gets_its_own_rows_and_every_change(cluster):
    def rules(nodes):
        return f'service "web" {{ policy = "read" }}\nnode_prefix "{nodes}" {{ policy = "read" }}'

    def seen(node, token):
        answer = node.ask(PATH, token=token)
        assert "X-Serai-Body" not in answer.headers
        rows = answer.json()
        hides = answer.headers.get("X-Consul-Results-Filtered-By-Acls") == "true"
        kinds = {row["Node"]["Node"].partition("-")[0] for row in rows}
        return kinds, sum(row["Service"]["Port"] for row in rows), hides

    for number in range(20):
        register(cluster, number)
    even, odd, both = (cluster.token(rules(nodes)) for nodes in ("even", "odd", ""))
    agent = cluster.agent()
    for node in [*cluster.nodes] * 3:
        assert [seen(node, token) for token in (even, even, odd, odd, both, both)] == (
            2 * [({"even"}, 800, True)] + 2 * [({"odd"}, 800, True)] + 2 * [({"even", "odd"}, 1600, False)]
        )
    register(cluster, 0, port=81)
    assert [seen(agent, token)[1] for token in (both, even, odd)] == [1601, 801, 800]

    policy = agent.get(f"/v1/acl/token/{odd.accessor}")["Policies"][0]
    agent.put(f"/v1/acl/policy/{policy['ID']}", {"Name": policy["Name"], "Rules": rules("even")})
    eventually(lambda: seen(agent, odd) == ({"even"}, 801, True))
    agent.delete(f"/v1/acl/token/{odd.accessor}")
    eventually(lambda: agent.ask(PATH, token=odd).status == 403)


def test_dns_at_an_agent_follows_each_of_its_views(cluster):
    agent = cluster.agent()
    for address in ("192.0.2.1", "192.0.2.2"):
        for name in ("one", "two"):
            node = {"Node": name, "Address": address if name == "one" else "192.0.2.9", "Service": {"Service": name}}
            cluster.any_server().put("/v1/catalog/register", node)
        eventually(lambda address=address: agent.dig("one.service.consul") == [address])
        eventually(lambda: agent.dig("two.service.consul") == ["192.0.2.9"])
