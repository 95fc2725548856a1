"""A dynamic DNS provider on port 8245. usage: updater.py ADDRESS [COMMAND...]

`GET /NODE` with the right password runs the command with the caller's address, and appends NODE to `updates`.
"""

import base64
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ADDRESS, *COMMAND = sys.argv[1:]
AUTHORIZATION = "Basic " + base64.b64encode(b"anna:dns-password").decode()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.update() if self.headers["Authorization"] == AUTHORIZATION else "badauth"
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def update(self):
        caller = self.client_address[0]
        if COMMAND:
            subprocess.run([*COMMAND, caller], check=True)
        with open("updates", "a") as updates:
            print(self.path.removeprefix("/"), file=updates)
        return f"good {caller}"

    def log_message(self, *_):
        pass


ThreadingHTTPServer((ADDRESS, 8245), Handler).serve_forever()
