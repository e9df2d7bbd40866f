# takes: 150 s
"""This version reads the data directories that released versions have stored: see ../upgrades/README.md.

It serves from them what the release served, item by item and index by index. It goes on writing, and finds everything
again after a restart.
"""

import re

import pytest
from harness import ROOT
from releases import RELEASES


def test_the_latest_release_has_stored_data():
    version = re.search(r"(?m)^## (\d\S+)", (ROOT / "CHANGELOG.md").read_text())[1]
    assert any(release.archives.name.startswith(version) for release in RELEASES), "see Tests/Integration/upgrades"


@pytest.mark.parametrize("archive", ["single", "killed"])
@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_a_single_server(release, archive, folder):
    with release.cluster(folder, archive, servers=1) as cluster:
        release.compare(cluster.servers[0], release.answers[archive])
        release.go_on(cluster, release.answers[archive])
