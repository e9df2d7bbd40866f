# takes: 70 s
# needs: chromium, axe-core-python 0.1.0, envoy
"""The web interface shows real calls, finds those that fail, and warns before it stops some.

Screenshots go to the folder in SCREENSHOTS, if that is set.
"""

import base64
import json
import os
import pathlib
import types

import pytest
from harness import READER, Interface, Load, Mesh, elements, eventually

GOOD, BAD, DENIED = 12, 2, 3
CELLS = f"{elements('.record tbody tr')}.map(row => [...row.cells].slice(0, 7).map(one => one.textContent))"
OWNER = 'service "api" { policy = "read" intentions = "write" }\nnode_prefix "" { policy = "read" }'


def picture(page, name):
    if folder := os.environ.get("SCREENSHOTS"):
        page.drawn()
        pathlib.Path(folder, f"{name}.png").write_bytes(base64.b64decode(page.ask("Page.captureScreenshot")["data"]))


def is_allowed(cluster):
    return cluster.any_server().get("/v1/connect/intentions/check?source=web&destination=api")["Allowed"]


def answer_with(page, path, script):
    """From now on, this JavaScript answers the page's requests whose address contains `path`."""
    page.evaluate(f"""(original => {{
      window.fetch = (address, options) => address.includes({json.dumps(path)}) ? {script} : original(address, options)
    }})(fetch)""")


@pytest.fixture(scope="module", autouse=True)
def web(cluster, envoy):
    """It has called api. So has cron, which may not."""
    with Mesh(cluster, envoy) as mesh:
        mesh.use_http()
        mesh.allow("web", "api")
        fast = {"Config": {"envoy_stats_flush_interval": "1s"}}
        api = mesh.service(
            "api", cluster.agent(2), respond=lambda call: (500 if call.path == "/bad" else 200, "api"), proxy=fast
        )
        web, cron = (mesh.service(name, cluster.agent(1), upstreams=["api"], proxy=fast) for name in ("web", "cron"))
        # No call tries whether the mesh is ready, because it would be counted.
        for instance in (api, web, cron):
            instance.envoy.wait()
        endpoint = f"{api.node.host}:{api.sidecar_port}::health_flags::healthy"
        eventually(lambda: all(endpoint in one.envoy.admin("/clusters").text for one in (web, cron)))
        assert [web.call("api").status for _ in range(GOOD)] == [200] * GOOD
        assert [web.call("api", "/bad").status for _ in range(BAD)] == [500] * BAD
        assert [cron.call("api").status for _ in range(DENIED)] == [403] * DENIED
        eventually(
            lambda: cluster.any_server().get("/v1/connect/calls")["Pairs"],
            lambda pairs: [(one["Calls"], one["Failed"]) for one in pairs] == [(DENIED, 0), (GOOD + BAD, BAD)],
            pause=0.5,
        )
        yield web


@pytest.fixture(scope="module")
def reader(cluster):
    return cluster.token(READER)


@pytest.fixture(scope="module")
def owner(cluster):
    """It may read only api, and decides who may call it."""
    return cluster.token(OWNER)


def test_a_service_leads_to_its_calls_with_the_numbers_of_the_test(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "services/api", reader)
    page.click("See its calls")
    page.headline("Calls to api")
    page.shows("The record is complete since", ".record .note")
    assert [row[:2] + row[3:] for row in page.evaluate(CELLS)] == [
        ["cron", "api", str(DENIED), str(DENIED), "0", ""],
        ["web", "api", str(GOOD + BAD), "0", str(BAD), f"error response: {BAD}"],
    ]
    picture(page, "calls")
    page.click("30 days")
    page.fill("#search", "denied")
    page.shows("1 of 2 pairs")
    page.until("location.search == '?destination=api&since=30d&filter=denied'")
    assert any("calls?since=30d&destination=api" in address for address in page.addresses())
    page.click(among=".record a.more")
    page.shows("No, cron may not call api.")
    page.resize(360)
    assert page.barriers_at("calls", ".record td") == []
    picture(page, "calls-narrow")


def test_a_small_token_is_told_what_it_does_not_see(browser, cluster):
    page = Interface(browser, cluster.any_server(), "calls", cluster.token('service "web" { policy = "read" }'))
    page.shows("Calls of services that the token may not read are hidden.", ".record .note")
    assert "api" not in page.text()


def test_ten_thousand_pairs_can_be_searched_and_their_names_stay_text(browser, cluster, reader):
    answer = cluster.any_server().get("/v1/connect/calls")
    page = Interface(browser, cluster.agent(), "services", reader)
    pairs = "Array.from({length: 10000}, (_, at) => ({...answer.Pairs[0], Source: `<img src=x>${at}`}))"
    many = f"(answer => JSON.stringify({{...answer, Pairs: {pairs}}}))({json.dumps(answer)})"
    answer_with(page, "/connect/calls", f"Promise.resolve(new Response({many}))")
    page.click("Calls", "[data-page]")
    page.shows("9,800 more")
    page.has(".record tbody tr", 200)
    page.fill("#search", ">9999")
    page.has(".record tbody tr", 1)
    assert page.text(".record td") == "<img src=x>9999"


def test_an_undo_names_the_callers_that_it_would_stop(browser, cluster, owner):
    page = Interface(browser, cluster.agent(), "intentions?destination=api", owner)
    page.click("Undo…", ".before li button")
    page.shows(f"web → api: {GOOD + BAD} calls", "dialog .cuts")
    page.click("Cancel", "dialog button")
    assert is_allowed(cluster)


def test_a_change_goes_on_without_the_record_and_its_undo_asks_too(browser, cluster, owner):
    page = Interface(browser, cluster.agent(), "intentions?source=cron&destination=api", owner)
    page.click("Allow this call…")
    page.shows("This stops no caller that the record knows.", ".plan")
    answer_with(page, "/calls/plan", "new Promise(() => {})")
    page.click("Allow it")
    page.shows("no response within 2 s", "dialog")
    page.click("Change it anyway", "dialog button")
    page.shows("Yes, cron may call api.")
    page.click("Undo", ".answer .note button")
    page.click("Change it anyway", "dialog button")
    page.shows("No, cron may not call api.")


def test_now_lists_changes_of_intentions_and_no_failures_of_new_services(browser, cluster, reader):
    page = Interface(browser, cluster.agent(), "now", reader)
    page.headline("All is well")
    page.shows("web → api: allow", ".log")
    check = {"CheckID": "new", "TTL": "1h"}
    cluster.agent().put("/v1/agent/service/register", {"Name": "new", "Check": check})
    page.headline("new is failing")
    cluster.agent().put("/v1/agent/check/pass/new")
    page.headline("All is well")
    page.shows("none within this time", ".ahead")
    picture(page, "now-well")
    assert "fails" not in page.text()
    assert "healthy again" not in page.text()


def test_a_deny_is_confirmed_and_now_shows_the_failing_calls_and_undoes_it(browser, cluster, web, owner):
    page = Interface(browser, cluster.agent(), "intentions?source=web&destination=api", owner)
    page.click("Deny this call…")
    page.shows(f"web → api: {GOOD + BAD} calls", ".plan")
    page.click("Deny it")
    page.shows("web → api", "dialog")
    picture(page, "question")
    page.click("Cancel", "dialog button")
    page.has("dialog", 0)
    assert is_allowed(cluster)
    page.click("Deny it")
    page.click("Change it anyway", "dialog button")
    page.shows("No, web may not call api.")

    with Load(lambda: types.SimpleNamespace(ok=web.call("api").status in (200, 403)), pause=0.2):
        page.visit("now")
        page.headline("Calls to api are failing", 90)
        page.shows("the intentions deny them", ".fail")
        page.shows("the intention web => api was changed. serai undo ", ".fail")
        picture(page, "now-failing")
        assert page.barriers() == []
        page.click("Undo…", ".fail button")
        page.shows("service-intentions/api will be changed", "dialog")
        picture(page, "now-undo")
        page.click("Undo", "dialog button")
        page.shows("Undone", ".fail")
        web.reaches("api")
        page.headline("All that you may see is well", 90)
