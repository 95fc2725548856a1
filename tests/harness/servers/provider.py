"""An OpenID Connect provider on port 8246. /authorize signs in whoever its parameter `subject` names. It signs with RS256."""

import base64
import hashlib
import json
import secrets
import subprocess
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

ISSUER = "http://127.0.0.1:8246"
CREDENTIALS = "Basic " + base64.b64encode(b"kepler:client-secret").decode()
KEY_FILE = "provider.key"

# The authorization request of each unused code.
codes = {}


def openssl(*arguments, stdin=b""):
    return subprocess.run(["openssl", *arguments], input=stdin, capture_output=True, check=True).stdout


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def id_token(asked):
    claims = {"iss": ISSUER, "aud": "kepler", "sub": asked["subject"], "nonce": asked["nonce"], "exp": int(time.time()) + 300}
    signed = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
    return f"{signed}.{encode(openssl('dgst', '-sha256', '-sign', KEY_FILE, stdin=signed.encode()))}"


class Provider(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        if url.path == "/authorize":
            code = secrets.token_hex()
            codes[code] = dict(parse_qsl(url.query))
            self.answer(200, {"code": code, "state": codes[code]["state"]})
        elif url.path == "/keys":
            self.answer(200, {"keys": [{"kty": "RSA", "n": encode(MODULUS), "e": "AQAB"}]})
        else:
            paths = {"issuer": "", "authorization_endpoint": "/authorize", "token_endpoint": "/token", "jwks_uri": "/keys"}
            self.answer(200, {name: ISSUER + path for name, path in paths.items()})

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        asked = codes.pop(form["code"], {})
        if self.headers["Authorization"] != CREDENTIALS:
            self.answer(401, {"error": "invalid_client"})
        elif asked.get("code_challenge") != encode(hashlib.sha256(form["code_verifier"].encode()).digest()):
            self.answer(400, {"error": "invalid_grant"})
        else:
            self.answer(200, {"id_token": id_token(asked)})

    def answer(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


openssl("genrsa", "-out", KEY_FILE, "2048")
MODULUS = bytes.fromhex(openssl("rsa", "-in", KEY_FILE, "-noout", "-modulus").decode().strip().split("=")[1])
ThreadingHTTPServer(("127.0.0.1", 8246), Provider).serve_forever()
