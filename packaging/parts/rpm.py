"""The rpm package, made with rpmbuild from the files of the Debian package."""

import dataclasses
import os
import pathlib
import shutil
import subprocess
import tempfile

from . import contents, deb, tree
from .binary import Binary
from .source import Failure, Source
from .tree import Entry

LICENCES = "usr/share/licenses/serai/copyright"
# The files that have another place than on Debian.
MOVED = {
    "lib/systemd/system/serai.service": "usr/lib/systemd/system/serai.service",
    "usr/share/zsh/vendor-completions/_serai": "usr/share/zsh/site-functions/_serai",
    "usr/share/doc/serai/copyright": LICENCES,
}
MACROS = {
    # The files stay as they are.
    "__os_install_post": "%{nil}",
    "debug_package": "%{nil}",
    "_build_id_links": "none",
    # The first releases of RHEL 8 can't read zstd. 8 is SHA-256.
    "_binary_payload": "w6.gzdio",
    "_binary_filedigest_algorithm": "8",
    # Each build gives the same bytes.
    "_buildhost": "localhost",
    "use_source_date_epoch_as_buildtime": "1",
    "clamp_mtime_to_source_date_epoch": "1",
}


def line(entry: Entry) -> str:
    """For the list of files. Folders that other packages share are left out."""
    if entry.is_folder:
        return f"%dir /{entry.path}\n" if "serai" in entry.path.split("/") else ""
    if entry.path.startswith("etc/"):
        return f"%config(noreplace) /{entry.path}\n"
    return f"%license /{entry.path}\n" if entry.path == LICENCES else f"/{entry.path}\n"


def build(binary: Binary, source: Source, out: pathlib.Path) -> pathlib.Path:
    if not shutil.which("rpmbuild"):
        raise Failure("rpmbuild is missing: it comes with Debian's package rpm")
    files = [dataclasses.replace(file, path=MOVED.get(file.path, file.path)) for file in deb.entries(binary, source)]
    package = out / f"serai-{source.version}-1.{binary.needs.machine}.rpm"
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        (folder / "files").mkdir()
        tree.write(files, folder / "files", source.time)
        (folder / "list").write_text("".join(map(line, tree.with_folders(files))))
        macros = MACROS | {"_topdir": name, "serai_files": f"{name}/files", "serai_list": f"{name}/list"}
        macros |= {"serai_version": source.version, "serai_glibc": binary.needs.glibc}
        macros["serai_licences"] = contents.expression(binary.licences)
        command = ["rpmbuild", "-bb", "--target", f"{binary.needs.machine}-linux", str(deb.FILES / "serai.spec")]
        command += [f"--define={key} {value}" for key, value in macros.items()]
        # Another home keeps the user's own macros out.
        environment = os.environ | {"SOURCE_DATE_EPOCH": str(source.time), "HOME": name}
        result = subprocess.run(command, check=False, env=environment, capture_output=True, text=True)
        if result.returncode:
            raise Failure(f"rpmbuild failed:\n{result.stderr}")
        shutil.copyfile(folder / "RPMS" / binary.needs.machine / package.name, package)
    return package
