# takes: 40 s
# needs: envoy
# root: the agent, Envoy and the service are different users
"""The model of the mesh also holds for a transparent proxy, with a terminating gateway behind it.

MODEL_SEEDS and MODEL_MINUTES work here, too.
"""

import contextlib

from harness import PRODUCTION
from harness.machines import MachineMesh, Machines
from identity_provider import IdentityProvider
from meshmodel.deployment import BASE, Deployment
from meshmodel.search import USUAL_SEEDS, TransparentSearch
from meshmodel.world import PROVIDERS


def test_a_redirected_call_does_what_the_entries_say(envoy, folder, capsys):
    with contextlib.ExitStack() as stack, capsys.disabled():
        cluster = stack.enter_context(Machines(folder, PRODUCTION.sized(servers=1, agents=1)))
        mesh = stack.enter_context(MachineMesh(cluster, envoy))
        stack.enter_context(cluster.agent().inside())
        providers = {name: stack.enter_context(IdentityProvider(folder / name)) for name in PROVIDERS}
        real = Deployment(mesh, providers, folder)
        failed = TransparentSearch(real).run(USUAL_SEEDS[:8])
        real.write(BASE)
    assert not failed, "the output above has the case of each of these seeds"
