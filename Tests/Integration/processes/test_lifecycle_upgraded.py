# takes: 150 s
# needs: envoy, previous
# root: each node has a network and a host name of its own
"""As test_lifecycle.py, but the released version has stored all records, and the first operation is the upgrade.

By default it has a single site, which may get any operation.
"""

from harness import find_previous
from lifecycle.play import play_all


def test_an_upgraded_deployment_survives_routine_operations(folder):
    play_all(folder, length=2, release=find_previous())
