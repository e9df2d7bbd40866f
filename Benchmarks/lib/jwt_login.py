"""A credential for the logins of benchmarks."""

import base64
import pathlib
import subprocess


def signed(folder: pathlib.Path) -> tuple[str, str]:
    """A public key, and a JWT that it verifies."""

    def openssl(*words: str, data: bytes = b"") -> bytes:
        return subprocess.run(["openssl", *words], input=data, capture_output=True, check=True).stdout

    def encoded(data: bytes) -> bytes:
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    file = str(folder / "login.pem")
    openssl("genrsa", "-out", file, "2048")
    text = encoded(b'{"alg":"RS256"}') + b"." + encoded(b'{"sub":"me","nbf":1,"exp":4000000000}')
    token = text + b"." + encoded(openssl("dgst", "-sha256", "-sign", file, data=text))
    return openssl("rsa", "-in", file, "-pubout").decode(), token.decode()
