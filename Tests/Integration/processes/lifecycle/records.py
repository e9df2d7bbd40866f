"""The kinds of stored records: the tables of a snapshot, and the kinds of documents."""

import contextlib
import re
import sqlite3

from harness import ROOT

from .deployment import Deployment
from .tables import USES

#: The kinds that no use can have yet, by the reason.
EXCUSED = {
    "they are bookkeeping, which no client reads": [
        "snapshot", "registry_meta", "hash_marks", "restore_staging", "restore_chunks",
    ],
    "the traffic checks that a write is applied once": ["dedup_clients", "dedup_results"],
    "only an operation writes it, and remove_and_replace_server uses it": ["revoked_nodes"],
    "only an operation writes it, and restore_into_new_servers uses it": ["founding"],
    "they need Consul": ["migration", "migration-session", "imported-index"],
    "it needs a Vault that fails": ["connect-ca-trouble"],
    "it needs data of version 0.2.0": ["sealing"],
    "they are kinds of services, not of documents": ["connect-proxy", "mesh-gateway"],
}  # fmt: skip


def used() -> set[str]:
    return {kind for use in USES.values() for kind in use.records}


def known() -> set[str]:
    return used().union(*EXCUSED.values())


def in_source() -> set[str]:
    """Finds a document kind by the name of its constant. `in_snapshot` also finds those that are named otherwise."""
    sources = ROOT / "Sources"
    found = set(re.findall(r"CREATE TABLE (\w+)", (sources / "State/Storage/SnapshotSchema.swift").read_text()))
    entries = (sources / "Mesh/MeshPolicy/ConfigEntry.swift").read_text().partition("enum Kind")[2].partition("\n\n")[0]
    found |= {text or name for name, text in re.findall(r'case (\w+)(?: = "(.+)")?', entries)}
    for file in sources.rglob("*.swift"):
        found.update(re.findall(r'static let (?:kind|\w+Kind)(?:: String)? =\s+"([\w-]+)"', file.read_text()))
    return found


def in_snapshot(site: Deployment) -> set[str]:
    """The tables with rows, and the kinds of which a document was ever written."""
    file = site.folder / "records.snap"
    site.any_server().serai("snapshot", "save", file)
    with contextlib.closing(sqlite3.connect(file)) as snapshot:
        tables = [name for (name,) in snapshot.execute("SELECT name FROM sqlite_master WHERE type = 'table'")]
        keys = snapshot.execute("SELECT key FROM registry_meta WHERE key LIKE 'document%/%'").fetchall()
        filled = {name for name in tables if snapshot.execute(f"SELECT 1 FROM {name}").fetchone()}
    return filled | {key.split("/")[1] for (key,) in keys}
