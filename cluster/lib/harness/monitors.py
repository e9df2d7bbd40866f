"""A real Prometheus with the files of cluster/monitoring."""

import pathlib
import re
import urllib.parse
from typing import Any

from .nodes import Node, Token
from .processes import ROOT, Process, free_port, run
from .waiting import Failed, eventually
from .web import request

MONITORING = ROOT / "cluster/monitoring"
#: Prometheus scrapes so many times as often as the files say, and its alerts wait and look back so many times less.
SPEED = 10
DURATION = re.compile(r"(?:(?<=for: )|(?<=interval: )|(?<=\[))(\d+)([sm])\b")


def find_prometheus() -> pathlib.Path:
    """The program; `promtool` is beside it. A test names `prometheus` in its `# needs:` line, too."""
    return pathlib.Path(run(ROOT / "scripts/fetch-debian", "prometheus", timeout=900).stdout.strip())


def hastened(text: str) -> str:
    return DURATION.sub(lambda found: f"{int(found[1]) * {'s': 1000, 'm': 60_000}[found[2]] // SPEED}ms", text)


def copy_files(folder: pathlib.Path, token: Token) -> None:
    """What an operator does with the files."""
    folder.mkdir(parents=True, exist_ok=True)
    for name in ("prometheus.yml", "alerts.yml"):
        (folder / name).write_text((MONITORING / name).read_text().replace("SERAI_TOKEN", token.secret))


class Prometheus:
    """Runs at `SPEED`, with `prometheus.yml` and `alerts.yml` of the folder. It finds its targets at `agent`."""

    def __init__(self, folder: pathlib.Path, agent: Node) -> None:
        config, rules = folder / "prometheus.yml", folder / "alerts.yml"
        text = config.read_text().replace("/run/serai/ca.pem", str(agent.ca_file))
        config.write_text(hastened(text.replace("127.0.0.1:", f"{agent.client_host}:")))
        rules.write_text(hastened(rules.read_text()))
        self.address = f"127.0.0.1:{free_port()}"
        flags = [
            f"--config.file={config}",
            f"--storage.tsdb.path={folder}/data",
            f"--web.listen-address={self.address}",
        ]
        self.process = Process([find_prometheus(), *flags], folder / "prometheus.log")
        try:
            eventually(lambda: self.ask("rules")["groups"], what="Prometheus has read its rules")
        except Failed:
            self.process.kill()
            raise

    def ask(self, path: str, **parameters: str) -> Any:
        answer = request(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        if not answer.ok:
            raise Failed(f"Prometheus: {path} {parameters}: {answer}")
        return answer.json()["data"]

    def query(self, expression: str) -> list[tuple[dict[str, str], float]]:
        return [(row["metric"], float(row["value"][1])) for row in self.ask("query", query=expression)["result"]]

    def rules(self) -> list[dict[str, Any]]:
        return [rule for group in self.ask("rules")["groups"] for rule in group["rules"]]

    def firing(self) -> list[dict[str, str]]:
        """The labels of each alert that fires."""
        return [alert["labels"] for alert in self.ask("alerts")["alerts"] if alert["state"] == "firing"]

    def targets(self, job: str) -> dict[str, str]:
        """By instance: `up`, or else what is wrong."""
        found = [target for target in self.ask("targets")["activeTargets"] if target["labels"]["job"] == job]
        return {target["labels"]["instance"]: target["lastError"] or target["health"] for target in found}
