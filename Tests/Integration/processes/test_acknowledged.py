# takes: 60 s
"""Services are registered, changed and deregistered at each node in turn. After each answer, all nodes are asked."""

from harness import Cluster
from harness.names import NO_ERROR, NO_SUCH_NAME


def changes(service):
    """Paths and bodies of writes, and how many instances pass after each."""
    check = {"CheckID": f"beat-{service}", "TTL": "1h", "Status": "passing"}
    yield "/v1/agent/service/register", {"Name": service, "Port": 80, "Check": check}, 1
    yield f"/v1/agent/check/fail/beat-{service}", None, 0
    yield f"/v1/agent/check/pass/beat-{service}", None, 1
    yield f"/v1/agent/service/maintenance/{service}?enable=true", None, 0
    yield f"/v1/agent/service/maintenance/{service}?enable=false", None, 1
    yield f"/v1/agent/service/deregister/{service}", None, 0


def test_the_next_read_on_any_node_sees_what_an_agent_has_acknowledged(folder):
    """With `allow_stale`, an agent's DNS would follow some milliseconds behind."""
    with Cluster(folder, config={"dns_config": {"allow_stale": False}}) as cluster:
        nodes, reader, made = cluster.nodes, cluster.service_token("reader"), 0
        for number in range(40):
            service, writer = f"s{number}", nodes[number % len(nodes)]
            # From now on, agents have a view of the service, which follows each change.
            for node in nodes:
                node.resolve(f"{service}.service.consul")
            for path, body, wanted in changes(service):
                writer.put(path, body, token=cluster.service_token(service))
                made += 1
                first = made % len(nodes)
                for node in nodes[first:] + nodes[:first]:
                    found = node.resolve(f"{service}.service.consul")
                    assert found.code in (NO_ERROR, NO_SUCH_NAME)
                    rows = node.get(f"/v1/health/service/{service}?passing", token=reader)
                    assert (found.count, len(rows)) == (wanted, wanted), (node, writer, path)
