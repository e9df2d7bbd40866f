"""The same requests with access control on, each as several callers.

Nobody may do anything without a rule. Both servers get the same tokens, with the same secrets. A read is sent first as
`management`, then as the others. A write is sent as `management` last, so every request finds what it expects, whatever
the others may do.
"""

import dataclasses
import json
import re
from collections.abc import Iterable, Sequence

import compare
import exchange
import script
from record import Difference

Address = tuple[str, int]
Headers = list[tuple[str, str]]
Answers = dict[str, exchange.Answer | exchange.NoAnswer]

POLICIES = {
    "read-all": 'acl = "read" operator = "read" keyring = "read" '
    + " ".join(
        f'{resource}_prefix "" {{ policy = "read" }}'
        for resource in ("agent", "event", "key", "node", "query", "service", "session")
    ),
    "some-keys": 'key_prefix "kv/tree/" { policy = "read" } key "kv/tree/a" { policy = "write" } '
    'key "kv/tree/b/1" { policy = "deny" } key "kv/empty" { policy = "write" }',
}
# What each caller's token holds; the others send no token, or one that does not exist.
TOKENS: dict[str, dict[str, object]] = {
    "no-rule": {},
    "reader": {"Policies": [{"Name": "read-all"}]},
    "service": {"Policies": [{"Name": "some-keys"}], "ServiceIdentities": [{"ServiceName": "web"}]},
    "management": {"Policies": [{"Name": "global-management"}]},
}
SECRETS = {name: f"{number:08}-1111-4111-8111-111111111111" for number, name in enumerate(("unknown", *TOKENS), 1)}
ORDER = ("none", "unknown", "no-rule", "reader", "service", "management")
OWN = "its own token"
MANAGEMENT: Headers = [("X-Consul-Token", SECRETS["management"])]
RIGHT = re.compile(
    rb"(?<=Permission denied): (Missing \w+:\w+ on [^\s\"]+"
    rb"|(anonymous token|token with AccessorID '[^']*'|provided token) lacks permission '[\w:]+'"
    rb"( on (\\?)\".*?\4\")?(\. The anonymous token is used implicitly when a request does not specify a token\.)?)"
)


def prepare(address: Address) -> Headers:
    """Creates the tokens, and gives the agent its own. Returns the headers of `management`."""
    first: list[str] = []

    def is_bootstrapped() -> bool:
        answer = exchange.send(address, "PUT", "/v1/acl/bootstrap", seconds=5)
        if answer.status == 200:
            first.append(json.loads(answer.body)["SecretID"])
        return bool(first)

    if not exchange.wait_until(is_bootstrapped, 30):
        raise exchange.NoAnswer("no first token")
    headers = [("X-Consul-Token", first[0])]
    for name, rules in POLICIES.items():
        put(address, headers, "/v1/acl/policy", {"Name": name, "Rules": rules})
    for name, rights in TOKENS.items():
        ids = {"SecretID": SECRETS[name], "AccessorID": SECRETS[name].replace("1111-4111", "2222-4222")}
        put(address, headers, "/v1/acl/token", {**ids, "Description": name, **rights})
    put(address, headers, "/v1/agent/token/agent", {"Token": SECRETS["management"]})
    return MANAGEMENT


def put(address: Address, headers: Headers, path: str, body: dict[str, object]) -> None:
    answer = exchange.send(address, "PUT", path, headers, json.dumps(body).encode())
    if answer.status != 200:
        raise exchange.NoAnswer(f"{path}: {answer.status} {answer.text}")


def callers(request: script.Request) -> list[str]:
    """Who sends a request, in this order."""
    names = {name.lower() for name, _ in request.headers}
    if names & {"x-consul-token", "authorization"} or "token=" in request.target:
        return [OWN]
    if not request.compared:
        return ["management"]
    return [ORDER[-1], *ORDER[:-1]] if request.method in ("GET", "HEAD", "OPTIONS") else list(ORDER)


def play(requests: Iterable[script.Request], address: Address) -> list[Answers]:
    """Sends a set to one server: for each request the answers by caller."""
    known: dict[str, object] = {"management": SECRETS["management"]}
    answers = []
    for request in requests:
        here: Answers = {}
        for caller in callers(request):
            leads = caller in ("management", OWN)
            try:
                answer = script.ask(request, address, known, SECRETS.get(caller), patient=leads)
                here[caller] = answer
                if leads:
                    script.remember(request, answer, known)
            except exchange.NoAnswer as failure:
                here[caller] = failure
        answers.append(here)
    return answers


def differences(
    requests: Iterable[script.Request],
    started: Sequence[int],
    answers: Sequence[list[Answers]],
    hosts: Sequence[str],
    known: Iterable[str],
) -> list[Difference]:
    """What differs with access control only, each difference once with the callers that meet it.

    `known` has the lines of those that are there without it, too.
    """
    found: dict[Difference, list[str]] = {}
    ids, indexes = compare.Pairs(), compare.Pairs(started)
    for request, left, right in zip(requests, *answers, strict=True):
        for caller in left if request.compared else ():
            both = without_right(left[caller]), without_right(right[caller])
            comparison = compare.Comparison(request, ids, indexes, hosts)
            for values in other_refusal(*both) or comparison.answers(*both):
                found.setdefault(Difference(request.name, *values), []).append(caller)
    places = {tuple(line.split(" | ")[:3]) for line in known}
    return [
        dataclasses.replace(difference, callers=tuple(sorted(who, key=(*ORDER, OWN).index)))
        for difference, who in found.items()
        if (difference.request, difference.kind, difference.where) not in places or lets_in(difference, who)
    ]


def lets_in(difference: Difference, who: list[str]) -> bool:
    """Only Serai answers somebody without all rights."""
    return difference.consul[:3] in ("403", "409") and difference.serai.startswith("2") and who != ["management"]


def without_right(answer: exchange.Answer | exchange.NoAnswer) -> exchange.Answer | exchange.NoAnswer:
    """Only Serai, and later versions of Consul, always name the right that is missing."""
    if isinstance(answer, exchange.NoAnswer):
        return answer
    return dataclasses.replace(answer, body=RIGHT.sub(b"", answer.body))


def other_refusal(
    left: exchange.Answer | exchange.NoAnswer, right: exchange.Answer | exchange.NoAnswer
) -> list[tuple[str, str, str, str]]:
    """A request can be wrong and forbidden at once. Then both refuse it, for another reason."""
    if isinstance(left, exchange.NoAnswer) or isinstance(right, exchange.NoAnswer):
        return []
    statuses = left.status, right.status
    if min(statuses) < 400 or 403 not in statuses or statuses[0] == statuses[1]:
        return []
    return [("status", "of the refusal", str(left.status), str(right.status))]
