# takes: 25 s
"""Follows docs/guides/datacenters.md."""

import re

import pages
from datacenters import LINK_WARNINGS, Datacenter, running
from harness import ROOT, SERAI, run
from terminal import Terminal

PAGE = pages.read("docs/guides/datacenters.md")
LOCAL = ROOT / "cluster/local"


def test_a_pair_on_one_machine(folder):
    home = folder / "cluster"
    variables = {"SERAI": SERAI, "SERAI_CLUSTER_DIR": str(home)}
    up = [LOCAL, "up", "--servers", 1, "--agents", 1, "--datacenters", 2, "--acl"]
    assert "--datacenters 2" in run(*PAGE.span("make up").split(), "--dry-run", "-C", ROOT).stdout
    try:
        table = run(*up, env=variables).stdout
        assert re.search(r"(?m)^agent-1\.dc2 +agent +127\.0\.1\.11:", table) and table.count(" leader ") == 2
        run(LOCAL, "kill", "server-1.dc2", env=variables)
        assert re.search(r"(?m)^server-1\.dc2 .*down", run(LOCAL, "status", env=variables).stdout)
        run(*up, env=variables)
        with Terminal(folder, {"CONSUL_HTTP_TOKEN_FILE": f"{home}/keys/management.token"}) as terminal:
            terminal.follow(PAGE.block("serai catalog datacenters"))
    finally:
        run(LOCAL, "down", env=variables)
    assert not home.exists()


def test_two_clusters_join_share_a_token_swap_roles_and_part(folder):
    with (
        running(Datacenter(folder, 1, agents=1), Datacenter(folder, 2, agents=1)) as (first, second),
        Terminal.at(first.agent(), folder / "first") as at_first,
        Terminal.at(second.agent(), folder / "second") as at_second,
    ):
        for one in (first, second):
            one.expect(LINK_WARNINGS)
        at_first.follow(PAGE.block("serai datacenter token"))
        (at_first.folder / "dc2.token").rename(at_second.folder / "dc2.token")
        assert "-replace" in at_second.run(f"! {PAGE.span('serai datacenter join dc2')} 2>&1")
        assert "dc1" in at_second.run(PAGE.block("serai datacenter join").code)
        second.operate_with(first.operator)
        at_second.run(f"export CONSUL_HTTP_TOKEN={first.operator.secret}")
        assert "current" in at_second.run(PAGE.span("serai datacenter list"))
        first.reaches(second)

        made = at_second.run(PAGE.block("serai acl token create").code)
        at_first.run("SECRET=" + re.findall(r"SecretID: +(\S+)", made)[0])
        assert second.agent().host in at_first.run(PAGE.block("serai catalog nodes").code)

        at_second.follow(PAGE.block("serai datacenter promote"))
        first.copy_is("held")
        assert "follows dc2" in at_first.run(PAGE.block("serai datacenter accept").code)
        at_first.run(PAGE.span("serai datacenter leave"))
        second.sees(first, None)
