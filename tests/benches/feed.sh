#!/usr/bin/env bash
# What the change feed costs a put of 4 KiB. One node takes turns with and without the triggers that write the feed.
# BENCH_ROUNDS (21) sets the number of turns.
. "$(dirname "$0")/../sync/lib.sh"
demand python3
cluster 1

python3 - "$(find kepler-data -name kepler.db)" "${BENCH_ROUNDS:-21}" <<'PYTHON'
import os, sqlite3, statistics, sys, time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

database, rounds = sqlite3.connect(sys.argv[1], timeout=60), int(sys.argv[2])
triggers = database.execute("SELECT name, sql FROM sqlite_schema WHERE type = 'trigger' AND name LIKE 'change%'").fetchall()
assert triggers

def put(count):
    node, headers = HTTPConnection("127.0.0.1:3001"), {"Authorization": f"Bearer {os.environ['KEPLER_TOKEN']}"}
    for _ in range(count):
        node.request("PUT", f"/v1/files/{os.urandom(8).hex()}", os.urandom(4096), headers)
        answer = node.getresponse()
        assert answer.read() and answer.status < 300

def seconds(clients, has_feed):
    database.executescript(";".join(f"DROP TRIGGER IF EXISTS {name}; {sql if has_feed else ''}" for name, sql in triggers))
    put(20)
    began = time.monotonic()
    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(put, [480 // clients] * clients))
    return time.monotonic() - began

print("\n| clients | time with the feed over time without, median | quartiles |\n| --- | ---: | ---: |")
for clients in (1, 16):
    turns = [{has_feed: seconds(clients, has_feed) for has_feed in (n % 2, 1 - n % 2)} for n in range(rounds)]
    low, median, high = statistics.quantiles(turn[1] / turn[0] for turn in turns)
    print(f"| {clients} | {median:.3f} | {low:.2f} to {high:.2f} |")
PYTHON
