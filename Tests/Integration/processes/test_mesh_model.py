# takes: 150 s
# needs: envoy
"""Real Envoys do what a model says, with generated entries and requests. So do they while an entry changes.

MODEL_SEEDS names the cases, with commas. MODEL_MINUTES searches that long, from the first of them or from TEST_SEED.
"""

import contextlib

from harness import PRODUCTION, ROOT
from harness.proxies import ENVOY_VERSION
from identity_provider import IdentityProvider
from meshmodel.deployment import BASE, Deployment
from meshmodel.search import Search
from meshmodel.world import PROVIDERS

SETTING = PRODUCTION.sized(servers=1, agents=1)


def test_the_mesh_does_what_its_entries_say(mesh, folder, capsys):
    # A long search shows each failure at once.
    with contextlib.ExitStack() as stack, capsys.disabled():
        providers = {name: stack.enter_context(IdentityProvider(folder / name)) for name in PROVIDERS}
        real = Deployment(mesh, providers, folder)
        search = Search(real)
        failed = search.run()
        real.write(BASE)
    assert not failed, "the output above has the case of each of these seeds"
    assert search.counts["cases"] < 10 or search.counts["calls around a failure"]


def test_the_helm_chart_has_the_envoy_of_this_search():
    assert f"envoy:v{ENVOY_VERSION}\n" in (ROOT / "packaging/helm/values.yaml").read_text()


def test_a_check_denies_a_path_that_proxies_reject_before_any_rule(mesh):
    normalization = {"PathWithEscapedSlashesAction": "REJECT_REQUEST"}
    mesh.use_http()
    mesh.write({"Kind": "mesh", "HTTP": {"Incoming": {"RequestNormalization": normalization}}})
    mesh.allow("web", "plain")
    for path, is_allowed in [("/v1/admin", True), ("/v1%252Fadmin", False)]:
        for flag in ("", "&explain"):
            query = f"source=web&destination=plain&path={path}{flag}"
            assert mesh.cluster.agent().get(f"/v1/connect/intentions/check?{query}")["Allowed"] == is_allowed
