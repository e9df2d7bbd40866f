"""Signs JWTs as Nomad does, for the tests of logins."""

import base64
import json
import pathlib
import subprocess
import time


def coded(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).rstrip(b"=").decode()


def openssl(*words: str, stdin: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *words], input=stdin, check=True, capture_output=True).stdout


class Signer:
    """A Nomad with one key."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.path = str(folder / "nomad.pem")
        openssl("genrsa", "-out", self.path, "2048")

    @property
    def pem(self) -> str:
        """The public key."""
        return openssl("rsa", "-in", self.path, "-pubout").decode()

    @property
    def jwks(self) -> dict[str, object]:
        modulus = openssl("rsa", "-in", self.path, "-noout", "-modulus").decode().strip().split("=")[1]
        key = {"kty": "RSA", "use": "sig", "alg": "RS256", "kid": "k1", "n": coded(bytes.fromhex(modulus)), "e": "AQAB"}
        return {"keys": [key]}

    def workload(self, audience: str = "consul.io", life: int = 3600, **claims: str) -> str:
        now = int(time.time())
        times = {"iat": now, "nbf": now, "exp": now + life, "jti": str(time.monotonic_ns())}
        payload = {"aud": audience, **times, "nomad_namespace": "default", "nomad_job_id": "shop", **claims}
        text = ".".join(coded(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "k1"}, payload))
        return text + "." + coded(openssl("dgst", "-sha256", "-sign", self.path, stdin=text.encode()))
