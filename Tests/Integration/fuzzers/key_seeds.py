#!/usr/bin/env python3
"""Writes the first inputs of the fuzzers for keys, certificates and tokens into FOLDER/{der,x509,jwt,keyset}.

openssl makes new keys each time. They protect nothing. usage: key_seeds.py FOLDER"""

import base64
import json
import pathlib
import subprocess
import sys
import tempfile

KINDS = {
    "P-256": ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"],
    "P-384": ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-384"],
    "P-521": ["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-521"],
    "RSA": ["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"],
    "Ed25519": ["-algorithm", "ED25519"],
}
NODE = [
    "basicConstraints=critical,CA:FALSE",
    "keyUsage=critical,digitalSignature",
    "extendedKeyUsage=clientAuth,serverAuth",
    "subjectAltName=URI:serai://6ba7b810-9dad-41d1-80b4-00c04fd430c8/agent/n1/0000000000000001,DNS:n1,IP:10.0.0.1,IP:::1",
]
AUTHORITY = [
    "basicConstraints=critical,CA:TRUE,pathlen:1",
    "keyUsage=keyCertSign,cRLSign,decipherOnly",
    "subjectAltName=email:a@example.test,RID:1.2.3,otherName:1.2.3;UTF8:x",
]


def openssl(*words: str, given: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *words], input=given, capture_output=True, check=True, timeout=60).stdout


def signed(key: bytes, subject: str, extensions: list[str], *more: str) -> bytes:
    """A certificate request, or with `-x509` a certificate."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(key)
        file.flush()
        added = [word for extension in extensions for word in ("-addext", extension)]
        return openssl("req", "-new", "-config", "/dev/null", "-key", file.name, "-subj", subject, *added, *more)


def url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def web_key(kind: str, public: bytes) -> dict[str, object]:
    """The numbers stand at the end of a public key in DER."""
    if kind == "RSA":
        return {"kty": "RSA", "n": url(public[-261:-5]), "e": "AQAB", "alg": "RS256", "use": "sig"}
    if kind == "Ed25519":
        return {"kty": "OKP", "crv": kind, "x": url(public[-32:]), "key_ops": ["verify"]}
    size = (int(kind[2:]) + 7) // 8
    return {"kty": "EC", "crv": kind, "x": url(public[-2 * size : -size]), "y": url(public[-size:]), "kid": kind}


def tokens() -> list[bytes]:
    claims = {"iss": "https://issuer.test", "aud": ["serai"], "iat": 900, "nbf": 9e2, "exp": 1100.5, "sub": "é"}
    more = {"aud": "serai", "groups": ["a", 1, True], "n": 1e30, "a": [{"b/c": None}]}
    found = []
    for name, length in {"RS256": 256, "PS512": 256, "ES256": 64, "ES384": 96, "ES512": 132, "EdDSA": 64}.items():
        body = claims | more if length == 64 else claims
        parts = [json.dumps({"alg": name, "kid": "1"}).encode(), json.dumps(body).encode(), b"\1" * length]
        found += [b"\n".join(parts), ".".join(map(url, parts)).encode()]
    return [*found, b'{"alg": "none", "crit": []}\n{}\n']


def seeds() -> dict[str, list[bytes]]:
    found: dict[str, list[bytes]] = {"der": [], "x509": [], "jwt": tokens(), "keyset": []}
    certificate = ["-x509", "-days", "36500"]
    for kind, options in KINDS.items():
        key = openssl("genpkey", *options)
        public = openssl("pkey", "-pubout", "-outform", "DER", given=key)
        found["der"] += [key, public, openssl("pkey", "-outform", "DER", given=key)]
        found["der"].append(openssl("pkcs8", "-topk8", "-nocrypt", "-outform", "DER", given=key))
        for subject, extensions in [("/CN=n1", NODE), ("/C=NL/O=a, b/CN=#x+OU=y ", AUTHORITY)]:
            found["x509"].append(signed(key, subject, extensions, "-outform", "DER"))
            found["x509"].append(signed(key, subject, extensions, *certificate, "-outform", "DER"))
        found["keyset"] += [json.dumps({"keys": [web_key(kind, public), {"kty": "oct"}]}).encode()]
        found["keyset"] += [openssl("pkey", "-pubout", given=key), signed(key, "/CN=x", [], *certificate)]
    return found


def main() -> None:
    for target, inputs in seeds().items():
        folder = pathlib.Path(sys.argv[1]) / target
        folder.mkdir(parents=True, exist_ok=True)
        for number, data in enumerate(inputs):
            (folder / f"seed-{number}").write_bytes(data)


if __name__ == "__main__":
    main()
