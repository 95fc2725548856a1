"""A proxy on 127.0.0.1:3100 for the node on port 3001. The first segment of a path lists its faults, joined by "+".

content   flips the last bit of a file's bytes
cut       breaks off a file's bytes after 1.2 MiB
forgetful answers 404 to the first request for a version with these faults
manifest  flips the last bit of a manifest node, or of any chunk that is requested by its CID
minority  says that no majority has answered
old       makes the node refuse the parameters of /v1/chunks as unknown
rangeless ignores the header Range
short     breaks off a file's bytes after 600 KiB
stall     never sends an answer of 1 MiB or more
"""

import threading
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

have_forgotten: set[str] = set()


def is_damaged(faults, path):
    if path.startswith("v1/files/"):
        return "content" in faults
    return "manifest" in faults and path.startswith("v1/chunks/")


class Proxy(BaseHTTPRequestHandler):
    def do_GET(self):
        _, faults, path = self.path.split("/", 2)
        is_for_version = path.startswith("v1/files/") and "version=" in path
        if "forgetful" in faults and is_for_version and faults not in have_forgotten:
            have_forgotten.add(faults)
            self.send_error(404)
            return
        if "old" in faults and path.startswith("v1/chunks/") and "?" in path:
            path += "&unknown=1"
        node = HTTPConnection("127.0.0.1", 3001)
        if "rangeless" in faults:
            del self.headers["Range"]
        node.request(self.command, f"/{path}", headers=dict(self.headers))
        answer = node.getresponse()
        body = bytearray(answer.read())
        node.close()
        if "stall" in faults and len(body) >= 1 << 20:
            threading.Event().wait()
        if body and answer.status in (200, 206) and is_damaged(faults, path):
            body[-1] ^= 1
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if "minority" in faults and name.lower() == "kepler-consistency":
                self.send_header(name, "local")
            elif name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        if "short" in faults:
            del body[600 << 10 :]
        self.wfile.write(body[:1_258_291] if "cut" in faults else body)

    def do_HEAD(self):
        self.do_GET()


ThreadingHTTPServer(("127.0.0.1", 3100), Proxy).serve_forever()
