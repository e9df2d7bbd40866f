"""The program in all packages. It is linked from the release build and contains all libraries except glibc."""

import gzip
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

from . import contents, elf, manual, sysroot, tree
from .source import ROOT, Failure, Source
from .tree import Entry

# Libraries of Swift that a static link needs. Objects that were compiled for shared libraries don't name them.
# The rest of Foundation is left out, because it brings ICU's data. So the link fails if any module or package uses it.
FOUNDATION = ["FoundationEssentials", "_FoundationCollections", "_FoundationCShims"]
SWITCHED = ["hypot", "hypotf"]
# The only shared libraries that the program may need. A static libgcc would not help: when Swift ends the main thread,
# glibc loads the shared one.
EXPECTED = {"libc.so.6", "libm.so.6", "libpthread.so.0", "libdl.so.2", "librt.so.1", "libutil.so.1"}
EXPECTED |= {"libgcc_s.so.1", "ld-linux-x86-64.so.2", "ld-linux-aarch64.so.1"}
# This section of the program lists its libraries. So the list is still true when another machine packages it.
LICENCES = ".serai.licences"


class Binary:
    """The program to package. It must run on this machine, because it prints the text of its manual."""

    def __init__(self, path: pathlib.Path) -> None:
        self.path = path.resolve()
        try:
            self.data = path.read_bytes()
        except OSError as error:
            raise Failure(f"{self.path} can't be read: {error.strerror}") from error
        try:
            self.needs = elf.read(self.data)
        except ValueError as error:
            raise Failure(f"{path} can't be packaged: {error}") from error
        if unexpected := sorted(set(self.needs.libraries) - EXPECTED):
            raise Failure(f"{path} needs {', '.join(unexpected)}; `packaging/build binary` makes one that does not")
        if not (licences := elf.section(self.data, LICENCES)):
            raise Failure(f"{path} does not list its libraries; `packaging/build binary` makes one that does")
        self.licences = gzip.decompress(licences)

    def ask(self, *words: str) -> str:
        """What the program prints, independent of the language and the terminal here.

        A command that is not offered answers even the question for help with an error, which says why.
        """
        plain = {"PATH": os.environ.get("PATH", ""), "LC_ALL": "C.UTF-8", "COLUMNS": "100"}
        answer = subprocess.run([self.path, *words], env=plain, capture_output=True, text=True, check=False)
        if answer.returncode and (words[-1] != "-help" or not answer.stderr):
            raise Failure(f"`{self.path} {' '.join(words)}` ended with {answer.returncode}: {answer.stderr.strip()}")
        return answer.stdout or answer.stderr

    def manual(self, source: Source) -> list[Entry]:
        return manual.pages(self.ask, source)

    def completions(self, shell: str) -> bytes:
        return self.ask("completion", shell).encode()


def run(*command: str | pathlib.Path, captured: bool = False) -> str:
    """Returns the output if `captured`. Otherwise shows it, because Swift prints errors to standard output."""
    out = subprocess.PIPE if captured else sys.stderr
    try:
        return subprocess.run(command, check=True, stdout=out, text=True, cwd=ROOT).stdout or ""
    except OSError as error:
        raise Failure(f"{command[0]} can't be run: {error.strerror}; Swift 6.3 and binutils are needed") from error
    except subprocess.CalledProcessError as error:
        raise Failure(f"{command[0]} failed, see above") from error


def archives() -> list[pathlib.Path]:
    """The paths of the static libraries that don't belong to Swift."""
    found = []
    for name, (_, _, package) in contents.ARCHIVES.items():
        path = pathlib.Path(run("clang", f"-print-file-name={name}", captured=True).strip())
        if not path.is_absolute():
            raise Failure(f"{name} is missing: it comes with Debian's package {package}")
        found.append(path)
    return found


def without_unwinding(objects: pathlib.Path, folder: pathlib.Path) -> pathlib.Path:
    """Copies Swift's objects without their tables for unwinding, which take 7 MB. Returns the new list of objects.

    Swift throws without unwinding, and debuggers follow its frame pointers. Objects of C and C++ keep their tables.
    """
    paths = shlex.split(objects.read_text())
    for number, path in enumerate(paths):
        if path.endswith(".swift.o"):
            paths[number] = str(folder / f"{number}.o")
            run("objcopy", "--strip-debug", "--remove-section=.eh_frame", path, paths[number])
    listed = folder / "objects"
    listed.write_text("\n".join(map(shlex.quote, paths)))
    return listed


def runtime_without_unwinding(folder: pathlib.Path) -> list[str]:
    """The same for Swift's own libraries. Returns the copies. The linker takes a symbol from the first that has it."""
    folder.mkdir()
    found = json.loads(run("swiftc", "-print-target-info", "-static-stdlib", captured=True))
    place = pathlib.Path(found["paths"]["runtimeLibraryPaths"][0])
    for name in ("swift_StringProcessing", "swift_RegexParser", "FoundationEssentials", "_FoundationCollections"):
        run("objcopy", "--remove-section=.eh_frame", place / f"lib{name}.a", folder / f"lib{name}.a")
    # The other objects of these are C++.
    for name, member in (("swiftCore", "Swift.o"), ("swift_Concurrency", "_Concurrency.o")):
        archive = shutil.copy(place / f"lib{name}.a", folder)
        run("ar", "x", f"--output={folder}", archive, member)
        run("objcopy", "--remove-section=.eh_frame", folder / member)
        run("ar", "rD", archive, folder / member)
    return sorted(map(str, folder.glob("*.a")))


def glibc_options(root: pathlib.Path, folder: pathlib.Path) -> list[str]:
    """Makes swiftc take glibc from `root`, and GCC's files from this machine. The linker searches `folder`."""
    gcc = pathlib.Path(run("clang", "-print-file-name=libgcc.a", captured=True).strip()).resolve().parent
    options = [f"--sysroot={root}", f"-B{root}/usr/lib64", f"--gcc-install-dir={gcc}"]
    # This machine's libgcc_s needs a newer glibc. The program will load that of its own machine.
    shutil.copy(run("clang", "-print-file-name=libgcc_s.so.1", captured=True).strip(), folder)
    options.append("-Wl,--allow-shlib-undefined")
    words = [word for option in options for word in ("-Xclang-linker", option)]
    return [*words, f"-L{root}/usr/lib64", f"-L{root}/lib64"]


def licences(objects: pathlib.Path) -> bytes:
    swift = json.loads(run("swiftc", "-print-target-info", captured=True))
    version = re.search(r"Swift version (\S+)", swift["compilerVersion"])
    toolchain = pathlib.Path(swift["paths"]["runtimeResourcePath"]).parents[1]
    return contents.describe(objects, archives(), version[1] if version else contents.UNKNOWN, toolchain).encode()


def link(build: pathlib.Path, out: pathlib.Path, keeps_symbols: bool = False) -> Binary:
    """Links the objects of the release build again, in seconds. A separate static build would take half an hour."""
    objects = build / "serai.product/Objects.LinkFileList"
    if not objects.exists():
        raise Failure(f"there is no release build in {build}: run `make build`")
    glibc = sysroot.find()
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        for path in archives():
            # In this folder there are no shared libraries of the same name, which the linker would prefer.
            (folder / path.name).symlink_to(path.resolve())
        older = folder / "older-glibc.o"
        run("clang", "-O2", "-fPIC", "-c", ROOT / "packaging/files/older-glibc.c", "-o", older)
        # The C library must use the program's malloc, too, or each would free the other's blocks. Swift hides the
        # symbols of all archives from it, so this one becomes an object first.
        allocator = folder / "jemalloc.o"
        run("ld", "-r", "--whole-archive", folder / "libjemalloc_pic.a", "-o", allocator)
        libraries = ["--start-group", *(f"-l{name}" for name in FOUNDATION), "--end-group"]
        # Functions with the same instructions become one, which saves 1.6 MB. Data keeps its addresses.
        options = [*libraries, "--gc-sections", "--icf=all", "-O2", "--no-export-dynamic", "--build-id=sha1"]
        options += [f"--wrap={name}" for name in SWITCHED]
        # SwiftPM gives the main function this name, because tests have their own.
        options.append("--defsym=main=serai_main")
        linker = [word for option in options for word in ("-Xlinker", option)]
        inputs = [f"@{without_unwinding(objects, folder)}", str(older), str(allocator)]
        inputs += runtime_without_unwinding(folder / "runtime")
        command = ["swiftc", "-static-stdlib", "-use-ld=lld", f"-L{folder}", *inputs, *linker]
        command += glibc_options(glibc, folder) if glibc else []
        binary = out / "serai"
        try:
            run(*command, "-o", binary)
        except Failure as failure:
            advice = ". If this machine's libraries need a newer glibc, build on Debian 12, or set SERAI_SYSROOT=none"
            raise Failure(f"{failure}{advice if glibc else ''}") from failure
        if not {"malloc", "free"} <= set(run("nm", "--dynamic", "--defined-only", binary, captured=True).split()):
            raise Failure(f"{binary} hides its malloc from the C library, and would crash: use Swift 6.3's own lld")
        if not keeps_symbols:
            run("strip", binary)
        # Assertions in C contain the paths of source files. Remove the part that belongs to this machine.
        data = binary.read_bytes()
        for place in {str(objects.resolve().parents[3]), str(ROOT)}:
            data = data.replace(f"{place}/".encode(), b"/" * (len(place.encode()) + 1))
        binary.write_bytes(data)
        (folder / "licences").write_bytes(tree.compressed(licences(objects)))
        run("objcopy", f"--add-section={LICENCES}={folder}/licences", binary)
    program = Binary(binary)
    if not glibc:
        print(f"This program needs glibc {program.needs.glibc} or newer. {sysroot.ADVICE}.", file=sys.stderr)
    return program
