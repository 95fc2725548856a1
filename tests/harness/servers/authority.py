"""A CA on port 14443 that forwards to pebble, and adds renewal information (RFC 9773) and faults.

Files steer it: `outage` refuses every request, `no-download` every download, `claimed` every order that names a predecessor,
and `recall-ID` puts that certificate's window in the past. With `quick`, a challenge has failed by the time of its answer.
It appends to `asked` and `replaced`.
"""

import base64
import json
import ssl
from datetime import UTC, datetime, timedelta
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

STARTED = datetime.now(UTC)


def problem(status, kind, detail):
    return status, {}, json.dumps({"type": f"urn:ietf:params:acme:error:{kind}", "detail": detail}).encode()


def note(file, line):
    with open(file, "a") as lines:
        print(line, file=lines)


def window(certificate):
    note("asked", certificate)
    start = STARTED + timedelta(days=-2 if Path(f"recall-{certificate}").exists() else 40)
    suggested = {"start": start.isoformat(), "end": (start + timedelta(days=1)).isoformat()}
    return 200, {"Retry-After": "21600"}, json.dumps({"suggestedWindow": suggested}).encode()


def adding(response, **fields):
    status, headers, body = response
    return status, headers, json.dumps(json.loads(body) | fields).encode()


class Handler(BaseHTTPRequestHandler):
    def serve(self):
        status, headers, body = self.answer(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def answer(self, body):
        if Path("outage").exists():
            return problem(503, "serverInternal", "closed for\nmaintenance")
        if self.path == "/huge":
            return 200, {}, b" " * (257 << 10)
        if self.path == "/dir":
            return adding(self.forward(body), renewalInfo="https://127.0.0.1:14443/window")
        if self.path.startswith("/window/"):
            return window(self.path.removeprefix("/window/"))
        if self.path.startswith("/certZ/") and Path("no-download").exists():
            return 502, {}, b"<html><h1>upstream is down</h1></html>"
        if self.path.startswith("/chalZ/") and Path("quick").exists():
            error = {"type": "urn:ietf:params:acme:error:connection", "detail": "refused"}
            return adding(self.forward(body), status="invalid", error=error)
        if self.path == "/order-plz":
            return self.order(body)
        return self.forward(body)

    def order(self, body):
        replaces = json.loads(base64.urlsafe_b64decode(json.loads(body)["payload"] + "==")).get("replaces")
        if not replaces:
            return self.forward(body)
        if Path("claimed").exists():
            return problem(409, "alreadyReplaced", "another order replaces it")
        note("replaced", replaces)
        return adding(self.forward(body), replaces=replaces)

    def forward(self, body):
        pebble = HTTPSConnection("127.0.0.1", 14000, context=ssl.create_default_context(cafile="pebble.pem"))
        pebble.request(self.command, self.path, body, dict(self.headers))
        response = pebble.getresponse()
        headers = {name: value for name, value in response.getheaders() if name in ("Location", "Replay-Nonce")}
        return response.status, headers, response.read()

    def log_message(self, *_):
        pass

    do_GET = do_HEAD = do_POST = serve


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("pebble.pem", "pebble.key")
server = ThreadingHTTPServer(("127.0.0.1", 14443), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
