# takes: 80 s
# needs: envoy
# alone: three sites need a third of a core at rest, which is all that a test gets beside five others
# root: each node has a network and a host name of its own
"""Everything works at three sites after each of some routine operations. The seed chooses them, and their sites.

LIFECYCLE_OPERATIONS names them instead, with commas, or is `all`. LIFECYCLE_MINUTES searches that long.
"""

from lifecycle.play import play_all


def test_new_sites_survive_routine_operations(folder):
    play_all(folder, length=3)
