# takes: 10 s
"""Each node says which Serai it runs, beside the release of Consul that clients need."""

from harness import SERAI, eventually, run

VERSION = run(SERAI, "version").stdout.strip().removeprefix("Serai v")


def test_members_and_autopilot_show_the_version_of_each_node(cluster):
    def rows():
        return [line.split() for line in cluster.agent().serai("members").stdout.splitlines()]

    found = eventually(rows, lambda found: [row[-1] for row in found] == ["Serai", *[VERSION] * 5])
    assert {row[4] for row in found} == {"Build", "1.22.1"}
    assert cluster.agent().serai("members", "-detailed").stdout.count(f"serai_version={VERSION}") == 5
    assert cluster.agent().serai("operator", "autopilot", "state").stdout.count(f"Serai Version:   {VERSION}") == 3


def test_the_command_consul_keeps_its_columns(cluster, folder):
    (folder / "consul").symlink_to(SERAI)
    listed = run(folder / "consul", "members", env=cluster.agent().environment()).stdout
    assert listed.splitlines()[0].split()[-1] == "Segment"


def test_a_node_names_its_version(cluster):
    for node in (cluster.servers[0], cluster.agent()):
        config = node.get("/v1/agent/self")["Config"]
        assert (config["Version"], config["SeraiVersion"]) == ("1.22.1", VERSION)
        assert f'serai_build_info{{version="{VERSION}"}} 1' in node.ask("/v1/agent/metrics?format=prometheus").text
        assert VERSION in node.logged("Serai agent running")[0]


def test_answers_of_dns_do_not_grow_by_it(cluster):
    texts = eventually(lambda: cluster.agent().dig("agent-1.node.consul", "TXT"))
    assert "consul-version" in " ".join(texts) and "serai-version" not in " ".join(texts)
