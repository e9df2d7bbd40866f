# takes: 10 s
"""What a small token writes becomes no option of a command, and does not steer the operator's terminal."""

import pytest
from harness import PRODUCTION, SERAI, eventually, run

SETTING = PRODUCTION.sized(servers=1, agents=1)
WILD = "a\x1b[2J\r\x9bb"


@pytest.mark.parametrize("address", ["192.0.2.1 -oProxyCommand=x", "-oProxyCommand=x", "192.0.2.1\nreboot"])
def test_a_node_has_no_such_address(cluster, address):
    token, node = cluster.token('node "batch" { policy = "write" }'), {"Node": "batch", "Address": address}
    for path, body in [("/v1/catalog/register", node), ("/v1/txn", [{"Node": {"Verb": "set", "Node": node}}])]:
        answer = cluster.agent().ask(path, "PUT", body, token=token)
        assert not answer.ok and "Invalid node address" in answer.text


def test_no_list_sends_control_characters_to_a_terminal(cluster):
    agent = cluster.agent()
    service = {"Service": WILD, "Tags": [WILD]}
    agent.put(
        "/v1/catalog/register", {"Node": WILD, "Address": "192.0.2.1", "NodeMeta": {"a": WILD}, "Service": service}
    )
    agent.put("/v1/txn", [{"KV": {"Verb": "set", "Key": WILD}}])
    agent.put("/v1/session/create", {"Name": WILD})
    cluster.token(Description=WILD)
    agent.put("/v1/txn", [{"KV": {"Verb": "set", "Key": "a\nforged"}}])
    eventually(lambda: "a?forged" in agent.serai("journal").stdout)
    commands = [
        "catalog nodes -detailed",
        "catalog services -tags",
        "kv get -keys",
        "kv get -recurse",
        "session list",
        "acl token list",
    ]
    for command in commands:
        # `script` gives the command a terminal, which ends lines with both characters.
        shown = run(
            "script", "-qec", f"{SERAI} {command}", "/dev/null", env=agent.environment() | {"NO_COLOR": "1"}
        ).stdout
        assert "[2J" in shown and not {"\x1b", "\x9b"} & set(shown), (command, shown)
