# takes: 50 s
# needs: chromium
"""The pages hold the names that Nomad and AWS make, and say of the past only what has happened."""

import pytest
from harness import PRODUCTION, READER, Interface, elements

SETTING = PRODUCTION.sized(servers=1, agents=2)
NODE = "ip-10-0-12-233.eu-central-1.compute.internal"
ID = "_nomad-task-0b6f3c1e-9d2a-4c7b-8e55-3f1a7d9c2b40-group-api-api-9090"
LONG = "payments_reconciliation_backoffice_worker_eu_central_1_production"
CHECK = "_nomad-check-8f0c2f6f1b7d4e3a9c5b6d7e8f9a0b1c2d3e4f5a"


def register(cluster, node, name, id, status="passing", calls=()):
    """An instance with its sidecar."""
    place = {"Node": node, "Address": "10.0.12.233", "SkipNodeUpdate": True}
    check = {"CheckID": f"{CHECK}-{name}", "Name": f'service: "{name}" check', "ServiceID": id, "Status": status}
    service = {"ID": id, "Service": name, "Port": 29090}
    cluster.any_server().put("/v1/catalog/register", {**place, "Service": service, "Check": check})
    upstreams = [{"DestinationName": one, "LocalBindPort": 9000} for one in calls]
    proxy = {"DestinationServiceName": name, "DestinationServiceID": id, "Upstreams": upstreams}
    sidecar = {"Kind": "connect-proxy", "ID": f"{id}-sidecar-proxy", "Service": f"{name}-sidecar-proxy", "Port": 1}
    cluster.any_server().put("/v1/catalog/register", {**place, "Service": {**sidecar, "Proxy": proxy}})


@pytest.fixture(scope="module", autouse=True)
def catalog(cluster):
    register(cluster, NODE, "api", ID, "critical", [LONG])
    register(cluster, NODE, LONG, f"{ID}-{LONG}", "critical")
    api = {"ID": ID.replace("0b6f", "77aa"), "Name": "api", "Port": 29090}
    cluster.agent(2).put("/v1/agent/service/register", api, token=cluster.service_token("api"))
    for entry in [
        {"Kind": "service-defaults", "Protocol": "http"},
        {"Kind": "service-resolver", "Subsets": {"v1": {"Filter": "Service.Meta.version == v1"}}},
        {"Kind": "service-splitter", "Splits": [{"Weight": 100, "ServiceSubset": "v1"}]},
    ]:
        cluster.any_server().put("/v1/config", {"Name": "api", **entry})
    cluster.any_server().put(f"/v1/connect/intentions/exact?source=api&destination={LONG}", {"Action": "allow"})
    cluster.any_server().put(f"/v1/kv/config/{LONG}/{ID}", "x")


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token(READER + 'key_prefix "" { policy = "read" }\noperator = "read"\nacl = "read"')


def green_minutes(page, where):
    """How much of an hour's skyline passes."""
    page.has(f"{where} .sky .n")
    return page.evaluate(f"{elements(f'{where} .sky .p')}.reduce((sum, one) => sum + one.getBBox().width, 0)")


def test_the_table_of_instances_breaks_no_name(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "services/api", reader, width=1360)
    links = elements("[aria-labelledby=instances] td a[href*='/nodes/']")
    page.until(f"{links}.length == 2")
    page.has("[aria-labelledby=instances] .sky")
    lines = "one => Math.round(one.getBoundingClientRect().height / parseFloat(getComputedStyle(one).lineHeight))"
    assert page.evaluate(f"{links}.map({lines})") == [1, 1]
    assert page.evaluate(f"{links}.map(one => one.title)") == [NODE, "agent-2"]
    assert page.evaluate(f"(one => one.scrollWidth <= one.clientWidth)({links}[1])"), "agent-2 is cut"


def test_no_page_scrolls_sideways(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "now", reader)
    paths = ["now", "services", "services/api", f"services/{LONG}", f"services/api/instances/{NODE}/{ID}", "nodes"]
    paths += [f"nodes/{NODE}", f"kv/config/{LONG}/{ID}", f"intentions?source=api&destination={LONG}", "cluster"]
    for path in paths:
        page.visit(path)
        page.has("main section, main article, main tbody tr")
        page.settle()
        for width in (360, 1000, 1360):
            page.resize(width)
            page.drawn()
            assert page.evaluate("document.documentElement.scrollWidth") == width, path


def test_different_entries_of_a_service_are_different_lines(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "services/api", reader)
    lines = f"{elements('.log li > span')}.map(one => one.textContent.split(' by ')[0])"
    page.shows("service-splitter created", ".log")
    kinds = ["service-splitter", "service-resolver", "service-defaults"]
    assert [line for line in page.evaluate(lines) if line.startswith("service-")] == [f"{one} created" for one in kinds]
    assert "times" not in "".join(line for line in page.text(".log").splitlines() if "service-" in line)
    journal = cluster.agent().serai("journal", "-kind=config").stdout
    assert [journal.count(f"{kind}/api created") for kind in kinds] == [1, 1, 1]


def test_what_is_new_has_no_green_hour(browser, cluster, reader):
    """The cluster itself is only minutes old."""
    page = Interface(browser, cluster.agent(), "services?chosen=young", reader, width=1920)
    page.shows("It is not there", ".peek")
    register(cluster, "young-node", "young", "young")
    page.shows("Registered at", ".peek")
    assert green_minutes(page, ".peek") < 15
    page.reload()
    for path, where in {
        "services?chosen=young": ".peek",
        "nodes?chosen=young-node": ".peek",
        "now": ".fail",
        "services/api": "[aria-labelledby=instances]",
        "cluster": ".servers",
    }.items():
        page.visit(path)
        assert green_minutes(page, where) < 15, path
