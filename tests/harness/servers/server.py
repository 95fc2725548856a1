"""The outside world on port 8000: webhooks that append their messages to files, and an unreliable way to MinIO on port 9000."""

import itertools
import json
import threading
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

numbers = itertools.count(1)


class Handler(BaseHTTPRequestHandler):
    def serve(self):
        kind, body = self.path.split("/")[1], self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, answer = (307, b"") if kind == "moved" else self.forward(body) if kind == "bucket" else self.note(kind, body)
        self.send_response(status)
        if status == 429:
            self.send_header("Retry-After", "86400")
        self.send_header("Location", "/ntfy/elsewhere")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def note(self, kind, body):
        if kind == "busy":
            with open(kind, "a") as requests:
                print(self.command, file=requests)
            return 429, b"too many messages"
        try:
            text = json.loads(body)["text"] if kind == "slack" else body.decode()
        except ValueError:
            return 400, b"invalid_payload"
        with open(kind, "a") as messages:
            print(text.replace("\n", " "), file=messages)
        return 200, b"ok"

    def forward(self, body):
        if next(numbers) % 9 == 0:
            return 503, b"<Error><Code>SlowDown</Code></Error>"
        if self.command == "PUT" and "/index/" in self.path and Path("hold-index").exists():
            Path("holding").touch()
            threading.Event().wait()
        minio = HTTPConnection("127.0.0.1", 9000)
        minio.request(self.command, self.path, body, dict(self.headers))
        response = minio.getresponse()
        return response.status, response.read()

    def log_message(self, *_):
        pass

    do_GET = do_PUT = do_POST = do_DELETE = serve


ThreadingHTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
