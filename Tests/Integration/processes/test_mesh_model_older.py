# takes: 50 s
# needs: envoy 1.37.0
"""The model of the mesh also holds for an Envoy that drains at a deny. MODEL_SEEDS and MODEL_MINUTES work here, too."""

import contextlib

from harness import PRODUCTION, find_envoy
from identity_provider import IdentityProvider
from meshmodel.deployment import BASE, Deployment
from meshmodel.search import USUAL_SEEDS, Search
from meshmodel.world import PROVIDERS

SETTING = PRODUCTION.sized(servers=1, agents=1)


def test_an_older_envoy_does_what_the_entries_say(mesh, folder, capsys):
    mesh.envoy = find_envoy("1.37.0")
    with contextlib.ExitStack() as stack, capsys.disabled():
        providers = {name: stack.enter_context(IdentityProvider(folder / name)) for name in PROVIDERS}
        real = Deployment(mesh, providers, folder)
        real.drains_at_denies = True
        failed = Search(real).run(USUAL_SEEDS[:4])
        real.write(BASE)
    assert not failed, "the output above has the case of each of these seeds"
