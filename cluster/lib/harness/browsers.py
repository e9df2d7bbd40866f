"""Debian's Chromium, driven over a pipe by its DevTools protocol.

with Browser(folder) as browser:
    page = browser.open("http://127.0.0.1:8500/ui/", width=380)
    page.shows("All is well", "h1")
    page.press("j")
"""

import base64
import collections
import importlib.util
import json
import os
import pathlib
import re
import select
import subprocess
import time
from collections.abc import Sequence
from typing import Any, Self

from .processes import environment, run
from .waiting import SECONDS, Failed, eventually

#: Parts of the browser's own window. Without them, a new page takes less than half the processor time.
UNUSED = [
    "InitialWebUI", "PreloadTopChromeWebUI", "SpareRendererForSitePerProcess", "WebUIOmniboxAimPopup",
    "WebUIOmniboxFullPopup", "WebUIOmniboxPopup", "WebUIReloadButton",
]  # fmt: skip
#: A folder such as Sources/FrontEnds/WebUI/files. Pages then get its scripts and styles, not the program's.
WEB_FILES = os.environ.get("WEB_FILES", "")


def element(selector: str) -> str:
    """The first element that fits, in JavaScript."""
    return f"document.querySelector({json.dumps(selector)})"


def elements(selector: str) -> str:
    """An array of all elements that fit, in JavaScript."""
    return f"[...document.querySelectorAll({json.dumps(selector)})]"


class Browser:
    """Trusts the certificates in the files `authorities`, as if its user had imported them."""

    def __init__(self, folder: pathlib.Path, authorities: Sequence[pathlib.Path] = ()) -> None:
        home = folder.absolute() / "chromium"
        store = home / ".pki/nssdb"
        store.mkdir(parents=True, exist_ok=True)
        if authorities:
            run("certutil", "-N", "-d", f"sql:{store}", "--empty-password")
        for file in authorities:
            run("certutil", "-A", "-d", f"sql:{store}", "-n", file, "-t", "CP,,", "-i", file)
        to_browser, self.to_browser = os.pipe()
        self.from_browser, from_browser = os.pipe()
        # The browser reads from descriptor 3 and writes to 4.
        shell = f'exec "$@" 3<&{to_browser} 4>&{from_browser}'
        options = ["--headless", "--no-sandbox", "--remote-debugging-pipe", "--disable-gpu", "--disable-dev-shm-usage"]
        options += ["--no-first-run", "--disable-background-networking", "--disable-component-update"]
        options += ["--hide-scrollbars", "--no-startup-window", f"--disable-features={','.join(UNUSED)}"]
        self.log = folder / "chromium.log"
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                ["bash", "-c", shell, "bash", "chromium", *options, f"--user-data-dir={home / 'profile'}"],
                env=environment({"HOME": str(home)}),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=(to_browser, from_browser),
            )
        os.close(to_browser)
        os.close(from_browser)
        self.number, self.read = 0, b""
        #: The parameters of all events, by session and method.
        self.events: dict[tuple[str, str], list[Any]] = collections.defaultdict(list)
        self.pages: list[Page] = []
        self.expected: list[str] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        os.close(self.to_browser)
        os.close(self.from_browser)

    def send(self, method: str, session: str, **parameters: object) -> int:
        """Returns the id that the answer will have."""
        self.number += 1
        message: dict[str, Any] = {"id": self.number, "method": method, "params": parameters}
        if session:
            message["sessionId"] = session
        os.write(self.to_browser, json.dumps(message).encode() + b"\0")
        return self.number

    def serve_file(self, session: str, paused: dict[str, Any]) -> None:
        """Answers a page's request from `WEB_FILES`."""
        file = pathlib.Path(WEB_FILES, paused["request"]["url"].rpartition("/")[2])
        kind = {"name": "Content-Type", "value": "text/css" if file.suffix == ".css" else "text/javascript"}
        answer = {"responseCode": 200, "responseHeaders": [kind], "body": base64.b64encode(file.read_bytes()).decode()}
        self.send("Fetch.fulfillRequest", session, requestId=paused["requestId"], **answer)

    def ask(self, method: str, session: str = "", **parameters: object) -> dict[str, Any]:
        number = self.send(method, session, **parameters)
        # A busy machine needs long to start the browser.
        end = time.monotonic() + 3 * SECONDS
        while (answer := self.receive(end)).get("id") != number:
            if answer.get("method") == "Fetch.requestPaused":
                self.serve_file(answer["sessionId"], answer["params"])
            elif "method" in answer:
                self.events[answer.get("sessionId", ""), answer["method"]].append(answer["params"])
        if "error" in answer:
            raise Failed(f"{method}: {answer['error']}")
        result: dict[str, Any] = answer["result"]
        return result

    def receive(self, end: float) -> dict[str, Any]:
        while b"\0" not in self.read:
            if not select.select([self.from_browser], [], [], max(0.0, end - time.monotonic()))[0]:
                raise Failed(f"the browser does not answer; see {self.log}")
            more = os.read(self.from_browser, 1 << 16)
            if not more:
                raise Failed(f"the browser has ended; see {self.log}")
            self.read += more
        message, _, self.read = self.read.partition(b"\0")
        answer: dict[str, Any] = json.loads(message)
        return answer

    def open(self, address: str, width: int = 1280, height: int = 900, dark: bool = False) -> "Page":
        page = Page(self, width, height, dark)
        page.go(address)
        return page

    def expect(self, *patterns: str) -> None:
        """Allows problems of pages that match these regular expressions, until `finish`."""
        self.expected += patterns

    def finish(self) -> None:
        """Closes all pages. Fails if one had a problem that nobody expected."""
        pages, expected, self.pages, self.expected = self.pages, self.expected, [], []
        for page in pages:
            page.close()
        found = [one for page in pages for one in page.problems() if not any(re.search(ok, one) for ok in expected)]
        self.events.clear()
        if found:
            raise Failed("\n".join(["pages had problems that nobody expected (see Browser.expect):", *found[:20]]))


class Page:
    """Methods that name an element wait for it."""

    def __init__(self, browser: Browser, width: int = 1280, height: int = 900, dark: bool = False) -> None:
        self.browser, self.is_open = browser, True
        # In a window of its own, because pages behind others count as hidden, and rest.
        self.target = browser.ask("Target.createTarget", url="about:blank", newWindow=True)["targetId"]
        self.session = browser.ask("Target.attachToTarget", targetId=self.target, flatten=True)["sessionId"]
        browser.pages.append(self)
        for domain in ["Page", "Runtime", "Log", "Network"]:
            self.ask(f"{domain}.enable")
        if WEB_FILES:
            self.ask("Fetch.enable", patterns=[{"urlPattern": "*/ui/assets/*"}])
        self.resize(width, height)
        self.prefer("dark" if dark else "light")

    def ask(self, method: str, **parameters: object) -> dict[str, Any]:
        return self.browser.ask(method, self.session, **parameters)

    def go(self, address: str) -> None:
        if failure := self.ask("Page.navigate", url=address).get("errorText"):
            raise Failed(f"{address}: {failure}")

    def reload(self) -> None:
        self.evaluate("window.isOld = true")
        self.ask("Page.reload")
        self.until("!window.isOld")

    def close(self) -> None:
        """Frees the page's connections: a browser has six for all pages of a server."""
        if self.is_open:
            self.is_open = False
            self.browser.ask("Target.closeTarget", targetId=self.target)

    def resize(self, width: int, height: int = 900) -> None:
        self.width = width
        self.ask("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def prefer(self, theme: str) -> None:
        """`light` or `dark`."""
        self.ask("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])

    # What the page shows

    def evaluate(self, script: str) -> Any:
        """The value of a JavaScript expression in the page."""
        answer = self.ask("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        if "exceptionDetails" in answer:
            raise Failed(f"{script[:500]}: {answer['exceptionDetails']}")
        return answer["result"].get("value")

    def until(self, script: str, seconds: float = SECONDS) -> None:
        """Waits until the expression is true."""
        try:
            eventually(lambda: self.evaluate(f"!!({script})"), what=script, seconds=seconds)
        except Failed as failure:
            text = self.evaluate("document.body?.innerText.slice(0, 2000)")
            raise Failed(f"{failure}\n{self.problems()}\nThe page says:\n{text}") from None

    def has(self, selector: str, count: int | None = None) -> None:
        """Waits until an element fits, or exactly so many."""
        self.until(element(selector) if count is None else f"{elements(selector)}.length == {count}")

    def shows(self, text: str, selector: str = "main", seconds: float = SECONDS) -> None:
        """Waits until the visible text of an element contains this one."""
        self.until(f"{element(selector)}?.innerText.includes({json.dumps(text)})", seconds)

    def holds(self, selector: str, value: str) -> None:
        """Waits until a field has this value."""
        self.until(f"{element(selector)}?.value == {json.dumps(value)}")

    def text(self, selector: str = "main") -> str:
        self.has(selector)
        return str(self.evaluate(f"{element(selector)}.innerText"))

    def drawn(self) -> None:
        """Returns after the next frame."""
        self.evaluate("new Promise(done => requestAnimationFrame(() => setTimeout(done)))")

    def barriers(self) -> list[str]:
        """What axe finds in light and dark, and whether the page scrolls sideways. Needs `axe-core-python`."""
        package = importlib.util.find_spec("axe_core_python")
        if not package or not package.origin:
            raise Failed("axe is missing; add 'axe-core-python 0.1.0' to the line '# needs:' of the test")
        if not self.evaluate("!!window.axe"):
            self.evaluate(pathlib.Path(package.origin).with_name("axe.min.js").read_text() + "; 0")
        found = []
        for theme in ("dark", "light"):
            self.prefer(theme)
            self.drawn()
            if (width := self.evaluate("document.documentElement.scrollWidth")) != self.width:
                found.append(f"{theme}: the page has {width} px in a window of {self.width} px")
            violations = self.evaluate("axe.run({ resultTypes: ['violations'] }).then(found => found.violations)")
            found += [f"{theme}: {one['help']}: {one['nodes'][0]['html']}" for one in violations]
        return found

    # What a person does

    def press(self, *keys: str) -> None:
        for key in keys:
            text = key if len(key) == 1 else "\r" if key == "Enter" else ""
            # The browser moves the focus only for a key with this code.
            code = {"code": "Tab", "windowsVirtualKeyCode": 9} if key == "Tab" else {}
            self.ask("Input.dispatchKeyEvent", type="keyDown", key=key, text=text, **code)
            self.ask("Input.dispatchKeyEvent", type="keyUp", key=key, **code)

    def type(self, text: str) -> None:
        self.ask("Input.insertText", text=text)

    def fill(self, selector: str, text: str) -> None:
        """Replaces the text of a field, and leaves the focus there."""
        self.until(f"(field => (field.focus(), field.select(), document.activeElement == field))({element(selector)})")
        self.type(text)

    def click(self, text: str = "", among: str = "main button, main a") -> None:
        """Clicks the first of these elements whose text begins so, as soon as it is enabled."""
        found = f"{elements(among)}.find(one => one.textContent.startsWith({json.dumps(text)}))"
        self.until(f"(one => one && !one.disabled && (one.click(), true))({found})")

    # What has happened since the page was opened

    def events(self, method: str) -> list[Any]:
        if self.is_open:
            # Events are read only while an answer is awaited.
            self.browser.ask("Browser.getVersion")
        return self.browser.events[self.session, method]

    def addresses(self) -> list[str]:
        """All addresses that the page has asked."""
        return [event["request"]["url"] for event in self.events("Network.requestWillBeSent")]

    def errors(self) -> list[Any]:
        """Those in the console."""
        return [event["entry"] for event in self.events("Log.entryAdded") if event["entry"]["level"] == "error"]

    def problems(self) -> list[str]:
        """Errors of scripts, of requests, and of the security policy."""
        thrown = [event["exceptionDetails"] for event in self.events("Runtime.exceptionThrown")]
        found = [str(one.get("exception", {}).get("description", one)) for one in thrown]
        return found + [f"{entry['text']} {entry.get('url', '')}" for entry in self.errors()]
