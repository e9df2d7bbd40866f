"""Draws the steps of a sequence. Few names make steps meet on the same rows."""

import dataclasses
import random
from typing import Any

#: The node that is asked has this name in each cluster.
HERE = "here"
SERVICES = {"a1": "a", "a2": "a", "b1": "b"}
CHECKS = ["c1", "c2", "service:a1", "service:b1"]
OUTSIDE = {"x": "192.0.2.1", "y": "192.0.2.2"}
KEYS = ["k/1", "k/2", "k/2/deep"]
SESSIONS = ["s1", "s2"]
STATUSES = ["passing", "passing", "warning", "critical"]


@dataclasses.dataclass(frozen=True)
class Step:
    """A request, or RELOAD with the services of the files, or RESTART. `<s1>` stands for the id of that session."""

    method: str
    path: str = ""
    body: Any = None
    is_misspelt: bool = False

    def __str__(self) -> str:
        return f"{self.method} {self.path} {'' if self.body is None else self.body}{' (misspelt)' * self.is_misspelt}"


class Dice(random.Random):
    def some(self, **fields: list[Any]) -> dict[str, Any]:
        """Each field is there half of the time."""
        return {name: self.choice(values) for name, values in fields.items() if self.random() < 0.5}

    def instance(self) -> dict[str, Any]:
        name = self.choice(list(SERVICES))
        return {"ID": name, "Name": SERVICES[name] if self.random() < 0.9 else "b"} | self.some(
            Port=[1, 2], Tags=[["v1"], ["v2", "v1"], []], Meta=[{"m": "1"}, {}], Address=["192.0.2.9"]
        )

    def ttl(self) -> dict[str, Any]:
        return {"TTL": "1h"} | self.some(Status=STATUSES)

    def registration(self) -> list[Step]:
        forms: list[dict[str, Any]] = [{}, {"Check": self.ttl()}, {"Checks": [self.ttl() | {"CheckID": "c1"}]}]
        checks = self.choice(forms)
        query = self.choice(["", "", "?replace-existing-checks=true"])
        return [Step("PUT", f"agent/service/register{query}", self.instance() | checks)]

    def registration_after_removal(self) -> list[Step]:
        """Agents repair a removal in the catalog at a time of their own. So no step ends between the two."""
        service = self.instance() | {"Check": self.ttl()}
        removal = {"Node": HERE, "ServiceID": service["ID"]}
        return [
            Step("PUT", "agent/service/register", service),
            Step("REPEAT", "catalog/deregister", [removal, service]),
        ]

    def at_the_agent(self) -> list[Step]:
        service, check = self.choice(list(SERVICES)), self.choice(CHECKS)
        flag = self.choice(["true", "false", "false"])
        return [
            self.choice([
                Step("PUT", f"agent/service/deregister/{service}"),
                Step("PUT", "agent/check/register", {"Name": check} | self.ttl() | self.some(ServiceID=list(SERVICES))),
                Step("PUT", f"agent/check/deregister/{check}"),
                Step("PUT", f"agent/check/update/{check}", {"Status": self.choice(STATUSES)}),
                Step("PUT", f"agent/check/{self.choice(['pass', 'warn', 'fail'])}/{check}"),
                Step("PUT", f"agent/service/maintenance/{service}?enable={flag}"),
                Step("PUT", f"agent/maintenance?enable={flag}"),
            ])
        ]  # fmt: skip

    def catalog_service(self) -> dict[str, Any]:
        service = self.instance()
        return {"Service": service.pop("Name")} | service

    def catalog_check(self) -> dict[str, Any]:
        check = self.choice(CHECKS[:2])
        return {"CheckID": check, "Name": check} | self.some(Status=STATUSES, ServiceID=list(SERVICES))

    def in_the_catalog(self) -> list[Step]:
        node = self.choice(list(OUTSIDE))
        if self.random() < 0.3:
            removal = {"Node": node} | self.some(ServiceID=list(SERVICES), CheckID=CHECKS[:2])
            return [Step("PUT", "catalog/deregister", removal)]
        rows = self.some(Service=[self.catalog_service()], Check=[self.catalog_check()], SkipNodeUpdate=[True, False])
        return [Step("PUT", "catalog/register", {"Node": node, "Address": OUTSIDE[node]} | rows)]

    def session(self) -> list[Step]:
        name = self.choice(SESSIONS)
        if self.random() < 0.3:
            return [Step("PUT", f"session/destroy/<{name}>")]
        body = {"Name": name, "LockDelay": "1ms", "NodeChecks": self.choice([[], ["c1"], ["c2"], ["serfHealth"]])}
        return [Step("PUT", "session/create", body | self.some(Behavior=["delete"], Node=list(OUTSIDE)))]

    def key(self) -> list[Step]:
        key, session = self.choice(KEYS), self.choice(SESSIONS)
        if self.random() < 0.25:
            return [Step("DELETE", f"kv/{key}{self.choice(['', '?recurse', '?cas=0', '?cas=1'])}")]
        query = self.choice(["", "?flags=7", "?cas=0", *[f"?acquire=<{session}>"] * 3, f"?release=<{session}>"])
        return [Step("PUT", f"kv/{key}{query}", self.randrange(3))]

    def operation(self) -> dict[str, Any]:
        node = self.choice(list(OUTSIDE))
        verbs = ["set", "cas", "get", "lock", "unlock", "check-session", "check-not-exists", "delete", "delete-tree"]
        key = {"Key": self.choice(KEYS), "Value": "MQ==", "Session": f"<{self.choice(SESSIONS)}>"}
        verb = self.choice(["set", "set", "get", "delete"])
        operations: list[dict[str, Any]] = [
            *[{"KV": key | {"Verb": self.choice(verbs)}}] * 3,
            {"Node": {"Verb": verb, "Node": {"Node": node, "Address": OUTSIDE[node]}}},
            {"Service": {"Verb": verb, "Node": node, "Service": self.catalog_service()}},
            {"Check": {"Verb": verb, "Check": self.catalog_check() | {"Node": node}}},
        ]
        return self.choice(operations)

    def transaction(self) -> list[Step]:
        return [Step("PUT", "txn", [self.operation() for _ in range(self.randint(1, 3))])]

    def wrong_field(self) -> list[Step]:
        """Misspells a field of another step, or adds one."""
        (step,) = self.choice([self.registration, self.in_the_catalog])()
        body, name = dict(step.body), self.choice([*step.body, "Extra"])
        wrong = self.choice([name[:-1], name + "s", name.replace("ID", "Name") + "_"]) if name in body else name
        body[wrong] = body.pop(name, "text")
        return [dataclasses.replace(step, body=body, is_misspelt=True)]

    def reload(self) -> list[Step]:
        fields = self.some(port=[1, 2], tags=[["v1"]], check=[{"ttl": "1h", "status": "passing"}])
        return [Step("RELOAD", body=self.choice([[], [{"id": "file", "name": "a"} | fields]]))]

    def restart(self) -> list[Step]:
        return [Step("RESTART")]

    def sequence(self, length: int) -> list[Step]:
        kinds = {
            self.registration: 8, self.registration_after_removal: 1, self.at_the_agent: 12, self.in_the_catalog: 8,
            self.session: 4, self.key: 6, self.transaction: 4, self.wrong_field: 0.3, self.reload: 1,
            self.restart: 0.3,
        }  # fmt: skip
        return [step for kind in self.choices(list(kinds), list(kinds.values()), k=length) for step in kind()]
