# takes: 15 s
"""A request does what its sender means, or nothing."""

import pytest
from harness import PRODUCTION, eventually

SETTING = PRODUCTION.sized(servers=1, agents=1)
NODE = {"Node": "outside", "Address": "192.0.2.1", "ID": "11111111-2222-4333-8444-555555555555"}


def misspellings(name):
    for place in range(len(name) - 1):
        yield name[:place] + name[place + 1 :]
        yield name[:place] + name[place + 1] + name[place] + name[place + 2 :]
    yield from (name.replace("ID", end) for end in ("", "s", "Name", "_id", "-id", "IDs"))


def test_a_wrong_field_never_removes_the_whole_node(cluster):
    cluster.agent().put("/v1/catalog/register", NODE)
    wrong = {field: meant for meant in ("ServiceID", "CheckID") for field in misspellings(meant)}
    for field, meant in (wrong | {"ID": "ServiceID", "Name": "ServiceID"}).items():
        for node in cluster.nodes:
            response = node.ask("/v1/catalog/deregister", "PUT", {"Node": "outside", field: "web"})
            assert response.status == 400 and f"did you mean {meant}?" in response.text, field
    assert cluster.agent().get("/v1/catalog/node/outside")


def test_harmless_fields_still_remove_it(cluster):
    agent = cluster.agent()
    agent.put("/v1/catalog/register", NODE)
    row = agent.get("/v1/catalog/node/outside")["Node"]
    for extra in (row, {"WriteRequest": {"Token": ""}}, {"ServiceID": "", "Service": None}, {"Name": "outside"}):
        agent.put("/v1/catalog/register", NODE)
        agent.put("/v1/catalog/deregister", {"Node": "outside"} | extra)
        assert agent.get("/v1/catalog/node/outside") is None


@pytest.mark.parametrize("holders", [1, 2])
def test_a_short_timeout_takes_a_free_lock(cluster, holders):
    agent = cluster.agent()
    assert agent.serai("lock", "-n", holders, "-timeout", "1ms", f"jobs/{holders}", "echo ran").stdout == "ran\n"
    eventually(lambda: agent.ask("/v1/kv/jobs/?keys").status == 404)


def test_a_short_timeout_does_not_wait_for_a_holder(cluster):
    agent = cluster.agent()
    session = agent.put("/v1/session/create", {})["ID"]
    assert agent.put(f"/v1/kv/held/.lock?flags={0x2DDCCBC058A50C18}&acquire={session}")
    done = agent.serai("lock", "-timeout", "1ms", "held", "echo ran", check=False)
    assert done.returncode == 1 and not done.stdout and "timeout" in done.stderr
