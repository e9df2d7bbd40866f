"""Services beside each agent whose checks always pass, while the servers have faults. No server may ever show them or their
nodes as critical. After the faults, one of them fails, and no node may return it any more.
"""
import http.client
import json
import socket
import threading
import time

import clients

PORT, INTERVAL = 9000, 1
#: After a check's interval, until nobody names the instance any more, neither over HTTP nor by DNS.
PATIENCE = 1


class Vigil:
    def __init__(self, run):
        self.run = run
        self.threads, self.listeners, self.over = [], {}, threading.Event()

    def start(self):
        for agent in self.run.cluster.agents:
            # No process needs to answer the check, because the kernel accepts the connections.
            self.listeners[agent.name] = self.run.network.socket_of(
                agent.name, lambda: socket.create_server(("127.0.0.1", PORT), backlog=512))
            self.spawn(self.empty, self.listeners[agent.name])
            body = {"Name": "steady", "Port": PORT, "Check": {
                "TCP": f"127.0.0.1:{PORT}", "Interval": f"{INTERVAL}s", "Timeout": "10s", "Status": "passing"}}
            status, _, text = agent.ask("/v1/agent/service/register", "PUT", json.dumps(body), timeout=15)
            if status != 200:
                raise RuntimeError(f"a service can't be registered at {agent.name}: {status} {text[:200]}")
        for server in self.run.cluster.servers:
            self.spawn(self.watch, server)

    def spawn(self, work, *words):
        self.threads.append(threading.Thread(target=work, args=words, daemon=True))
        self.threads[-1].start()

    def empty(self, listener):
        listener.settimeout(1)
        while not self.over.is_set():
            try:
                listener.accept()[0].close()
            except TimeoutError:
                continue
            except OSError:
                return

    def watch(self, server):
        """Checks what this server returns, whatever its own state is."""
        names = {agent.name for agent in self.run.cluster.agents}
        while not self.over.wait(0.2):
            asked = time.monotonic()
            try:
                status, _, text = server.ask("/v1/health/state/critical?stale", timeout=2)
                rows = json.loads(text) if status == 200 else []
            except (OSError, ValueError, http.client.HTTPException):
                continue
            with self.run.lock:
                self.run.facts["looks at healthy nodes"] += status == 200
            for row in rows:
                if row["Node"] in names and asked > self.run.excused.get(row["Node"], 0):
                    self.run.complain(f"{server.name} shows {row['CheckID']} on {row['Node']} as critical: {row['Output'][:100]}")
                    return

    def settle(self):
        self.over.set()
        for thread in self.threads:
            thread.join(5)
        ill = self.run.cluster.agents[0]
        self.listeners[ill.name].close()
        began = time.monotonic()
        left = {node.name: node for node in self.run.members() + self.run.cluster.agents}
        while left and time.monotonic() < began + INTERVAL + PATIENCE:
            for name, node in list(left.items()):
                found = node.read("/v1/health/service/steady?passing")
                if found is not None and ill.name not in {row["Node"]["Node"] for row in found} and not self.names(node, ill):
                    del left[name]
            time.sleep(0.05)
        with self.run.lock:
            self.run.facts["an ill service is left out by all, ms"] = round(1000 * (time.monotonic() - began))
        if left:
            self.run.complain(f"{INTERVAL + PATIENCE} s after it fell ill a service was still healthy for {', '.join(left)}")

    @staticmethod
    def names(node, ill):
        """True if the DNS of the node returns the address of the failed service, or does not answer."""
        try:
            with socket.create_connection((node.address, 8600), timeout=1) as connection:
                return ill.address in clients.look_up(connection, "steady.service.consul", 1)[1]
        except (OSError, EOFError):
            return True

    def shortfalls(self, seconds):
        if self.run.facts["looks at healthy nodes"] < seconds:
            yield f"{self.run.facts['looks at healthy nodes']} looks at healthy nodes, at least {seconds} are needed"

    def end(self):
        self.kill()

    def kill(self):
        self.over.set()
        for listener in self.listeners.values():
            listener.close()
