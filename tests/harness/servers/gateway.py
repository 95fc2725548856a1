"""A proxy on 127.0.0.1:3100 for the node on port 3001. It reads its faults from the file `faults` for each request.

Each line has a fault and a pattern for "METHOD PATH":

502         answers 502, and does not pass the request on
504         passes the request on, and answers 504
403, 404    refuses the request
429, 503    refuses it as a busy node does
413         refuses a body of over 32 MiB, once it has arrived
reset       closes the connection on such a body, without an answer
hold        waits until the line is removed, and creates the file `held` meanwhile
unanimous   hides concurrent versions
moving      says in the feed that shared/old/ is moving to shared/new/
"""

import json
import re
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Proxy(BaseHTTPRequestHandler):
    def fault(self):
        for line in Path("faults").read_text().splitlines():
            fault, pattern = line.split(" ", 1)
            if re.match(pattern, f"{self.command} {self.path}"):
                return fault
        return None

    def relay(self):
        length = int(self.headers.get("Content-Length", 0))
        is_oversized = length > 32 << 20
        if is_oversized and self.fault() == "reset":
            self.log_request("reset")
            return
        body = self.rfile.read(length)
        while self.fault() == "hold":
            Path("held").touch()
            time.sleep(0.05)
        fault = self.fault()
        if fault in ("403", "404", "502") or (is_oversized and fault == "413"):
            self.send_error(int(fault))
            return
        if fault in ("429", "503"):
            self.send_response(int(fault))
            self.send_header("Content-Type", "application/problem+json")
            self.end_headers()
            self.wfile.write(json.dumps({"type": "overloaded", "title": "Busy", "status": int(fault), "detail": "busy"}).encode())
            return
        node = HTTPConnection("127.0.0.1", 3001)
        node.request(self.command, self.path, body, dict(self.headers))
        answer = node.getresponse()
        body = answer.read()
        node.close()
        if fault == "504":
            self.send_error(504)
            return
        dropped = {"transfer-encoding"}
        if fault == "unanimous":
            body = body.replace(b'"conflicts":1', b'"conflicts":0')
            dropped.add("kepler-conflicts")
        if "moving" in (fault, self.fault()) and answer.status == 200:
            body = json.dumps({**json.loads(body), "moving": ["shared/new/", "shared/old/"]}).encode()
            dropped.add("content-length")
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if name.lower() not in dropped:
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


for method in ("GET", "HEAD", "PUT", "PATCH", "POST", "DELETE"):
    setattr(Proxy, f"do_{method}", Proxy.relay)
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("127.0.0.1", 3100), Proxy).serve_forever()
