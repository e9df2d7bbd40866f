"""Makes the manual pages from the help of the commands: one for `serai`, and one for each command."""

import datetime
import re
from collections.abc import Callable

from .source import Source
from .tree import Entry

# Returns the help of a command.
Help = Callable[..., str]
# The width of the help's lines.
WIDTH = 80


def escaped(text: str) -> str:
    text = text.replace("\\", "\\e").replace("-", "\\-")
    # In a manual page, a line that begins with these characters would be an instruction.
    return re.sub(r"^([.'])", r"\\&\1", text)


def listed(text: str, heading: str) -> dict[str, str]:
    """The lines `name    what it does` below a heading."""
    return dict(re.findall(r"(?m)^    (\S+) +(\S.*)$", text.partition(f"{heading}\n")[2]))


# Two spaces, a flag, an argument or a subcommand, and its meaning on the same line or on the next lines.
TERM = re.compile(r"  (-[\w-]+(?:, -[\w-]+)*(?: <[^>]*>)?|<[^>]*>|\S+)(?: +(\S.*))?")
# The heading of flags that nearly every subcommand has. Each page shows them once.
SHARED = "HTTP API"


def body(text: str) -> list[str]:
    """Converts the headings, terms and paragraphs of a help text."""
    lines: list[str] = []
    before, in_list = "", False
    for line in text.splitlines():
        heading = re.fullmatch(r"([A-Z][A-Z ]*[A-Z]):(?: (.*))?", line)
        term = TERM.fullmatch(line)
        if heading:
            in_list = heading[1] not in ("OVERVIEW", "USAGE", "EXAMPLES")
            lines += [f".SS {heading[1].capitalize()}"] if heading[1] != "OVERVIEW" else []
            lines += [escaped(heading[2])] if heading[2] else []
        elif term and (in_list or term[1].startswith("-")):
            lines += [".TP", f"\\fB{escaped(term[1])}\\fR", *([escaped(term[2])] if term[2] else [])]
        elif not line:
            lines.append(".PP")
        else:
            # If the next word would have fitted, the line break is intended.
            if not in_list and before and len(before) + 1 + len(line.split()[0]) <= WIDTH:
                lines.append(".br")
            lines.append(escaped(line.strip()))
        before = line
    return lines


def page(name: str, summary: str, sections: dict[str, list[str]], source: Source) -> Entry:
    date = datetime.datetime.fromtimestamp(source.time, datetime.UTC).strftime("%Y-%m-%d")
    lines = [f'.TH {name.upper()} 1 {date} "Serai {source.version}" "Serai"', ".SH NAME"]
    lines.append(f"{escaped(name)} \\- {escaped(summary)}")
    for heading, text in sections.items():
        lines += [f".SH {heading}", *text]
    return Entry(f"{name}.1", ("\n".join(lines) + "\n").encode())


def pages(ask: Help, source: Source) -> list[Entry]:
    commands = listed(ask("-help"), "Available commands are:")
    overview: list[str] = []
    found = []
    for command, summary in commands.items():
        overview += [".TP", f"\\fBserai\\-{escaped(command)}\\fR(1)", escaped(summary)]
        sections: dict[str, list[str]] = {}
        shared: list[str] = []
        # Subcommands can have subcommands.
        open_ones = [[command]]
        while open_ones:
            words = open_ones.pop(0)
            text = ask(*words, "-help")
            if verbs := listed(text, "Subcommands:"):
                open_ones = [[*words, verb] for verb in verbs] + open_ones
                continue
            before, heading, after = text.partition(f"\n{SHARED}:\n")
            flags, _, rest = after.partition("\n\n")
            shared = body(f"{SHARED}:\n{flags}")[1:] if heading else shared
            sections[" ".join(words).upper() if len(words) > 1 else "DESCRIPTION"] = body(before + "\n" + rest)
        if shared:
            sections[f"{SHARED} FLAGS"] = shared
        found.append(page(f"serai-{command}", summary, sections, source))
    sections = {
        "SYNOPSIS": ["\\fBserai\\fR \\fIcommand\\fR [flags] [arguments]"],
        "DESCRIPTION": [
            "Keeps track of which services run where, whether they are healthy, and what they should know.",
            "Called as \\fBconsul\\fR it answers the same. Write flags with one dash or two, before the arguments.",
        ],
        "COMMANDS": overview,
        "FILES": [
            *(".TP", "/etc/serai.d", "Configuration of the agent that systemd starts."),
            *(".TP", "/var/lib/serai", "Its data."),
        ],
    }
    return [page("serai", "service catalog, health checks, keys and service mesh", sections, source), *found]
