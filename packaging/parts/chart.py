"""The Helm chart, with the version of the image. `helm package` would write other bytes each time."""

import pathlib
import re

from . import tree
from .source import ROOT, Failure, Source
from .tree import Entry

CHART = ROOT / "packaging/helm"


def build(source: Source, out: pathlib.Path) -> pathlib.Path:
    files = {str(path.relative_to(CHART)): path.read_bytes() for path in CHART.rglob("[!.]*") if path.is_file()}
    about = files.get("Chart.yaml", b"").decode()
    for key, value in (("version", source.version), ("appVersion", source.tag)):
        about, count = re.subn(rf"^{key}:.*$", f'{key}: "{value}"', about, flags=re.MULTILINE)
        if count != 1:
            raise Failure(f"{CHART}/Chart.yaml needs one line that begins with `{key}:`")
    files |= {"Chart.yaml": about.encode(), "LICENSE": (ROOT / "LICENSE").read_bytes()}
    entries = [Entry(f"serai/{name}", data) for name, data in files.items()]
    chart = out / f"serai-{source.version}.tgz"
    chart.write_bytes(tree.compressed(tree.tar(entries, source.time)))
    return chart
