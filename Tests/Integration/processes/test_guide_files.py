# takes: 10 s
"""Serai accepts the config entries and configurations that the guides show. They come from the pages' text."""

import pages
import pytest
from harness import OPEN, SERAI, Cluster, run


@pytest.mark.parametrize("name", ["intentions", "gateways", "envoy", "extensions"])
def test_entries_are_accepted_in_their_order(folder, name):
    entries = pages.read(f"docs/guides/mesh/{name}.md").entries
    assert entries
    with Cluster(folder, OPEN) as cluster:
        server = cluster.servers[0]
        # Routes and listeners of gateways need services that speak HTTP.
        server.put("/v1/config", {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}})
        for entry in entries:
            server.serai("config", "write", "-", stdin=entry)


@pytest.mark.parametrize("name", ["access", "audit", "overload", "ui", "mesh/routing", "mesh/transparent-proxies"])
def test_configurations_are_valid(folder, name):
    page = pages.read(f"docs/guides/{name}.md")
    configurations = [code for code in page.codes("hcl") if code not in page.entries]
    assert configurations
    (folder / "node.hcl").write_text(f'data_dir = "{folder}/data"\nbind_addr = "127.0.0.1"\n')
    for code in configurations:
        (folder / "shown.hcl").write_text(code)
        run(SERAI, "validate", folder)
