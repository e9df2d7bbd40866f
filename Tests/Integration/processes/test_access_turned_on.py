# takes: 120 s
# needs: envoy, previous
"""Access control is turned on in a running cluster, with the steps of docs/guides/access.md. No client notices.

The cluster starts with the released version. The first step upgrades it.
"""

import contextlib
import json
import re
import threading
import time

from failover import PATIENCE, Failover
from harness import OPEN, SERAI, Cluster, Load, Token, Workload, eventually, find_previous, listens, request, run

API, WEB, CALLS = 10000, 10001, 10010
#: The number of the agent is added to these ports.
SIDECARS, ADMINS = 10020, 10050
HEALTHY = re.compile(r"^Healthy: +true", re.MULTILINE)
#: Where the service `api` runs. An agent that stops takes its services out of the catalog, so there are two.
INSTANCES = {"api-2": 2, "api-3": 3}
SERVICES = {"web": 1, **INSTANCES}


# MARK: clients


def uses_keys(client, node):
    value = next(client.numbers)
    assert client.ask(node, "/v1/kv/app/number", "PUT", value).json() is True
    assert client.ask(node, "/v1/kv/app/number?raw").json() == value


def finds_service(client, node):
    assert client.ask(node, "/v1/health/connect/api?passing").json()


def finds_name(client, node):
    client.find(node, "api.service.consul")


def reads_metrics(client, node):
    assert "raft" in client.ask(node, "/v1/agent/metrics?format=prometheus").text


def call_api():
    answer = request(f"http://127.0.0.1:{CALLS}/", timeout=PATIENCE)
    assert answer.ok and answer.text == "api", answer
    return answer


# MARK: the steps of an operator


def serai(node, *words):
    """The command line of the version that the node runs."""
    return run(*node.program, *words, env=node.environment()).stdout


class Operator:
    def __init__(self, cluster, envoy):
        self.cluster, self.folder, self.envoy = cluster, cluster.folder, envoy
        self.sidecars = {}
        #: Whoever starts a proxy again interrupts its service. No call is made meanwhile.
        self.proxies_run = threading.Lock()

    def serai(self, *words):
        return serai(self.cluster.agent(1), *words)

    def call_api(self):
        with self.proxies_run:
            return call_api()

    def configure(self, acl):
        """Counts from the next start of each node."""
        for node in self.cluster.nodes:
            node.config["acl"] = node.config.get("acl", {}) | acl

    def restart_all(self):
        """The leader last, then the client agents."""
        peers = eventually(lambda: self.serai("operator", "raft", "list-peers"), lambda text: text.count("leader") == 1)
        leader = re.search(r"(server-\d)\b.*\bleader\b", peers)[1]
        for node in sorted(self.cluster.servers, key=lambda node: node.name == leader):
            eventually(lambda: self.serai("operator", "autopilot", "state"), HEALTHY.search, seconds=60)
            node.stop()
            node.start()
        for node in self.cluster.agents:
            node.stop()
            node.start()
            self.wait_for_instances()

    def wait_for_instances(self):
        eventually(
            lambda: self.cluster.servers[0].get("/v1/health/connect/api?passing"),
            lambda rows: len(rows) == len(INSTANCES),
            what="all instances of api are healthy",
            seconds=60,
        )

    def register(self, identity, **more):
        """`more` is the service's definition, in the form of configuration files."""
        node, file = self.cluster.agent(SERVICES[identity]), self.folder / f"{identity}.json"
        file.write_text(json.dumps({"service": {"id": identity, "address": node.host, **more}}))
        serai(node, "services", "register", file)

    def start_sidecar(self, name, *flags):
        """Without the operator's token."""
        node = self.cluster.agent(SERVICES[name])
        words = [*node.program, "connect", "envoy", f"-sidecar-for={name}", f"-envoy-binary={self.envoy}", *flags]
        words += [f"-admin-bind=127.0.0.1:{ADMINS + SERVICES[name]}", "--", "--concurrency", 1]
        self.sidecars[name] = self.cluster.spawn(f"{name}-sidecar", words, node.environment(Token()))

    def start_services(self):
        defaults = {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}
        self.cluster.agent(1).put("/v1/config", defaults)
        for name, agent in INSTANCES.items():
            check = {"tcp": f"127.0.0.1:{API}", "interval": "1s", "timeout": "5s"}
            sidecar = {"port": SIDECARS + agent}
            self.register(name, name="api", port=API, checks=[check], connect={"sidecar_service": sidecar})
        upstream = {"destination_name": "api", "local_bind_port": CALLS}
        sidecar = {"port": SIDECARS + 1, "proxy": {"upstreams": [upstream]}}
        self.register("web", name="web", port=WEB, connect={"sidecar_service": sidecar})
        self.serai("intention", "create", "web", "api")
        for name in SERVICES:
            self.start_sidecar(name)
        self.wait_for_instances()
        eventually(call_api, seconds=60)

    def keep(self, name, output):
        """The token that a command has shown."""
        return self.cluster.keep(re.search(r"(?m)^SecretID: +(\S+)$", output)[1], name)

    def create_token(self, name, *grants):
        return self.keep(name, self.serai("acl", "token", "create", "-description", name, *grants))

    def create_policy(self, name, rules):
        self.serai("acl", "policy", "create", "-name", name, "-rules", rules)
        return f"-policy-name={name}"

    def give_token_to_service(self, name, token):
        node, flag = self.cluster.agent(SERVICES[name]), f"-token-file={token.file}"
        serai(node, "services", "register", flag, self.folder / f"{name}.json")
        self.wait_for_instances()
        with self.proxies_run:
            self.sidecars[name].stop()
            self.start_sidecar(name, flag)
            # The next one may only stop when this one is back. Their checks look every ten seconds.
            eventually(lambda: listens(node.host, SIDECARS + SERVICES[name]), what="the sidecar listens", seconds=60)
            eventually(call_api, seconds=60)

    def hand_out(self, clients):
        app = self.create_policy("app", 'key_prefix "app/" { policy = "write" }')
        clients["keys"].token = self.create_token("app", app)
        rules = "".join(f'{kind}_prefix "" {{ policy = "read" }}\n' for kind in ("node", "service", "agent"))
        clients["metrics"].token = self.create_token("prometheus", self.create_policy("prometheus", rules))
        ports = self.create_policy("ports", 'agent_prefix "" { policy = "read" }')
        tokens = {name: self.create_token(name, "-service-identity", name, ports) for name in ("api", "web")}
        clients["discovery"].token = tokens["web"]
        for name in SERVICES:
            self.give_token_to_service(name, tokens[name.split("-")[0]])
        slots = {
            "dns": self.create_token("dns", "-templated-policy", "builtin/dns"),
            "config_file_service_registration": self.create_token("batch", "-service-identity", "batch"),
        }
        self.configure({"tokens": {slot: token.secret for slot, token in slots.items()}})
        for node in self.cluster.nodes:
            for slot, token in slots.items():
                serai(node, "acl", "set-agent-token", slot, f"@{token.file}")


def turn_on(operator, clients):
    cluster = operator.cluster
    # 1. Upgrade.
    for node in cluster.nodes:
        node.program = [SERAI]
    operator.restart_all()
    # 2. Turn it on, and allow everything. Agents notice at once what the servers think of a request.
    operator.configure({"enabled": True, "default_policy": "allow", "token_ttl": "1s"})
    operator.restart_all()
    # 3. Create the first token.
    cluster.operate_with(operator.keep("management", operator.serai("acl", "bootstrap")))
    # 4. Create tokens, and hand them out.
    operator.hand_out(clients)
    # 5. Deny what no rule allows.
    operator.configure({"default_policy": "deny"})
    operator.restart_all()


def test_no_request_fails_while_access_control_is_turned_on(folder, envoy):
    cluster = Cluster(folder, OPEN.sized(servers=3, agents=3), {"service": {"name": "batch", "port": 99}})
    for node in cluster.nodes:
        node.program = [find_previous()]
    operator, nodes = Operator(cluster, envoy), [*cluster.agents, *cluster.servers]
    clients = {
        "keys": Failover(nodes, uses_keys),
        "discovery": Failover(nodes, finds_service),
        "names": Failover(nodes, finds_name),
        "metrics": Failover(cluster.servers, reads_metrics),
    }
    loads = [Load(ask, name, pause=0.07) for name, ask in {**clients, "calls": operator.call_api}.items()]
    with cluster, Workload(API, lambda _: "api"), contextlib.ExitStack() as running:
        cluster.expect("could not leave the cluster")
        operator.start_services()
        for load in loads:
            running.enter_context(load)
        turn_on(operator, clients)
        # The clients go on until all that the nodes remembered of their tokens has expired.
        time.sleep(5)
        for node in cluster.nodes:
            assert node.ask("/v1/kv/app/number", token=Token()).status == 403
        services = set(operator.serai("catalog", "services").split())
        assert services >= {"api", "api-sidecar-proxy", "web", "web-sidecar-proxy", "batch"}
    assert min(load.count for load in loads) >= 50
