# takes: 10 s
"""`serai doctor` when the sync of a Kubernetes has noted problems at its node."""

import advice
import doctor


def test_problems_of_a_sync_are_shown_to_those_who_may_read_its_node(cluster):
    agent = cluster.agent()
    node = {"Node": "k8s-sync-east", "Address": "127.0.0.1"}
    operator = cluster.token('operator = "read"')
    agent.put("/v1/catalog/register", node | {"NodeMeta": {"sync-problems": "shop/web (NameRefused)"}})
    finding = doctor.finds(agent, "sync-incomplete", token=operator)
    assert "shop" not in str(finding)
    reader = cluster.token('node_prefix "k8s-sync-" { policy = "read" }')
    assert "shop/web (NameRefused)" in advice.follow(cluster, agent, finding, token=reader)
    agent.put("/v1/catalog/register", node)
    doctor.is_well(agent, operator)
