# takes: 3 s
# root: it sets rules of nftables
"""`serai` as the plugin `consul-cni`, called as the CNI specification says. `make test-nomad` runs it under Nomad."""

import json
import os
import pathlib
import subprocess
from collections.abc import Iterator

import pytest
from harness import SERAI, Process, eventually, run

SETTINGS = {"ProxyUserID": "101", "ProxyInboundPort": 26407, "ProxyOutboundPort": 15001, "ExcludeInboundPorts": ["0"]}
RESULT = {"cniVersion": "0.4.0", "ips": [{"version": "4", "interface": 0, "address": "172.26.64.7/20"}], "dns": {}}
INPUT = {"cniVersion": "0.4.0", "name": "nomad", "type": "consul-cni", "prevResult": RESULT}


def arguments(**changes: object) -> str:
    return f"IgnoreUnknown=true;CONSUL_IPTABLES_CONFIG={json.dumps(SETTINGS | changes)};NOMAD_JOB_ID=web"


class Plugin:
    def __init__(self, program: pathlib.Path, namespace: str) -> None:
        self.program, self.namespace = program, namespace

    def call(self, command: str, stdin: object = INPUT, **variables: str) -> subprocess.CompletedProcess[str]:
        env = {"CNI_COMMAND": command, "CNI_NETNS": self.namespace, "CNI_ARGS": arguments(), **variables}
        return run(self.program, env=env, stdin=stdin if isinstance(stdin, str) else json.dumps(stdin), check=False)

    def rules(self) -> str:
        return run("nsenter", f"--net={self.namespace}", "nft", "list", "ruleset").stdout


@pytest.fixture
def plugin(folder: pathlib.Path) -> Iterator[Plugin]:
    (folder / "consul-cni").symlink_to(SERAI)
    holder = Process(["unshare", "--net", "sleep", "600"], folder / "log")
    namespace = f"/proc/{holder.child.pid}/ns/net"
    eventually(lambda: os.readlink(namespace) != os.readlink("/proc/self/ns/net"), what="the namespace exists")
    yield Plugin(folder / "consul-cni", namespace)
    holder.kill()
    assert not run("nft", "list", "ruleset").stdout, "rules outside of CNI_NETNS"


def test_it_tells_its_versions(plugin: Plugin) -> None:
    assert run(plugin.program).stdout.split()[:2] == ["consul-cni", "1.4.2"]
    told = json.loads(plugin.call("VERSION", {"cniVersion": "1.0.0"}).stdout)
    assert told["cniVersion"] == "1.0.0"
    assert {"0.4.0", "1.0.0"} <= set(told["supportedVersions"])


def test_add_sets_the_rules_once_and_passes_the_result_on(plugin: Plugin) -> None:
    for _ in range(2):
        done = plugin.call("ADD")
        assert (done.returncode, json.loads(done.stdout)) == (0, RESULT)
        assert plugin.rules().count("redirect to :26407") == 1


def test_check_tells_whether_the_rules_are_those_of_add(plugin: Plugin) -> None:
    given = {
        "CNI_ARGS": arguments(ExcludeOutboundCIDRs=["10.0.0.0/8"], ExcludeOutboundPorts=list(map(str, range(1, 99))))
    }
    assert "The rules are gone" in json.loads(plugin.call("CHECK", **given).stdout)["msg"]
    plugin.call("ADD", **given)
    done = plugin.call("CHECK", **given)
    assert (done.returncode, done.stdout) == (0, "")
    run("nsenter", f"--net={plugin.namespace}", "nft", "flush", "chain", "inet", "serai_redirect", "inbound")
    done = plugin.call("CHECK", **given)
    assert done.returncode == 1 and "were changed" in json.loads(done.stdout)["msg"]


@pytest.mark.parametrize("command", ["DEL", "GC", "STATUS"])
def test_other_commands_succeed_without_arguments(plugin: Plugin, command: str) -> None:
    done = plugin.call(command, CNI_ARGS="", CNI_NETNS="")
    assert (done.returncode, done.stdout) == (0, "")


@pytest.mark.parametrize(
    ("command", "stdin", "variables", "code", "named"),
    [
        ("REMOVE", INPUT, {}, 4, "CNI_COMMAND"),
        ("ADD", "{", {}, 6, "standard input"),
        ("ADD", INPUT | {"cniVersion": "9.0.0"}, {}, 1, "9.0.0"),
        ("DEL", INPUT | {"cniVersion": "9.0.0"}, {}, 1, "9.0.0"),
        ("CHECK", INPUT | {"cniVersion": "9.0.0"}, {}, 1, "9.0.0"),
        ("CHECK", INPUT | {"cniVersion": "0.3.1"}, {}, 1, "0.3.1"),
        ("ADD", INPUT | {"prevResult": None}, {}, 7, "prevResult"),
        ("ADD", INPUT, {"CNI_NETNS": ""}, 4, "CNI_NETNS"),
        ("ADD", INPUT, {"CNI_NETNS": "/nonexistent"}, 100, "/nonexistent"),
        ("ADD", INPUT, {"CNI_ARGS": "IgnoreUnknown=true"}, 4, "CONSUL_IPTABLES_CONFIG"),
        ("ADD", INPUT, {"CNI_ARGS": "CONSUL_IPTABLES_CONFIG={"}, 6, "CONSUL_IPTABLES_CONFIG"),
        ("ADD", INPUT, {"CNI_ARGS": arguments(ExcludeOutboundCIDRs=["all"])}, 7, "ExcludeOutboundCIDRs"),
    ],
)
def test_bad_input_gets_an_error_that_names_it(
    plugin: Plugin, command: str, stdin: object, variables: dict[str, str], code: int, named: str
) -> None:
    done = plugin.call(command, stdin, **variables)
    error = json.loads(done.stdout)
    assert (done.returncode, error["code"]) == (1, code)
    assert named in error["msg"]
    assert not plugin.rules()
