#!/usr/bin/env python3
"""`tests/benches/rivals mounts`: measures `kepler mount`, beside s3fs and `rclone mount` of SeaweedFS if they are available.

The mounts take turns at each row, as they ship, mounted anew with empty caches. One program works on them, and all have
a file in their store when its close returns.
"""

import http.client
import os
import random
import re
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from clients import REGION, LoadError
from rounds import ROUNDS, chosen_loads, in_turns, print_table, ratio, spread
from stores import BUCKET, ENVIRONMENT, KEY, SECRET, SYSTEMS, chosen_systems, run, scratch_folder, setting

MIB, PAGE = 1 << 20, 4096
LARGE_MIB = setting("BENCH_LARGE_MIB", 520)
FILES = setting("BENCH_MOUNT_FILES", 10_000)
# Random reads end after so many, or so many seconds.
READS, READ_FOR = 2_000, 15
# New in each round, so that nothing is deduplicated.
NOISE = bytearray(MIB)
API = "HTTP API"


@contextmanager
def mounted(command):
    """A new mount with a home of its own."""
    with scratch_folder() as home:
        at = f"{home}/at"
        os.mkdir(at)
        keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWSACCESSKEYID": KEY, "AWSSECRETACCESSKEY": SECRET}
        environment = {**ENVIRONMENT, "HOME": home, **keys}
        with subprocess.Popen([*command, at], env=environment, stdout=sys.stderr) as process:
            while not os.path.ismount(at):
                assert process.poll() is None, f"{command[0]} ended"
                time.sleep(0.05)
            try:
                yield Folder(at)
            finally:
                run(["umount", "-l", at] if os.geteuid() == 0 else ["fusermount3", "-uz", at])


class Folder:
    """Reads by a mount."""

    def __init__(self, path):
        self.path = path

    def open(self, name):
        return open(f"{self.path}/{name}", "rb", buffering=0)

    def pages(self, name, offsets):
        with self.open(name) as file:
            yield from (os.pread(file.fileno(), PAGE, offset) for offset in offsets)


class Api:
    """The same by the HTTP API, on one connection."""

    def __init__(self, url, folder):
        self.folder = folder
        self.connection = http.client.HTTPConnection(url.removeprefix("http://"))

    def open(self, name, headers=()):
        self.connection.request("GET", f"/v1/files/{self.folder}/{name}", headers=dict(headers))
        return self.connection.getresponse()

    def pages(self, name, offsets):
        return (self.open(name, {"Range": f"bytes={offset}-{offset + PAGE - 1}"}).read() for offset in offsets)


def content(number, size):
    """Bytes that no other number has."""
    return number.to_bytes(8, "big") + NOISE[8:size]


def write_large(folder):
    with open(f"{folder.path}/large", "wb") as file:
        for number in range(LARGE_MIB):
            file.write(content(number, MIB))
    return LARGE_MIB * MIB / 1e6


def read_large(source):
    buffer = bytearray(MIB)
    with source.open("large") as file:
        for number in range(LARGE_MIB):
            assert file.readinto(buffer) == MIB and buffer[:PAGE] == content(number, PAGE)
    return LARGE_MIB * MIB / 1e6


def read_random(source):
    offsets = random.Random(1).sample(range(0, LARGE_MIB * MIB, PAGE), min(READS, LARGE_MIB * MIB // PAGE))
    end, done = time.monotonic() + READ_FOR, 0
    for offset, page in zip(offsets, source.pages("large", offsets)):
        assert page[8:] == NOISE[offset % MIB + 8:offset % MIB + PAGE]
        done += 1
        if time.monotonic() > end:
            break
    return done


def create(folder):
    os.mkdir(f"{folder.path}/small")
    for number in range(FILES):
        with open(f"{folder.path}/small/{number}", "wb") as file:
            file.write(content(number, PAGE))
    return FILES


def list_long(folder):
    assert sum(entry.stat().st_size for entry in os.scandir(f"{folder.path}/small")) == FILES * PAGE
    return FILES


def read_small(source):
    for number in range(FILES):
        with source.open(f"small/{number}") as file:
            assert file.read() == content(number, PAGE)
    return FILES


def delete(folder):
    subprocess.run(["rm", "-r", f"{folder.path}/small"], check=True)
    return FILES


def rate(work, place):
    """What `work` counts, a second."""
    os.sync()
    begun = time.monotonic()
    return work(place) / (time.monotonic() - begun)


def other_mounts(clusters: ExitStack) -> dict[str, list[str]]:
    """The commands of the other mounts that can be measured. Starts SeaweedFS for them."""
    weed = SYSTEMS["weed-s3"]
    if not any(system.program == weed.program for system in chosen_systems()) or not weed.introduce():
        print("- s3fs and rclone mount: left out; they need SeaweedFS")
        return {}
    try:
        _, endpoint = clusters.enter_context(weed.running())
    except LoadError as error:
        print(f"- s3fs and rclone mount: left out; SeaweedFS failed: {error}")
        return {}
    commands = {
        "s3fs": ["s3fs", "-f", "-o", f"url={endpoint.url},use_path_request_style,endpoint={REGION}", BUCKET],
        "rclone mount": ["rclone", "mount", f":s3,provider=SeaweedFS,env_auth,endpoint='{endpoint.url}',region={REGION}:{BUCKET}"],
    }
    available = {}
    for title, command in commands.items():
        if shutil.which(command[0]):
            print(f"- {title}:", re.search(r"\d+\.[\d.]+", run([command[0], "--version"]))[0], "on SeaweedFS")
            available[title] = command
        else:
            print(f"- {title}: left out; install {command[0]}")
    return available


def measure(mounts: dict[str, list[str]], url: str) -> dict[str, dict[str, list[float]]]:
    """The rates of all rounds, by row and column."""
    large = {f"write {LARGE_MIB} MiB, MB/s": write_large, "read it, MB/s": read_large, "random reads of 4 KiB in it, a second": read_random}
    small = {
        f"create {FILES:,} files of 4 KiB, a second": create,
        "list them with their sizes": list_long,
        "read them": read_small,
        "delete them": delete,
    }
    rates = {}
    for number, turns in enumerate(in_turns(list(mounts.items()))):
        NOISE[:] = os.urandom(MIB)
        for row, work in chosen_loads([large, small]):
            columns = rates.setdefault(row, {})
            for title, command in turns:
                with mounted(command) as folder:
                    folder.path += f"/{Path(command[0]).name}-{number}"
                    os.makedirs(folder.path, exist_ok=True)
                    columns.setdefault(title, []).append(rate(work, folder))
            if work in (read_large, read_random, read_small):
                columns.setdefault(API, []).append(rate(work, Api(url, f"kepler-{number}")))
    return rates


def main(clusters: ExitStack) -> None:
    if not os.access("/dev/fuse", os.R_OK | os.W_OK):
        sys.exit("mounts need access to /dev/fuse")
    ours = {}
    urls = []
    for system in SYSTEMS["kepler"].builds():
        system.introduce()
        _, endpoint = clusters.enter_context(system.running())
        client = str(Path(system.program).with_name("kepler"))
        ours[system.title.replace("KeplerFS", "kepler mount")] = [client, "mount", "--foreground", "--url", endpoint.url]
        urls.append(endpoint.url)
    others = other_mounts(clusters)
    mounts = ours | others
    rates = measure(mounts, urls[0])
    if not rates:
        sys.exit("nothing was measured: check BENCH_ROWS")
    print("\nOne program; the mounts take turns at each row, as they ship, mounted anew with empty caches.")
    print(f"Cells show the median of {ROUNDS} rounds, and the lowest and highest.\n")
    labels = [*mounts, API]
    print_table(labels, {row: [spread(of.get(label)) for label in labels] for row, of in rates.items()})
    own, *rest = labels
    print(f"\n{own}, divided by each other column in the same round.\n")
    print_table(rest, {row: [ratio(of[own], of.get(label)) for label in rest] for row, of in rates.items()})


if __name__ == "__main__":
    with ExitStack() as stack:
        main(stack)
