"""The model of Envoy's matchers, and of its changes to paths and headers."""

import re

from .world import Block, Call, Entries, at, entry


def text_matches(test: Block, value: str) -> bool:
    if test.get("Regex"):
        return bool(re.fullmatch(test["Regex"], value))
    comparisons = {"Exact": str.__eq__, "Prefix": str.startswith, "Suffix": str.endswith, "Contains": str.__contains__}
    for kind, compare in comparisons.items():
        if wanted := test.get(kind):
            pair = (value.lower(), wanted.lower()) if test.get("IgnoreCase") else (value, wanted)
            return bool(compare(*pair))  # type: ignore[operator]
    return True


def value_matches(test: Block, value: str | None) -> bool:
    """A missing header matches only an inverted `Present`."""
    if value is None:
        return bool(test.get("Present") and test.get("Invert"))
    return text_matches(test, value) != bool(test.get("Invert"))


def path_matches(http: Block, path: str) -> bool:
    test = {kind: http.get(f"Path{kind}") for kind in ("Exact", "Prefix", "Regex")}
    return text_matches({**test, "IgnoreCase": http.get("CaseInsensitive")}, path)


def matches(http: Block, call: Call) -> bool:
    """`http` has the form of a router's match."""
    return (
        path_matches(http, call.path)
        and call.method in [method.upper() for method in http.get("Methods") or [call.method]]
        and all(value_matches(test, call.header(test["Name"])) for test in at(http, "Header"))
        and all(value_matches(test, call.parameter(test["Name"])) for test in at(http, "QueryParam"))
    )


def normalized(entries: Entries, call: Call) -> Call | None:
    """Returns None for a rejected request."""
    settings = at(entry(entries, "mesh", "mesh"), "HTTP", "Incoming", "RequestNormalization")
    path, action = call.path, settings.get("PathWithEscapedSlashesAction")
    if "%2F" in path and action == "REJECT_REQUEST":
        return None
    if action == "UNESCAPE_AND_FORWARD":
        path = path.replace("%2F", "/")
    path = re.sub(r"/[^/]*/\.\./", "/", path).replace("/../", "/")
    return call.but(path=re.sub("/+", "/", path) if settings.get("MergeSlashes") else path)


def readings(http: Block, path: str) -> set[str]:
    """The paths that a service could take this one for. As in Consul, an expression gets no added slash."""
    found = {path}
    # A parser of URLs takes the first segment after `//` for a host.
    for one in (path, re.sub("^//+[^/]*", "", path)):
        plain = re.sub("/+", "/", re.sub(";[^/]*", "", one.replace("%2F", "/"))).lower()
        found |= {plain.rstrip("/"), plain if http.get("PathRegex") else plain.rstrip("/") + "/"}
    return found


def hides_dots(path: str) -> bool:
    return ".." in path.replace("%2F", "/").split("/")


def is_unclear(http: Block, path: str) -> bool:
    """True if an expression may cease to match as a service reads the path. One like a prefix does not."""
    # Differs: `//` and `%2F` in paths
    is_like_prefix = re.fullmatch(r"([\w/+]|\[[\w-]+\])*\.\*", http.get("PathRegex") or ".*")
    return not is_like_prefix and any(part in path for part in ("//", "%2F", ";"))


def rewritten(http: Block, new: str, call: Call) -> Call:
    if not new:
        return call
    if http.get("PathExact") or http.get("PathRegex"):
        return call.but(path=new)
    prefix = http.get("PathPrefix") or "/"
    rest = call.path[len(prefix) :]
    # Differs: rewritten prefixes
    if rest and prefix.endswith("/"):
        rest = "/" + rest
    return call.but(path=new.removesuffix("/") + rest if rest.startswith("/") else new + rest)


def changed(call: Call, *steps: Block) -> Call:
    """A `Set` replaces what earlier steps would write. Envoy skips empty values, so the header then stays as it is."""
    for place, step in enumerate(steps):
        for name in at(step, "Remove"):
            call = call.without(name)
        for name, value in at(step, "Add").items():
            call = call.adding(name, value)
        for name, value in at(step, "Set").items():
            if value and not any(name in at(later, "Set") for later in steps[place + 1 :]):
                call = call.setting(name, value)
    return call
