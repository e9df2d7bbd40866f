"""Runs OpenTofu with the provider `hashicorp/consul`. It asks no registry, so it works in a closed network.

    tofu = Tofu(folder, node.environment(token))
    tofu.write('resource "consul_node" "db" { … }')
    tofu.init()
    tofu.apply()
    assert tofu.plan() == []

A test needs the line `# needs: tofu, terraform-provider-consul`.
"""

import functools
import itertools
import json
import pathlib
import platform
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from .processes import find_program, run
from .waiting import Failed

#: The mirror offers each provider under this version, also if a variable such as `TERRAFORM_PROVIDER_CONSUL` names
#: another copy.
PROVIDER_VERSIONS = {"consul": "2.23.0", "vault": "5.9.0"}
#: OpenTofu completes `hashicorp/consul` with the first, Terraform with the second.
REGISTRIES = ("registry.opentofu.org", "registry.terraform.io")
#: The actions of a plan that change nothing.
NO_CHANGE = (["no-op"], ["read"])

program = functools.cache(find_program)


def differences(before: object, after: object, path: str) -> Iterator[str]:
    """One line for each innermost value that differs."""
    if isinstance(before, dict) and isinstance(after, dict):
        for key in sorted(before.keys() | after.keys()):
            yield from differences(before.get(key), after.get(key), f"{path}.{key}")
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for number, (old, new) in enumerate(zip(before, after, strict=True)):
            yield from differences(old, new, f"{path}[{number}]")
    elif before != after:
        yield f"{path}: {json.dumps(before)} -> {json.dumps(after)}"


class Tofu:
    """`folder` has the `.tf` files, and gets the state. The provider takes its address and token from `environment`."""

    def __init__(
        self,
        folder: pathlib.Path,
        environment: Mapping[str, str] | None = None,
        providers: Sequence[str] = ("consul",),
    ) -> None:
        self.folder = folder.absolute()
        home = self.folder / ".home"
        machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
        for registry, name in itertools.product(REGISTRIES, providers):
            package = home / f"mirror/{registry}/hashicorp/{name}/{PROVIDER_VERSIONS[name]}/linux_{machine}"
            package.mkdir(parents=True, exist_ok=True)
            link = package / f"terraform-provider-{name}_v{PROVIDER_VERSIONS[name]}"
            link.unlink(missing_ok=True)
            link.symlink_to(program(f"terraform-provider-{name}"))
        # Without a block `direct`, the mirror is the only source.
        mirror = json.dumps(str(home / "mirror"))
        (home / "tofurc").write_text(f"provider_installation {{\n  filesystem_mirror {{ path = {mirror} }}\n}}\n")
        #: A change counts from the next command. `TF_VAR_name` sets a variable.
        self.environment = {
            "HOME": str(home),
            "TF_CLI_CONFIG_FILE": str(home / "tofurc"),
            "TF_IN_AUTOMATION": "1",
            "TF_INPUT": "0",
            "CHECKPOINT_DISABLE": "1",
            # The provider listens on a socket in this folder, and the path of a socket has at most 107 bytes.
            "TMPDIR": "/tmp",
            **(environment or {}),
        }

    def write(self, configuration: str | Mapping[str, Any], name: str = "main") -> None:
        """Writes text as `NAME.tf`, and a mapping as `NAME.tf.json`."""
        if isinstance(configuration, str):
            (self.folder / f"{name}.tf").write_text(configuration)
        else:
            (self.folder / f"{name}.tf.json").write_text(json.dumps(configuration, indent=1))

    def run(self, command: str, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs any command, such as `run("state rm", address)`."""
        start = [program("tofu"), f"-chdir={self.folder}", *command.split(), "-no-color"]
        return run(*start, *words, env=self.environment, check=check, timeout=400)

    def init(self) -> None:
        """Call it once, when the configuration names the provider or one of its resources."""
        self.run("init")

    def apply(self, *words: object) -> str:
        """Returns the output."""
        return self.run("apply", "-auto-approve", *words).stdout

    def destroy(self, *words: object) -> str:
        """Returns the output."""
        return self.run("destroy", "-auto-approve", *words).stdout

    def plan(self, *words: object) -> list[str]:
        """What `apply` would change, such as `update consul_node.db.address: "10.0.0.1" -> "10.0.0.2"`.

        It is empty if nothing would change. An import without a change of the resource does not count.
        """
        saved = self.folder / ".home/plan"
        done = self.run("plan", "-detailed-exitcode", f"-out={saved}", *words, check=False)
        if done.returncode == 0:
            return []
        if done.returncode != 2:
            raise Failed(f"tofu plan in {self.folder}: exit status {done.returncode}: {done.stderr or done.stdout}")
        plan = json.loads(self.run("show", "-json", saved).stdout)
        changes = {row["address"]: row["change"] for row in plan.get("resource_changes", [])}
        changes |= {f"output.{name}": change for name, change in plan.get("output_changes", {}).items()}
        lines: list[str] = []
        for address, change in changes.items():
            if change["actions"] not in NO_CHANGE:
                what = f"{'+'.join(change['actions'])} {address}"
                lines += list(differences(change["before"], change.get("after"), what)) or [what]
        return lines

    def import_all(self, ids: Mapping[str, str]) -> list[str]:
        """Imports all these addresses by their ids, into a state that does not have them yet.

        Returns what `plan` says of the import: the fields that differ from the configuration. Only if it says
        nothing, the import is applied.
        """
        self.write({"import": [{"to": address, "id": name} for address, name in ids.items()]}, "imports")
        try:
            changes = self.plan()
            if not changes:
                self.run("apply", self.folder / ".home/plan")
            return changes
        finally:
            (self.folder / "imports.tf.json").unlink()

    def state(self) -> dict[str, dict[str, Any]]:
        """The attributes of all resources and data sources by address. Reads the local state, and runs no program."""
        found = {}
        for resource in self.stored()["resources"]:
            parts = [resource.get("module"), resource["mode"] == "data" and "data", resource["type"], resource["name"]]
            for instance in resource["instances"]:
                index = f"[{json.dumps(instance['index_key'])}]" if "index_key" in instance else ""
                found[".".join(part for part in parts if part) + index] = instance["attributes"]
        return found

    def outputs(self) -> dict[str, Any]:
        """The values by name, also the sensitive ones."""
        return {name: output["value"] for name, output in self.stored()["outputs"].items()}

    def stored(self) -> Any:
        return json.loads((self.folder / "terraform.tfstate").read_text())

    def schema(self) -> Any:
        """Of the provider, with the keys `resource_schemas` and `data_source_schemas`."""
        (found,) = json.loads(self.run("providers schema", "-json").stdout)["provider_schemas"].values()
        return found
