#!/usr/bin/env python3
"""`mounts.py URL`: measures `kepler mount` of that node beside s3fs and `rclone mount` of a rival, and prints a table.

The rival's bucket is named by EP, BUCKET, KEY, SECRET and REGION. The mounts take turns at each row, as they ship, mounted anew
with empty caches. One program works on them, and all three have a file in their store when its close returns.
"""

import http.client
import os
import random
import re
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager

URL = sys.argv[1]
MIB, PAGE = 1 << 20, 4096
LARGE_MIB = int(os.environ.get("BENCH_LARGE_MIB", 1024))
FILES = int(os.environ.get("BENCH_MOUNT_FILES", 10_000))
# Random reads end after so many, or so many seconds.
READS, READ_FOR = 2_000, 15
NOISE = os.urandom(MIB)
EP, BUCKET, KEY, SECRET, REGION = (os.environ[name] for name in ("EP", "BUCKET", "KEY", "SECRET", "REGION"))
MOUNTS = {
    "kepler mount": ["kepler", "mount", "--foreground", "--url", URL],
    "s3fs": ["s3fs", "-f", "-o", f"url={EP},use_path_request_style,endpoint={REGION}", BUCKET],
    "rclone mount": ["rclone", "mount", f":s3,provider=SeaweedFS,env_auth,endpoint='{EP}',region={REGION}:{BUCKET}"],
}


@contextmanager
def mounted(command):
    """A new mount with a home of its own."""
    with tempfile.TemporaryDirectory() as home:
        at = f"{home}/at"
        os.mkdir(at)
        keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWSACCESSKEYID": KEY, "AWSSECRETACCESSKEY": SECRET}
        environment = {"PATH": os.environ["PATH"], "HOME": home, "AWS_EC2_METADATA_DISABLED": "true", **keys}
        with subprocess.Popen([*command, at], env=environment, stdout=sys.stderr) as process:
            while not os.path.ismount(at):
                assert process.poll() is None, f"{command[0]} ended"
                time.sleep(0.05)
            try:
                yield Folder(at)
            finally:
                subprocess.run(["umount", "-l", at], check=True)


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

    def __init__(self):
        self.connection = http.client.HTTPConnection(URL.removeprefix("http://"))

    def open(self, name, headers=()):
        self.connection.request("GET", f"/v1/files/by-kepler/{name}", headers=dict(headers))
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
    offsets = random.Random(1).sample(range(0, LARGE_MIB * MIB, PAGE), READS)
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


def main():
    for program in ("s3fs", "rclone"):
        print("-", program, re.search(r"\d+\.[\d.]+", subprocess.getoutput(f"{program} --version"))[0], "on SeaweedFS's S3, without fsync")
    print("\nOne program; the mounts take turns at each row, as they ship, mounted anew with empty caches.\n")
    print("| what |", " | ".join(MOUNTS), "| to the better | HTTP API | to the API |\n|" + " --- |" * (len(MOUNTS) + 4))
    for what, work in [
        (f"write {LARGE_MIB} MiB, MB/s", write_large), ("read it, MB/s", read_large), ("random reads of 4 KiB in it, a second", read_random),
        (f"create {FILES:,} files of 4 KiB, a second", create), ("list them with their sizes", list_long),
        ("read them", read_small), ("delete them", delete),
    ]:
        rates = []
        for command in MOUNTS.values():
            with mounted(command) as folder:
                folder.path += f"/by-{command[0]}"
                os.makedirs(folder.path, exist_ok=True)
                rates.append(rate(work, folder))
        api = rate(work, Api()) if work in (read_large, read_random, read_small) else None
        cells = [*(f"{one:,.0f}" for one in rates), f"{rates[0] / max(rates[1:]):.2f}", *([f"{api:,.0f}", f"{rates[0] / api:.2f}"] if api else "--")]
        print(f"| {what} |", " | ".join(cells), "|", flush=True)


main()
