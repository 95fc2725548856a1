"""Checks POST /v1/pages as a member who may write shared/. The argument is the node's process id."""

import json
import os
import re
import select
import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

HEADERS = {"Authorization": f"Bearer {os.environ['KEPLER_TOKEN']}"}


def begin(method, path, body=b"", missing=0):
    connection = HTTPConnection("127.0.0.1", 3001)
    connection.request(method, path, body, HEADERS | {"Content-Length": len(body) + missing})
    return connection


def get(name):
    return begin("GET", f"/v1/files/shared/{name}").getresponse()


def file(name, size=0, **fields):
    return {"name": f"shared/{name}", "size": size, **fields}


def post(files, contents=b""):
    return begin("POST", "/v1/pages", json.dumps(files).encode() + b"\n" + contents).getresponse()


def statuses(files, contents=b""):
    return [200 if "stored" in one else one["failed"]["status"] for one in json.load(post(files, contents))["files"]]


def each_file_has_its_own_outcome():
    assert statuses([file(name, 1) for name in "abc"], b"a\nc") == [200] * 3
    version = get("a").headers["ETag"].strip('"')
    files = [
        file("a", 1, if_match=version, content_type="text/csv"),
        file("b", 1, if_match=version),
        file("c", 1, if_absent=True),
        {"name": "elsewhere/d", "size": 1},
        file("e", 1, if_absent=True),
    ]
    assert statuses(files, b"12345") == [200, 412, 412, 403, 200]
    assert b"".join(get(name).read() for name in "abce") == b"1\nc5"
    assert get("a").headers["Content-Type"] == "text/csv"


def a_page_does_not_exceed_a_quota():
    found = statuses([file(f"limited/{number}", 100) for number in range(30)], os.urandom(3000))
    assert set(found) == {200, 507} and found.count(200) <= 10, found


def a_bad_page_stores_nothing():
    for others, contents, status in [
        ([file(number) for number in range(256)], b"", 400),
        ([file("large", 1 << 20)], bytes(1 << 20), 413),
        ([file("good")], b"", 400),
        ([file("short", 2)], b"1", 400),
        ([file("long", 1)], b"12", 400),
        ([file("huge", 2**64 - 1), file("wrapped", 2)], b"1", 400),
        ([file("../name")], b"", 400),
        ([file("type", content_type="none")], b"", 400),
        ([file("version", if_match="none")], b"", 400),
    ]:
        assert post([file("good"), *others], contents).status == status, others
    assert get("good").status == 404


def one_page_too_many_is_refused():
    connections = {connection.sock: connection for connection in (begin("POST", "/v1/pages", b"[]", missing=1) for _ in range(17))}
    answered, _, _ = select.select(list(connections), [], [])
    assert connections.pop(answered[0]).getresponse().status == 429
    for connection in connections.values():
        connection.send(b"\n")
        assert connection.getresponse().status == 200


def many_full_pages_take_little_memory():
    def send(page):
        return post([file(f"{page}/{number}", 4000) for number in range(256)], os.urandom(256 * 4000)).status

    with ThreadPoolExecutor(200) as pool:
        assert set(pool.map(send, range(200))) <= {200, 429}
    peak = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{sys.argv[1]}/status").read_text())[1]) >> 10
    print(f"peak memory: {peak} MiB")
    assert peak < 200


each_file_has_its_own_outcome()
a_page_does_not_exceed_a_quota()
a_bad_page_stores_nothing()
one_page_too_many_is_refused()
if os.environ.get("FULL") == "1":
    many_full_pages_take_little_memory()
