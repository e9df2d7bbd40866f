"""Serai's web interface in a browser."""

import json
from typing import Any

from .browsers import Browser, Page, element
from .nodes import Node, Token
from .waiting import eventually

#: The rules that docs/guides/ui.md demands for all pages.
READER = 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }\n'


class Interface(Page):
    """Opens a page of a node, and logs in if there is a token. Paths are below /ui/dc1/ unless they begin with `/`."""

    def __init__(
        self, browser: Browser, node: Node, path: str, token: Token | None = None, *, width: int = 1280
    ) -> None:
        super().__init__(browser, width)
        self.node = node
        self.secrets: list[str] = []
        self.load(path)
        if token and token.secret:
            self.log_in(token)

    def address(self, path: str) -> str:
        return self.node.url + (path if path.startswith("/") else f"/ui/dc1/{path}")

    def load(self, path: str) -> None:
        """As if the address was typed. The login stays."""
        self.go(self.address(path))

    def visit(self, path: str) -> None:
        """As by the browser's buttons, which costs much less than `load`."""
        address = json.dumps(self.address(path))
        self.evaluate(f"history.pushState({{}}, '', {address}), dispatchEvent(new PopStateEvent('popstate'))")

    def log_in(self, token: Token) -> None:
        self.secrets.append(token.secret)
        self.fill("#token", token.secret)
        self.press("Enter")
        self.has("#token", 0)

    def headline(self, text: str, seconds: float = 60) -> None:
        """Waits until it is exactly this text."""
        self.until(f"{element('h1')}?.textContent == {json.dumps(text)}", seconds)

    def settle(self) -> None:
        """Waits until all answers are drawn, except those that wait for a change."""

        def unanswered() -> list[str]:
            ended = self.events("Network.loadingFinished") + self.events("Network.loadingFailed")
            done = {event["requestId"] for event in ended}
            # An answer may lead to the next request.
            self.drawn()
            sent = self.events("Network.requestWillBeSent")
            own = [one for one in sent if one["loaderId"] == sent[-1]["loaderId"] and one["requestId"] not in done]
            return [one["request"]["url"] for one in own if "&wait=" not in one["request"]["url"]]

        eventually(unanswered, lambda addresses: not addresses, what="the page has all answers")

    def has_all_scripts(self) -> None:
        """Waits for the scripts of the other pages, which come 2 s later. Those of Access are the last."""
        self.until("performance.getEntries().some(one => one.name.endsWith('/grants.js'))", 90)
        self.settle()

    def barriers_at(self, path: str, selector: str) -> list[str]:
        """The `barriers` of a page, which must show such an element."""
        self.visit(path)
        self.has(selector)
        self.settle()
        return [f"{path}: {one}" for one in self.barriers()]

    def errors(self) -> list[Any]:
        """Leaves out what was refused before the login."""
        sent = self.events("Network.requestWillBeSent")
        anonymous = {one["requestId"] for one in sent if "X-Consul-Token" not in one["request"]["headers"]}
        errors = super().errors()
        return [one for one in errors if not (one.get("networkRequestId") in anonymous and "403" in one["text"])]

    def problems(self) -> list[str]:
        """Also requests to others than the node, and tokens in addresses."""
        addresses = self.addresses()
        foreign = [f"foreign address: {one}" for one in addresses if not one.startswith((self.address("/"), "data:"))]
        leaks = [f"token in an address: {one}" for one in addresses if any(secret in one for secret in self.secrets)]
        return super().problems() + foreign + leaks
