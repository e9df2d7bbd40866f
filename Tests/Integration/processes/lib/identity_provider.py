"""An identity provider for tests. It speaks OpenID Connect: discovery, keys, a page to log in, and PKCE.

with IdentityProvider(folder) as provider:
    token = provider.token(audience="consul.io", name="ada")
    provider.rotate_keys()
    provider.clock = 60      # its clock is a minute ahead
    provider.switch_off()

It signs with the openssl command (RS256), and serves https with a certificate of its own: `provider.authority`.
"""

import base64
import hashlib
import html
import json
import pathlib
import secrets
import ssl
import subprocess
import sys
import threading
import time
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self


def openssl(*arguments: object, given: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *map(str, arguments)], input=given, check=True, capture_output=True).stdout


def base64url(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).rstrip(b"=").decode()


class QuietServer(ThreadingHTTPServer):
    daemon_threads = True

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Clients that go away, or that do not trust the certificate, are part of the tests."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)


class Server:
    """An https server on loopback that can be switched off and on again at the same port."""

    def __init__(self, folder: pathlib.Path, handler: type[BaseHTTPRequestHandler]) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.handler = folder, handler
        self.port = 0
        self.running: QuietServer | None = None
        self.certificate, key = folder / "certificate.pem", folder / "key.pem"
        names = "subjectAltName=IP:127.0.0.1,DNS:localhost"
        made = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        openssl("req", "-x509", *made, "-subj", "/CN=test", "-addext", names, "-keyout", key, "-out", self.certificate)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.certificate, key)
        self.authority = self.certificate.read_text()
        self.switch_on()

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.port}"

    def switch_on(self) -> None:
        server = QuietServer(("127.0.0.1", self.port), self.handler)
        # The handshake happens in the connection's own thread, so that a silent client stops nobody else.
        server.socket = self.tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        server.owner = self  # type: ignore[attr-defined]
        self.port, self.running = server.server_port, server
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()

    def switch_off(self) -> None:
        if self.running:
            self.running.shutdown()
            self.running.server_close()
            self.running = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.switch_off()


class IdentityProvider(Server):
    client, secret = "serai", "a secret with : and %"

    def __init__(self, folder: pathlib.Path) -> None:
        self.clock = 0.0
        #: The seconds for which a request for the keys waits.
        self.delay = 0.0
        # What the provider tells only at its userinfo address.
        self.groups = {"ada": ["operators", "mathematicians"]}
        self.requests: list[str] = []
        self.codes: dict[str, dict[str, str]] = {}
        self.users: dict[str, str] = {}
        self.number = 0
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.rotate_keys()
        super().__init__(folder, Pages)

    def rotate_keys(self) -> None:
        """From now on there is another key, and the old one is not published any more."""
        self.number += 1
        self.key = self.folder / f"signing-{self.number}.pem"
        openssl("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", self.key)
        numbers = openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().strip().partition("=")[2]
        key = {"kty": "RSA", "use": "sig", "alg": "RS256", "kid": f"key-{self.number}", "e": "AQAB"}
        self.keys = {"keys": [{**key, "n": base64url(bytes.fromhex(numbers))}]}

    def token(self, audience: str, **changes: object) -> str:
        """A signed token. A claim that is None is left out; `kid` and `key` belong to the header and the signature."""
        now = int(time.time() + self.clock)
        claims: dict[str, object] = {"iss": self.url, "aud": audience, "iat": now, "nbf": now, "exp": now + 300}
        claims |= changes
        header = {"alg": "RS256", "typ": "JWT", "kid": claims.pop("kid", f"key-{self.number}")}
        key = claims.pop("key", self.key)
        claims = {name: value for name, value in claims.items() if value is not None}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in (header, claims))
        return f"{signed}.{base64url(openssl('dgst', '-sha256', '-sign', key, given=signed.encode()))}"

    def discovery(self) -> dict[str, object]:
        return {
            "issuer": self.url,
            "authorization_endpoint": f"{self.url}/authorize",
            "token_endpoint": f"{self.url}/token",
            "userinfo_endpoint": f"{self.url}/userinfo",
            "jwks_uri": f"{self.url}/keys",
            "response_types_supported": ["code"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["RS256"],
            "code_challenge_methods_supported": ["S256"],
        }

    def begin(self, name: str, asked: dict[str, str]) -> str:
        """Where the browser goes after its user has logged in."""
        code = secrets.token_urlsafe()
        self.codes[code] = {**asked, "name": name}
        answer = urllib.parse.urlencode({"code": code, "state": asked["state"]})
        return f"{asked['redirect_uri']}?{answer}"

    def exchange(self, fields: dict[str, str], authorization: str) -> tuple[int, dict[str, object]]:
        pair = ":".join(urllib.parse.quote(part, safe="") for part in (self.client, self.secret))
        if authorization != "Basic " + base64.b64encode(pair.encode()).decode():
            return 401, {"error": "invalid_client"}
        # Each code is good for one try.
        begun = self.codes.pop(fields.get("code", ""), None)
        challenge = base64url(hashlib.sha256(fields.get("code_verifier", "").encode()).digest())
        if (
            not begun
            or fields.get("grant_type") != "authorization_code"
            or begun["code_challenge"] != challenge
            or begun["code_challenge_method"] != "S256"
            or begun["redirect_uri"] != fields.get("redirect_uri")
        ):
            return 400, {"error": "invalid_grant"}
        access = secrets.token_urlsafe()
        self.users[access] = begun["name"]
        identity = self.token(self.client, sub=begun["name"], name=begun["name"], nonce=begun.get("nonce"))
        return 200, {"access_token": access, "token_type": "Bearer", "expires_in": 300, "id_token": identity}


class Pages(BaseHTTPRequestHandler):
    timeout = 10

    @property
    def provider(self) -> IdentityProvider:
        owner: IdentityProvider = self.server.owner  # type: ignore[attr-defined]
        return owner

    def log_message(self, format: str, *values: Any) -> None:
        self.provider.requests.append(f"{self.command} {self.path.partition('?')[0]}")

    def answer(self, status: int, kind: str, content: str, **headers: str) -> None:
        self.send_response(status)
        for name, value in {"Content-Type": kind, "Content-Length": str(len(content.encode())), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content.encode())

    def tell(self, status: int, content: object) -> None:
        self.answer(status, "application/json", json.dumps(content))

    def fields(self, text: str) -> dict[str, str]:
        return dict(urllib.parse.parse_qsl(text, keep_blank_values=True))

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        if path == "/.well-known/openid-configuration":
            self.tell(200, self.provider.discovery())
        elif path == "/keys":
            time.sleep(self.provider.delay)
            self.tell(200, self.provider.keys)
        elif path == "/userinfo":
            name = self.provider.users.get((self.headers["Authorization"] or "").removeprefix("Bearer "))
            known = {"sub": name, "groups": self.provider.groups.get(name or "", [])}
            self.tell(200 if name else 401, known if name else {"error": "invalid_token"})
        elif path == "/authorize" and self.fields(query).get("client_id") == self.provider.client:
            hidden = "".join(
                f'<input type="hidden" name="{html.escape(name)}" value="{html.escape(value)}">'
                for name, value in self.fields(query).items()
            )
            field = '<label>Your name <input name="user" autofocus></label><button>Log in</button>'
            self.answer(200, "text/html", f'<!doctype html><form method="post">{hidden}{field}</form>')
        else:
            self.tell(404, {"error": "not_found"})

    def do_POST(self) -> None:
        fields = self.fields(self.rfile.read(int(self.headers["Content-Length"] or 0)).decode())
        path = self.path.partition("?")[0]
        if path == "/authorize":
            self.answer(302, "text/plain", "", Location=self.provider.begin(fields.pop("user"), fields))
        elif path == "/token":
            self.tell(*self.provider.exchange(fields, self.headers["Authorization"] or ""))
        else:
            self.tell(404, {"error": "not_found"})
