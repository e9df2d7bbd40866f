"""A service of the shop. It knows nothing of the mesh.

    shop.py ADDRESS NAME TEXT [UPSTREAM_PORT…]

It answers with its name and text, and below them with the answers of its upstreams. It fails at the path /break/NAME.
"""

import http.client
import http.server
import sys
import textwrap

ADDRESS, NAME, TEXT, *UPSTREAMS = sys.argv[1:]


def call(port: str, path: str) -> tuple[int, str]:
    connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=10)
    try:
        connection.request("GET", path)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return 502, f"the sidecar does not answer: {error}"
    finally:
        connection.close()


def respond(path: str) -> tuple[int, str]:
    if path == "/health":
        return 200, "ok\n"
    if path == f"/break/{NAME}":
        return 500, f"{NAME}: broken\n"
    answers = [call(port, path) for port in UPSTREAMS]
    below = "".join(textwrap.indent(text.rstrip() + "\n", "  ") for _, text in answers)
    if any(status != 200 for status, _ in answers):
        return 502, f"{NAME}: failed\n{below}"
    return 200, f"{NAME}: {TEXT}\n{below}"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        status, text = respond(self.path)
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128


Server((ADDRESS, 9000), Handler).serve_forever()
