# takes: 20 s
# needs: envoy 1.38.2, envoy 1.36.4, envoy 1.40.2
"""A write accepts the commands that the reference lists, and only forms that each Envoy accepts."""

import json
import re
import subprocess

import pytest
from harness import ROOT, find_envoy

PAGE = (ROOT / "docs/reference/log-commands.md").read_text()
WITH_ARGUMENT, PLAIN = PAGE.split("## With an argument")[1].split("## Without an argument")
NAME, ARGUMENT = re.compile(r"`([A-Z0-9_]+)`"), re.compile(r"`(\([^`]*\))`")
ODD = ["", "()", "(:)", "(a:)", "(a?b?c)", "(a:FIELD)", "(a:b:c:d)", "(%n)", "(%-4En)", "(%%n)", "(a\nb)"]


def listed():
    yield from NAME.findall(PLAIN)
    for row in re.findall(r"^\| `.*", WITH_ARGUMENT, re.MULTILINE):
        names, arguments, cuts = row.split("|")[1:4]
        for name in NAME.findall(names):
            for argument in ARGUMENT.findall(arguments) + [""] * ("none" in arguments):
                yield name + argument + ":3" * ("yes" in cuts)


def is_accepted(cluster, command):
    """The index is wrong, so nothing is stored."""
    entry = {"Kind": "proxy-defaults", "Name": "global", "AccessLogs": {"Enabled": True, "TextFormat": f"%{command}%"}}
    answer = cluster.any_server().ask("/v1/config?cas=1", "PUT", entry)
    assert answer.ok or "AccessLogs.TextFormat" in answer.text
    return answer.ok


def test_each_envoy_reads_what_a_write_accepts(cluster, folder):
    commands = list(listed())
    assert len(commands) > 150 and [one for one in commands if not is_accepted(cluster, one)] == []
    arguments = ARGUMENT.findall(WITH_ARGUMENT) + ODD
    mixed = [name + argument for name in [*NAME.findall(WITH_ARGUMENT), "PROTOCOL"] for argument in arguments]
    commands += [one for form in mixed for one in (form, form + ":3") if is_accepted(cluster, one)]
    sink = {
        "@type": "type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog",
        "log_format": {"json_format": {str(number): f"%{one}%" for number, one in enumerate(commands)}},
    }
    path = folder / "envoy.json"
    listener = {
        "address": {"socket_address": {"address": "127.0.0.1", "port_value": 0}},
        "filter_chains": [{}],
        "access_log": [{"name": "log", "typed_config": sink}],
    }
    text = json.dumps({"static_resources": {"listeners": [listener]}})
    for version in ("1.36.4", "1.38.2", "1.40.2"):
        for content in (text, text.replace("%PROTOCOL%", "%START_TIME(%n)%")):
            path.write_text(content)
            words = [find_envoy(version), "--mode", "validate", "-l", "error", "-c", path]
            result = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
            assert (result.returncode == 0) == (content == text), f"{version}: {result.stderr}"


@pytest.mark.parametrize(
    ("value", "refusal"), [("%ENVIRONMENT(CONSUL_HTTP_TOKEN)%", "only in AccessLogs"), ("%TRACE_ID%", "")]
)
def test_a_route_does_not_read_the_variables_of_its_callers(cluster, mesh, value, refusal):
    mesh.use_http()
    routes = [{"Destination": {"RequestHeaders": {"Set": {"x-seen": value}}}}]
    answer = cluster.agent().ask("/v1/config", "PUT", {"Kind": "service-router", "Name": "api", "Routes": routes})
    assert answer.ok == (not refusal) and refusal in answer.text
