# takes: 50 s
# needs: envoy 1.37.0
"""The model of the mesh also holds for the Envoy of the Helm chart. MODEL_SEEDS and MODEL_MINUTES work here, too."""

import contextlib
import re

from harness import PRODUCTION, ROOT, find_envoy
from identity_provider import IdentityProvider
from meshmodel.deployment import BASE, Deployment
from meshmodel.search import USUAL_SEEDS, Search
from meshmodel.world import PROVIDERS

SETTING = PRODUCTION.sized(servers=1, agents=1)
ENVOY_VERSION = "1.37.0"


def test_the_envoy_of_the_chart_does_what_the_entries_say(mesh, folder, capsys):
    chart = re.search(r"envoy:v(\d+\.\d+\.)", (ROOT / "packaging/helm/values.yaml").read_text())
    assert ENVOY_VERSION.startswith(chart[1])
    mesh.envoy = find_envoy(ENVOY_VERSION)
    with contextlib.ExitStack() as stack, capsys.disabled():
        providers = {name: stack.enter_context(IdentityProvider(folder / name)) for name in PROVIDERS}
        real = Deployment(mesh, providers, folder)
        failed = Search(real).run(USUAL_SEEDS[:4])
        real.write(BASE)
    assert not failed, "the output above has the case of each of these seeds"
