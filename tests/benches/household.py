#!/usr/bin/env python3
"""`tests/benches/rivals household`: measures what people wait for on hard disks, slow links and with a distant machine.

  BENCH_PARTS          fsyncs distance link browser clients (all of them)
  BENCH_ROUNDS         how often the builds take turns (3); the browser has one turn
  BENCH_LARGE_MIB      the size of the large file (128)
  BENCH_LINK_MBIT      the rate of the links for its upload (200); keep it below what the processors can store
  BENCH_BROWSER_FILES  the number of files of 4 KiB that the web UI uploads (1000)
  BENCH_PHOTOS         the number of files of 3 MiB that a client syncs (40)

It needs root, and the programs in PARTS. The nodes must have been built after `make ui`.
"""

import json
import os
import secrets
import shutil
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from house import RARE_GOSSIP_MS, TOKEN, Conditions, House
from mounts import mounted
from rounds import ROUNDS, in_turns, print_table, ratio, spread
from stores import BUCKET, PRIVATE_ADDRESS, SYSTEMS, run, scratch_folder, setting
from transfers import Client

LARGE_MIB = setting("BENCH_LARGE_MIB", 128)
BROWSER_FILES = setting("BENCH_BROWSER_FILES", 1000)
PHOTOS = setting("BENCH_PHOTOS", 40)
BUILDS = SYSTEMS["kepler"].builds()

HARD_DISKS = Conditions(fsync_ms=15)
QUIET_FAST_DISKS = Conditions(has_rare_gossip=True)
QUIET_SLOW_DISKS = Conditions(fsync_ms=30, has_rare_gossip=True)
DISTANT_THIRD = Conditions(distance_ms=50)
LIMITED_LINKS = Conditions(megabits=setting("BENCH_LINK_MBIT", 200))

SMALL_BYTES = 4096
SAMPLES_PER_TURN = 3
# Enough for a node to learn the latencies of the others.
WARM_UP_PUTS = 20
# The share of a full Ethernet frame that is TCP's payload.
PAYLOAD_SHARE = 1448 / 1514

LOCK_REQUEST = b'<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
DATE_REQUEST = b"""<propertyupdate xmlns="DAV:"><set><prop>
<Win32LastModifiedTime xmlns="urn:schemas-microsoft-com:">Sun, 14 Jul 2019 12:00:00 GMT</Win32LastModifiedTime>
</prop></set></propertyupdate>"""

# Samples by row and column.
Table = dict[str, dict[str, list[float]]]


def new_table() -> Table:
    return defaultdict(lambda: defaultdict(list))


def new_name() -> str:
    return secrets.token_hex(8)


def random_file(folder: Path, size: int) -> Path:
    file = folder / new_name()
    file.write_bytes(os.urandom(size))
    return file


def random_folder(parent: Path, count: int, size: int) -> Path:
    folder = parent / new_name()
    folder.mkdir()
    for _ in range(count):
        random_file(folder, size)
    return folder


class Laptop:
    """Each method is one operation whose latency is measured."""

    def __init__(self, house: House) -> None:
        self.house = house
        client = str(Path(house.program).with_name("kepler"))
        command = ["env", f"KEPLER_TOKEN={TOKEN}", client, "mount", "--foreground", "--url", house.url()]
        self.folder = Path(house.cleanup.enter_context(mounted(command)).path) / BUCKET
        self.copies: list[Path] = []

    def put(self) -> None:
        put(self.house)

    def put_if_absent(self) -> None:
        put(self.house, {"If-None-Match": "*"})

    def list_folder(self) -> None:
        self.house.request("GET", f"/v1/files?prefix={BUCKET}/&limit=10")

    def copy(self) -> None:
        self.copies.append(self.folder / new_name())
        run(["cp", str(random_file(self.house.nodes.folder, SMALL_BYTES)), str(self.copies[-1])])

    def unlink_copy(self) -> None:
        self.copies.pop().unlink()

    def save_like_explorer(self) -> None:
        request = self.house.request
        path = f"/dav/{BUCKET}/{new_name()}"
        request("PROPFIND", path, headers={"Depth": "0"}, expected=[404])
        request("PUT", path)
        headers, _ = request("LOCK", path, LOCK_REQUEST)
        lock = headers["Lock-Token"]
        request("PUT", path, os.urandom(SMALL_BYTES), {"If": f"({lock})"})
        request("PROPPATCH", path, DATE_REQUEST, {"If": f"({lock})"})
        request("UNLOCK", path, headers={"Lock-Token": lock})


Operations = dict[str, Callable[[Laptop], None]]


def put(house: House, headers: dict[str, str] | None = None) -> None:
    house.request("PUT", f"/v1/files/{BUCKET}/{new_name()}", os.urandom(SMALL_BYTES), headers)


@contextmanager
def houses(conditions: Conditions) -> Iterator[list[tuple[str, House]]]:
    """A new, warmed-up cluster for each build, with the build's title."""
    with ExitStack() as cleanup:
        started = [(build.title, House(build.program, conditions, cleanup)) for build in BUILDS]
        for _, house in started:
            house.wait_until_ready()
            house.nodes.wait_for(put, house, {"If-None-Match": "*"})
            for _ in range(WARM_UP_PUTS):
                put(house)
        yield started


def latencies_ms(conditions: Conditions, operations: Operations) -> Table:
    table = new_table()
    with houses(conditions) as started:
        for turns in in_turns([(title, Laptop(house)) for title, house in started]):
            for title, laptop in turns:
                laptop.house.reconnect()
                for row, operation in operations.items():
                    for _ in range(SAMPLES_PER_TURN):
                        began = time.monotonic()
                        operation(laptop)
                        table[row][title].append((time.monotonic() - began) * 1000)
    return table


def count_waits(quick: Table, slow: Table, delay_ms: int, summarize: Callable[[list[float]], float]) -> Table:
    """How often an operation waits for a delay in a row: the time that the delay adds, divided by the delay."""
    table = new_table()
    for row, columns in slow.items():
        for title, samples in columns.items():
            table[row][title].append((summarize(samples) - summarize(quick[row][title])) / delay_ms)
    return table


def report(heading: str, table: Table, has_ratios: bool = True) -> None:
    own, *others = titles = list(next(iter(table.values())))
    divisors = others if has_ratios else []
    rows = {}
    for row, columns in table.items():
        rows[row] = [spread(columns[title]) for title in titles] + [ratio(columns[own], columns[title]) for title in divisors]
    print(f"\n## {heading}\n")
    print_table([*titles, *(f"ratio to {title}" for title in divisors)], rows)
    sys.stdout.flush()


def fsyncs() -> None:
    operations: Operations = {
        "a put": Laptop.put,
        "a conditional put": Laptop.put_if_absent,
        "`cp` on the mount": Laptop.copy,
        "an unlink on the mount": Laptop.unlink_copy,
        "a file from Explorer": Laptop.save_like_explorer,
    }
    report(f"Milliseconds with fsyncs of {HARD_DISKS.fsync_ms} ms", latencies_ms(HARD_DISKS, operations))
    fast = latencies_ms(QUIET_FAST_DISKS, operations)
    slow = latencies_ms(QUIET_SLOW_DISKS, operations)
    # The fastest samples count, because the others also waited for background commits.
    waits = count_waits(fast, slow, QUIET_SLOW_DISKS.fsync_ms, min)
    report(f"Fsyncs in a row, with SWIM_PERIOD_MS={RARE_GOSSIP_MS}", waits, has_ratios=False)


def distance() -> None:
    operations: Operations = {"a put": Laptop.put, "a listing": Laptop.list_folder, "a file from Explorer": Laptop.save_like_explorer}
    near = latencies_ms(Conditions(), operations)
    far = latencies_ms(DISTANT_THIRD, operations)
    report("Milliseconds without delays", near)
    report(f"Milliseconds with the third machine {DISTANT_THIRD.distance_ms} ms away", far)
    report("Round trips to that machine", count_waits(near, far, DISTANT_THIRD.distance_ms, statistics.median), has_ratios=False)


def link() -> None:
    table = new_table()
    with houses(LIMITED_LINKS) as started:
        for turns in in_turns(started):
            content = os.urandom(LARGE_MIB << 20)
            for title, house in turns:
                house.reconnect()
                began = time.monotonic()
                _, receipt = house.request("PUT", f"/v1/files/{new_name()}", content)
                if json.loads(receipt)["replicas"]["queued"]:
                    house.nodes.wait_for(house.check_delivered)
                rate = len(content) / 1e6 / (time.monotonic() - began)
                table["MB/s"][title].append(rate)
                table["share of the link"][title].append(rate * 8 / (LIMITED_LINKS.megabits * PAYLOAD_SHARE))
    report(f"An upload of {LARGE_MIB} MiB on links of {LIMITED_LINKS.megabits} Mbit/s, until it has three copies", table)


def browser() -> None:
    table = new_table()
    with houses(HARD_DISKS) as started, scratch_folder() as inputs:
        folder = random_folder(inputs, BROWSER_FILES, SMALL_BYTES)
        for title, house in started:
            seconds = run(["node", "tests/benches/upload.mjs", house.url(), str(folder)], {"KEPLER_TOKEN": TOKEN})
            table["seconds"][title].append(float(seconds))
    report(f"{BROWSER_FILES:,} small files in the web UI, with fsyncs of {HARD_DISKS.fsync_ms} ms", table)


def clients() -> None:
    """Without delays, because MinIO does not call fsync through the C library."""
    table = new_table()
    with ExitStack() as cleanup:
        systems = [*SYSTEMS["kepler-2+1"].builds(), SYSTEMS["minio"]]
        started = [(system.title, Client(*cleanup.enter_context(system.running()))) for system in systems]
        for turns in in_turns(started):
            with scratch_folder() as inputs:
                film = random_file(inputs, LARGE_MIB << 20)
                photos = random_folder(inputs, PHOTOS, 3 << 20)
                for what, path in ((f"{LARGE_MIB} MiB", film), (f"{PHOTOS} photos of 3 MiB", photos)):
                    for title, client in turns:
                        table[f"upload {what}"][title].append(client.upload(path)["mb_per_s"])
                        table[f"download {what}"][title].append(client.download(path)["mb_per_s"])
    rclone = run(["rclone", f"--config={os.devnull}", "version"]).splitlines()[0]
    report(f"MB/s of `kepler`, and of {rclone} with MinIO, without delays", table)


# Each part, and the programs that it needs.
PARTS = {
    "fsyncs": (fsyncs, ["cc"]),
    "distance": (distance, ["vde_switch", "wirefilter"]),
    "link": (link, ["tc"]),
    "browser": (browser, ["cc", "node"]),
    "clients": (clients, ["minio", "rclone", "time"]),
}


def main() -> None:
    chosen = os.environ.get("BENCH_PARTS", "").split() or list(PARTS)
    if unknown := set(chosen) - PARTS.keys():
        sys.exit(f"BENCH_PARTS has {', '.join(sorted(unknown))}; the parts are {', '.join(PARTS)}")
    if not PRIVATE_ADDRESS:
        sys.exit("this benchmark needs root and `ip`, for network namespaces")
    parts = [PARTS[name] for name in chosen]
    if missing := {program for _, programs in parts for program in programs if not shutil.which(program)}:
        sys.exit(f"install {', '.join(sorted(missing))}, or choose other BENCH_PARTS")
    # `ip netns` keeps its names there. The mount is private to this run.
    run(["mount", "-t", "tmpfs", "tmpfs", "/run"])
    for build in BUILDS:
        build.introduce()
    print(f"- rounds: {ROUNDS}, in which the systems take turns; cells show the median, and the lowest and highest")
    for measure, _ in parts:
        measure()


if __name__ == "__main__":
    main()
