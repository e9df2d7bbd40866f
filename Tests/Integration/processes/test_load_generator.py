# takes: 8 s
# needs: load
# alone: its loads must reach a number of requests in their time
"""The load generator notices wrong answers: a benchmark that can't fail measures nothing."""

import base64
import http.server
import json
import os
import threading

import pytest
from harness import run

STORE = {}


class Keys(http.server.BaseHTTPRequestHandler):
    """Stores keys, and answers as `mode` says."""

    protocol_version = "HTTP/1.1"
    mode = "right"

    def do_PUT(self):
        STORE[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
        if self.mode == "status":
            self.answer(500, b"No cluster leader")
        else:
            self.answer(200, b"false" if self.mode == "false" else b"true\n")

    def do_GET(self):
        value = STORE[self.path.split("?")[0]]
        if self.mode == "other-value":
            value = value[:-1] + b"!"
        body = json.dumps([{"Key": "k", "Value": base64.b64encode(value).decode()}]).encode()
        if self.mode != "chunked":
            self.answer(200, body)
            return
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for piece in (body[:7], body[7:]):
            self.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))
            self.wfile.flush()
        self.wfile.write(b"0\r\n\r\n")

    def answer(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def address():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Keys) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_port}"
        server.shutdown()


def measure(address, mode, operation):
    """Returns the exit status and the report. On a busy machine, one second has too few requests."""
    Keys.mode = mode
    words = ["--addresses", address, "--operation", operation, "--connections", 4, "--keys", 50, "--warmup", 0]
    for seconds in (1, 10):
        done = run(os.environ["LOAD"], *words, "--seconds", seconds, "--verify", "--format", "json", check=False)
        assert done.stdout, done.stderr
        report = json.loads(done.stdout)
        if report["errors"] > 0 or report["ops"] > 50:
            break
    return done.returncode, report


@pytest.mark.parametrize(("mode", "operation"), [("right", "put"), ("right", "get"), ("chunked", "get-consistent")])
def test_right_answers_pass(address, mode, operation):
    code, report = measure(address, mode, operation)
    assert code == 0 and report["errors"] == 0 and report["ops"] > 50


@pytest.mark.parametrize(("mode", "operation"), [("false", "put"), ("status", "put"), ("other-value", "get-stale")])
def test_wrong_answers_fail(address, mode, operation):
    code, report = measure(address, mode, operation)
    assert code == 1 and report["errors"] > 0
