"""Repeats every operation of the node's OpenAPI description, and the main verbs of S3 and WebDAV, and watches its memory.

Each request is sent without credentials and with them. A new route fails the test until one of the scenarios requests it.

With FULL=1 every round runs its scenario, in which each request must get its expected status. Writes and password hashes
take minutes that way, so by default every twentieth round does. The rounds between repeat the same requests: reads as they
were, and writes with the key of a guest who may not write. By default, a scenario also ends early once its memory has
stood still for 40 rounds. One that keeps growing runs all rounds, which tells a leak from a cache.

memory.sh starts the node, and passes its PID and the keys of a member, an admin and that guest.
"""

import hashlib
import hmac
import json
import os
import re
import socket
import struct
import subprocess
import sys
import time
import urllib.request
import zlib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

PID, MEMBER, ADMIN, GUEST = sys.argv[1:]
HOST = "127.0.0.1:3001"
PASSWORD = "correct horse"
READS = ["GET", "HEAD", "OPTIONS", "PROPFIND"]
ROUNDS = 200
IS_FULL = os.environ.get("FULL") == "1"
WARM_UP_ROUNDS = 20
WRITES_EVERY = 1 if IS_FULL else 20
# What caches may take: in one scenario after its warm-up, and in the whole test.
SCENARIO_MIB = 12
TOTAL_MIB = 48
# Memory stands still if it changes this little in so many rounds. At that rate, all rounds would stay within both limits.
STILL_MIB = 0.2
STILL_ROUNDS = 40


class Client:
    """One HTTP connection. With http.client, this script takes nearly twice the CPU time."""

    def __init__(self, address):
        self.address = address
        self.stream = None

    def send(self, method, path, body, headers):
        """Returns the status and the body, which is decoded if it is JSON."""
        if not self.stream:
            with socket.create_connection(tuple(HOST.split(":")), source_address=(self.address, 0)) as connection:
                self.stream = connection.makefile("rwb")
        if isinstance(body, dict):
            body = json.dumps(body).encode()
        headers = {"host": HOST, "kepler-client": "test", "content-length": len(body), **headers}
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self.stream.write(f"{method} {path} HTTP/1.1\r\n{lines}\r\n".encode() + body)
        self.stream.flush()
        status = int(self.stream.readline().split()[1])
        head = dict(line[:-2].lower().split(b": ", 1) for line in iter(self.stream.readline, b"\r\n"))
        is_endless = head.get(b"content-type", b"").startswith(b"text/event-stream")
        answer = b"" if is_endless or method == "HEAD" else self.read_body(head)
        # The node may close a connection whose request body it has not read.
        if is_endless or head.get(b"connection") == b"close" or (body and status >= 400):
            self.stream.close()
            self.stream = None
        return status, json.loads(answer) if answer and head.get(b"content-type") == b"application/json" else answer

    def read_body(self, head):
        if b"transfer-encoding" not in head:
            return self.stream.read(int(head.get(b"content-length", 0)))
        body = b""
        while size := int(self.stream.readline(), 16):
            body += self.stream.read(size + 2)[:-2]
        self.stream.readline()
        return body


client = Client("127.0.0.1")
# By operation, the requests for the rounds between two runs of a scenario.
repeats = {}
requests = Counter()
scenarios = []


def scenario(function):
    scenarios.append(function)
    return function


def memory_mib():
    status = Path(f"/proc/{PID}/status").read_text()
    return sum(map(int, re.findall(r"(?:RssAnon|VmSwap):\s*(\d+)", status))) / 1024


def send_any(*request):
    """Sends a request that may be refused."""
    status, answer = client.send(*request)
    assert status < 500, (request[:2], status, answer)


def call(token, operation, body=b"", *, headers=None, status=None, wrong_body=None, **fields):
    """Sends `METHOD /path/{field}?query` as a stranger and with the token, and returns the second answer.

    If the body itself is the credential, strangers and guests send `wrong_body`.
    """
    method, path = operation.format(**fields).split()
    headers = headers or {}
    as_stranger = (method, path, wrong_body or body, headers)
    as_guest = (method, path, wrong_body or body, {"Authorization": f"Bearer {GUEST}", **headers})
    as_user = (method, path, body, {"Authorization": f"Bearer {token}", **headers})
    send_any(*as_stranger)
    got, answer = client.send(*as_user)
    assert got in ([status] if status else range(200, 300)), (operation, got, answer)
    repeats[operation.split("?")[0]] = [as_stranger, as_user if method in READS else as_guest]
    return answer


member = partial(call, MEMBER)
admin = partial(call, ADMIN)


def s3(method, path, query="", body=b"", headers=None):
    """Sends an S3 request with a wrong secret and with the member's. The query must be in canonical form."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    digest = hashlib.sha256(body).hexdigest()
    headers = {"host": HOST, "x-amz-content-sha256": digest, "x-amz-date": now, **(headers or {})}
    names = ";".join(sorted(headers))
    lines = "".join(f"{name}:{headers[name]}\n" for name in sorted(headers))
    canonical = "\n".join([method, path, query, lines, names, digest])
    scope = f"{now[:8]}/us-east-1/s3/aws4_request"
    signed = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(canonical.encode()).hexdigest()])

    def signed_by(token):
        key_id, secret = token.split(".")
        signature = f"AWS4{secret}".encode()
        for part in [*scope.split("/"), signed]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        proof = f"AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        return method, f"{path}?{query}", body, {"Authorization": proof, **headers}

    as_stranger = signed_by(f"{MEMBER}wrong")
    send_any(*as_stranger)
    status, answer = client.send(*signed_by(MEMBER))
    assert status in (200, 204), (method, path, status, answer)
    repeats[f"S3 {method} {path}?{query}"] = [as_stranger, signed_by(MEMBER if method in READS else GUEST)]
    return answer.decode()


def finishes(lines):
    total = json.loads(lines.splitlines()[-1])
    assert total["type"] == "total" and not total.get("failed"), lines


def picture(shade):
    """A PNG of one grey pixel."""
    parts = [b"IHDR" + struct.pack(">IIB4x", 1, 1, 8), b"IDAT" + zlib.compress(bytes([0, shade])), b"IEND"]
    return b"\x89PNG\r\n\x1a\n" + b"".join(struct.pack(">I", len(part) - 4) + part + struct.pack(">I", zlib.crc32(part)) for part in parts)


@scenario
def pages(_):
    page = member("GET /", headers={"Accept": "text/html"})
    asset = re.search(rb"/_app/([\w./-]+)", page)
    # A node can be built without the web UI.
    member("GET /_app/{path}", path=asset[1].decode() if asset else "none", status=200 if asset else 404)
    for path in ["healthz", "readyz", "metrics", "v1/openapi.json"]:
        admin(f"GET /{path}")


@scenario
def cluster_state(_):
    for path in ["cluster", "cluster/redundancy", "ring", "status", "recent", "events", "health", "summary", "disks", "verify"]:
        admin(f"GET /v1/{path}")
    for path in ["users", "keys", "history/usage", "tasks"]:
        admin(f"GET /v1/{path}")


@scenario
def operations(_):
    admin("POST /v1/scrub", {"action": "start"})
    admin("POST /v1/repair", {"action": "start"})
    admin("POST /v1/cluster/release?plan={plan}", plan=admin("GET /v1/cluster/release")["plan"])
    admin("GET /v1/disks/{node}", node="n1")
    # One healthy node can only refuse these.
    admin("PUT /v1/cluster/redundancy", {"redundancy": "2+1"}, status=409)
    admin("POST /v1/disks", {"action": "drain", "disk": "/none"}, status=404)
    admin("POST /v1/disks/{node}", {"action": "drain", "disk": "/none"}, node="n1", status=404)
    admin("POST /v1/cluster/leave", status=409)
    admin("POST /v1/cluster/forget/{node}", node="n1", status=409)
    admin("DELETE /v1/cluster/forget/{node}", node="n1", status=409)
    admin("POST /v1/cluster/lock-out", {"stolen": ["n1"]}, status=409)
    admin("DELETE /v1/records/{version}", version="n1.0000000000000001.1", status=404)


@scenario
def backups(_):
    secrets = {"password": PASSWORD}
    finishes(admin("POST /v1/backup-restore", {"target": f"n1:{Path.cwd()}/usb/repo", "secrets": secrets}))
    admin("POST /v1/backups", {"name": "usb", "target": f"n1:{Path.cwd()}/usb/second", "secrets": secrets})
    admin("POST /v1/backups/{name}", {"task": "check"}, name="usb")
    admin("PATCH /v1/backups/{name}", {"keep_daily": 1}, name="usb")
    admin("POST /v1/backup-cancel/{name}", name="usb")
    admin("GET /v1/backups")
    source = {"backup": f"n1:{Path.cwd()}/usb/repo", "secrets": secrets}
    admin("POST /v1/backup-target", {"target": source["backup"]})
    admin("POST /v1/backup-check", {"name": "other", "target": source["backup"] + "-other"})
    newest = admin("POST /v1/backup-snapshots", source)["snapshots"][0]
    admin("POST /v1/backup-snapshots/folder", {"from": source, "snapshot": newest["id"]})
    finishes(admin("POST /v1/backup-snapshots/restore", {"from": source, "dry_run": True}))
    admin("DELETE /v1/backups/{name}", name="usb")


@scenario
def alerts(_):
    alert = admin("POST /v1/alerts", {"url": "http://127.0.0.1:8000/ntfy/topic"})
    admin("POST /v1/alerts/{id}", id=alert["id"])
    admin("GET /v1/alerts")
    admin("PUT /v1/muted-keys/{id}", id="root")
    admin("DELETE /v1/muted-keys/{id}", id="root")
    admin("GET /v1/mass-deletions")
    admin("GET /v1/folder-moves")
    admin("DELETE /v1/alerts/{id}", id=alert["id"])
    alert = admin("POST /v1/email-alerts", {"to": "anna@home.test", "server": "127.0.0.1"})
    admin("DELETE /v1/alerts/{id}", id=alert["id"])


@scenario
def https(_):
    # The test's server speaks no TLS, so an order fails.
    admin("PUT /v1/https", {"name": "home.example.org", "directory": "https://127.0.0.1:8000/dir"})
    admin("GET /v1/https")
    admin("POST /v1/https")
    admin("DELETE /v1/https")
    admin("PUT /v1/https/follow", {"url": "http://127.0.0.1:8000/dns", "nodes": ["n1"]})
    admin("DELETE /v1/https/follow")


@scenario
def credentials(_):
    grants = [{"right": "read", "on": "anna/"}]
    key = admin("POST /v1/credentials", {"access_key": "app", "secret_key": PASSWORD, "grants": grants})
    admin("DELETE /v1/keys/{id}", id=key["id"])


@scenario
def sessions(number):
    stranger = {"user": f"stranger {number}", "password": "a wrong one"}
    # Wrong passwords throttle their address, which must not be the member's.
    assert sign_in("127.0.0.2", stranger) in (401, 429)
    session = member("POST /v1/sessions", {"user": "anna", "password": PASSWORD}, wrong_body={"user": "", "password": ""})
    member("DELETE /v1/keys/{id}", id=session["token"].split(".")[0])
    member("GET /v1/me")
    member("GET /v1/authors?ids={id}", id=MEMBER.split(".")[0])
    member("POST /v1/handover", member("GET /v1/handover"))


@scenario
def passwords(_):
    member("POST /v1/password/confirm", {"password": PASSWORD})
    member("POST /v1/password", {"current": PASSWORD, "new": PASSWORD})
    key = member("POST /v1/keys", {"kind": "link", "grants": [{"right": "read", "on": "anna/"}], "password": PASSWORD})
    unlock = {"token": f"{key['id']}.{key['secret']}", "password": PASSWORD}
    member("POST /v1/unlock", unlock, wrong_body={**unlock, "token": f"{key['id']}.wrong"})
    member("DELETE /v1/keys/{id}", id=key["id"])


@scenario
def second_factors(_: int) -> None:
    secret = member("POST /v1/second-factor/seed")["secret"]
    otp = subprocess.check_output(["oathtool", "--totp", "--base32", secret], text=True)
    codes = member("POST /v1/second-factor/enable", {"password": PASSWORD, "secret": secret, "otp": otp})["codes"]
    right = {"session": {"user": "anna", "password": PASSWORD}, "otp": codes[0]}
    wrong = {"session": {"user": "", "password": ""}, "otp": ""}
    session = member("POST /v1/sessions/second-factor", right, wrong_body=wrong)
    member("DELETE /v1/keys/{id}", id=session["token"].split(".")[0])
    member("GET /v1/second-factors")
    member("POST /v1/second-factor/disable", {"password": PASSWORD, "otp": codes[1]})
    admin("DELETE /v1/second-factors/{name}", name="anna")


def visit_provider(departure):
    with urllib.request.urlopen(f"{departure['authorization_url']}&subject=anna") as answer:
        return {"ticket": departure["ticket"], **json.load(answer)}


@scenario
def provider(_):
    admin("PUT /v1/oidc", {"issuer": "http://127.0.0.1:8246", "client_id": "kepler", "client_secret": "client-secret"})
    member("GET /v1/oidc")
    member("GET /v1/oidc/offer")
    member("PUT /v1/oidc/connection", visit_provider(member("POST /v1/oidc/connect", {"password": PASSWORD})))
    # `call` would send each of these twice.
    returned = visit_provider(client.send("POST", "/v1/oidc/sign-in", b"", {})[1])
    status, session = client.send("POST", "/v1/oidc/session", returned, {})
    assert status == 200, session
    member("DELETE /v1/keys/{id}", id=session["token"].split(".")[0])
    member("POST /v1/oidc/session", {**returned, "ticket": "00"}, status=403)
    member("DELETE /v1/oidc/connection")
    admin("DELETE /v1/oidc")
    member("POST /v1/oidc/sign-in", status=409)


@scenario
def shares(_):
    member("PUT /v1/files/{name}", b"text", name="anna/selected")
    link = member("POST /v1/shares", {"folder": "anna/", "names": ["selected"]})["id"]
    member("PATCH /v1/shares/{id}", {"expires_in_secs": 60}, id=link)
    member("GET /v1/shares/{id}", id=link)
    member("GET /v1/linked-names")
    member("DELETE /v1/files/{name}", name="anna/selected")
    member("GET /v1/ended-links")
    member("DELETE /v1/keys/{id}", id=link)


@scenario
def sign_in_codes(_):
    member("GET /v1/address")
    member("GET /v1/setup")
    admin("POST /v1/setup-code", status=409)
    new = {"grants": [{"right": "read", "on": "anna/"}]}
    member("DELETE /v1/signins/{id}", id=member("POST /v1/signins", new)["id"])
    member("POST /v1/login-certificate")
    member("GET /v1/login")
    code = member("POST /v1/signins", new)
    member("POST /v1/signins/redeem", {"code": code["code"]}, wrong_body={"code": f"{code['id']}.wrong"})
    member("DELETE /v1/keys/{id}", id=code["id"])


@scenario
def users(_):
    admin("POST /v1/users", {"name": "cleo", "home": "cleo/"})
    admin("PATCH /v1/users/{name}", {"shares_home": False}, name="cleo")
    admin("POST /v1/signouts", {"user": "cleo"})
    admin("PATCH /v1/sharing/{name}", {"user": "cleo", "role": "read"}, name="bucket/")
    member("GET /v1/sharing/{name}", name="bucket/")
    member("GET /v1/sharing")
    admin("POST /v1/welcomes", {"user": "cleo"})
    admin("DELETE /v1/users/{name}", name="cleo")


@scenario
def invitations(_):
    # A revocation rewrites every unexpired invitation, and a node keeps its vote on each such write for ten minutes.
    admin("POST /v1/invitations", {"expires_in_secs": 1})
    admin("DELETE /v1/invitations")


@scenario
def key_reset(_):
    admin("GET /v1/key-reset")
    admin("POST /v1/key-reset", {"generation": 7}, status=409)


@scenario
def quotas(_):
    admin("PUT /v1/quotas/{name}", {"bytes": 1 << 30}, name="anna/")
    member("GET /v1/quotas")
    admin("DELETE /v1/quotas/{name}", name="anna/")


@scenario
def history(number):
    folder = f"anna/history/{number}/"
    name = f"{folder}file"
    admin("PUT /v1/history?folder={folder}", {"keep_secs": 30 * 86400}, folder="anna/history/")
    member("GET /v1/history?folder={folder}", folder=folder)
    version = member("PUT /v1/files/{name}", b"first", name=name)["version"]
    member("POST /v1/snapshots", {"folder": folder, "name": "before"})
    member("GET /v1/snapshots?folder={folder}", folder=folder)
    admin("DELETE /v1/snapshots?folder={folder}&name=before", folder=folder)
    member("DELETE /v1/files/{name}", name=name)
    member("GET /v1/trash?prefix={folder}", folder=folder)
    member("GET /v1/versions/{name}", name=name)
    member("GET /v1/earlier/{name}", name=name)
    finishes(member("POST /v1/restore", {"name": name, "version": version}))
    finishes(admin("POST /v1/purge", {"name": name, "scope": "all"}))
    admin("DELETE /v1/history?folder={folder}", folder="anna/history/")


@scenario
def reads(number):
    folder = "anna/reads/"
    name = f"{folder}photo.png"
    cursor = member("GET /v1/changes")["cursor"]
    # New content each time, and too large for the database.
    cid = member("PUT /v1/files/{name}", picture(number) + bytes(70_000), name=name)["cid"]
    member("GET /v1/changes?cursor={cursor}", cursor=cursor)
    member("HEAD /v1/files/{name}", name=name)
    for route in ["files", "stat", "locate", "thumbnails"]:
        member(f"GET /v1/{route}/{{name}}", name=name)
    admin("GET /v1/chunks/{cid}", cid=cid)
    admin("GET /ipfs/{cid}?format=raw", cid=cid)
    member("GET /v1/cids/{cid}", cid=cid)
    member("GET /v1/files?prefix={folder}", folder=folder)
    member("GET /v1/sizes?depth=1&folder={folder}", folder=folder)
    member("GET /v1/recent-files")
    member("GET /v1/search?q=photo&prefix={folder}", folder=folder)
    member("GET /v1/archive/{folder}", folder=folder)
    member("POST /v1/archives", {"folder": folder})
    member("POST /v1/links", {"name": name})


@scenario
def syncs(_):
    name = "anna/synced"
    version = member("PUT /v1/files/{name}", b"text", name=name)["version"]
    member("GET /v1/fate/{name}?version={version}", name=name, version=version)
    versions = {"versions": [{"name": name, "version": version}]}
    member("POST /v1/approvals", versions)
    member("POST /v1/approvals/find", versions)
    member("GET /v1/changes", headers={"Kepler-Sync": "id=1&device=laptop&folder=anna%2F&state=synced"})
    member("GET /v1/syncs")


@scenario
def writes(_):
    form = b'--b\r\nContent-Disposition: form-data; name="file"; filename="form"\r\n\r\ntext\r\n--b--\r\n'
    member("POST /v1/files?prefix=anna/", form, headers={"Content-Type": "multipart/form-data; boundary=b"})
    member("POST /v1/pages", b'[{"name": "anna/paged", "size": 4}]\ntext')
    member("PATCH /v1/files/{name}", b"more", name="anna/form")
    member("POST /v1/copy", {"from": "anna/form", "to": "anna/copy"})
    member("POST /v1/move", {"from": "anna/copy", "to": "anna/moved"})
    member("POST /v1/compose", {"to": "anna/composed", "pieces": [{"from": "anna/form"}, {"text": "end"}]})


@scenario
def folders(number):
    first, copy, moved = (f"anna/folders/{number}/{name}/" for name in ["first", "copy", "moved"])
    member("POST /v1/folders", {"name": first})
    finishes(member("POST /v1/folders/copy", {"from": first, "to": copy}))
    finishes(member("POST /v1/folders/move", {"from": copy, "to": moved}))
    finishes(member("DELETE /v1/folders/{name}", name=moved))


@scenario
def uploads(_):
    upload = member("POST /v1/uploads", {"name": "anna/parts"})["id"]
    member("PUT /v1/uploads/{id}/{part}", b"part", id=upload, part=1)
    member("GET /v1/uploads")
    member("GET /v1/uploads/{id}", id=upload)
    member("POST /v1/uploads/{id}/complete", {"parts": 1}, id=upload)
    member("DELETE /v1/uploads/{id}", id=member("POST /v1/uploads", {"name": "anna/parts"})["id"])


@scenario
def s3_verbs(_):
    s3("GET", "/")
    s3("PUT", "/bucket/object", body=b"text")
    s3("HEAD", "/bucket/object")
    s3("GET", "/bucket/object")
    s3("GET", "/bucket", "list-type=2")
    s3("PUT", "/bucket/copy", headers={"x-amz-copy-source": "/bucket/object"})
    s3("DELETE", "/bucket/copy")
    upload = re.search("<UploadId>(.*)</UploadId>", s3("POST", "/bucket/parts", "uploads="))[1]
    s3("PUT", "/bucket/parts", f"partNumber=1&uploadId={upload}", b"part")
    part = f"<Part><PartNumber>1</PartNumber><ETag>{hashlib.md5(b'part').hexdigest()}</ETag></Part>"
    body = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
    assert "<ETag>" in s3("POST", "/bucket/parts", f"uploadId={upload}", body)


@scenario
def webdav_verbs(number):
    folder = f"/dav/anna/{number}"
    member(f"MKCOL {folder}")
    member(f"OPTIONS {folder}")
    member(f"PUT {folder}/file", b"text")
    member(f"GET {folder}/file")
    member(f"PROPFIND {folder}/", headers={"Depth": "1"})
    lock = b'<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
    token = re.search(r"locktoken>\s*<[^>]*>([^<]+)", member(f"LOCK {folder}/file", lock).decode())[1]
    member(f"UNLOCK {folder}/file", headers={"Lock-Token": f"<{token}>"})
    member(f"COPY {folder}/file", headers={"Destination": f"{folder}/copy"})
    member(f"MOVE {folder}/copy", headers={"Destination": f"{folder}/moved"})
    member(f"DELETE {folder}/moved")


def sign_in(address, body):
    return Client(address).send("POST", "/v1/sessions", body, {})[0]


def check_growth(what, before, most):
    # A backup that runs in the background holds 32 MiB while it derives its key.
    deadline = time.monotonic() + 60
    while (growth := memory_mib() - before) > most:
        assert time.monotonic() < deadline, f"{what} left {growth:.1f} MiB behind"
        time.sleep(0.1)


def run_round(run_scenario, number):
    if number % WRITES_EVERY == 0:
        repeats.clear()
        run_scenario(number)
    else:
        for as_stranger, signed_in in repeats.values():
            send_any(*as_stranger)
            send_any(*signed_in)
    requests.update(repeats.keys())


def stands_still(sizes):
    return len(sizes) > STILL_ROUNDS and abs(sizes[-1] - sizes[-1 - STILL_ROUNDS]) <= STILL_MIB


def repeat(run_scenario):
    name = run_scenario.__name__
    sizes = []
    for number in range(ROUNDS):
        run_round(run_scenario, number)
        if number >= WARM_UP_ROUNDS:
            check_growth(name, sizes[WARM_UP_ROUNDS - 1], SCENARIO_MIB)
        sizes.append(memory_mib())
        if not IS_FULL and stands_still(sizes):
            break
    print(f"{name}: {sizes[0]:.1f} MiB after one round, {sizes[-1]:.1f} MiB after {len(sizes)}", flush=True)


def main():
    start = memory_mib()
    with ThreadPoolExecutor(20) as pool:
        guesses = [{"user": f"guest {number}", "password": "a wrong one"} for number in range(20)]
        assert set(pool.map(partial(sign_in, "127.0.0.3"), guesses)) == {401}
    check_growth("concurrent sign-ins", start, SCENARIO_MIB)

    for run_scenario in scenarios:
        repeat(run_scenario)
    check_growth("all scenarios", start, TOTAL_MIB)

    paths = admin("GET /v1/openapi.json")["paths"]
    described = [f"{method.upper()} {path}" for path, methods in paths.items() for method in methods]
    fewest = ROUNDS if IS_FULL else STILL_ROUNDS
    missing = [operation for operation in described if requests[operation] < fewest]
    assert not missing, f"no scenario repeats {missing}"
    print(f"{len(described)} operations were repeated at least {fewest} times")


main()
