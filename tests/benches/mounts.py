#!/usr/bin/env python3
"""`tests/benches/rivals mounts`: measures `kepler mount`, beside `weed mount` and s3fs on SeaweedFS if they are available.

The mounts take turns at each row, as they ship, mounted anew with empty caches. One program works on them. All but
`--write-back` have a file in their store when its close returns, and only KeplerFS has synced it to disk.
"""

import http.client
import os
import random
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, contextmanager
from pathlib import Path

from clients import REGION, LoadError
from inputs import source_tree
from rounds import ROUNDS, chosen_loads, in_turns, print_table, ratio, spread
from stores import BUCKET, ENVIRONMENT, KEY, SECRET, SYSTEMS, chosen_systems, run, scratch_folder, setting

MIB, PAGE = 1 << 20, 4096
LARGE_MIB = setting("BENCH_LARGE_MIB", 520)
FILES = setting("BENCH_MOUNT_FILES", 1_000)
LINES = 100
GIT = "git -c user.name=Test -c user.email=test@example.org -c safe.directory='*'"
# Random reads end after so many, or so many seconds.
READS, READ_FOR = 2_000, 15
# New in each round, so that nothing is deduplicated.
NOISE = bytearray(MIB)
API = "HTTP API"
WRITE_BACK = "--write-back"
UNTIL_STORED = "the same, until all is stored"


@contextmanager
def mounted(command):
    """A new mount with a home of its own. Its path is the last argument, or the end of that if it ends in `=`."""
    with scratch_folder() as home:
        at = f"{home}/at"
        os.mkdir(at)
        keys = {"AWSACCESSKEYID": KEY, "AWSSECRETACCESSKEY": SECRET}
        environment = {**ENVIRONMENT, "HOME": home, "TMPDIR": home, **keys}
        arguments = [*command[:-1], command[-1] + at] if command[-1].endswith("=") else [*command, at]
        with subprocess.Popen(arguments, env=environment, stdout=sys.stderr) as process:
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


def make_sources(folder: str) -> None:
    """A tree of this project's files, with an archive and a repository of it. Each copy has bytes that nothing else has."""
    for tree in ("tar", "cp", "rsync", "git"):
        source_tree(Path(folder, tree), FILES)
    script = f"tar cf tree.tar -C tar . && cd git && git init -q && git add -Af && {GIT} commit -qm tree && git gc -q"
    subprocess.run(script, shell=True, cwd=folder, env=ENVIRONMENT, check=True)


def program(script: str, sources: str, count: int = FILES) -> Callable[[Folder], int]:
    """A load that runs a shell script in the mount, and handles `count` things."""

    def work(folder: Folder) -> int:
        environment = {**ENVIRONMENT, "SOURCES": sources}
        subprocess.run(["sh", "-ec", script], cwd=folder.path, env=environment, stdout=subprocess.DEVNULL, check=True)
        return count

    return work


def tree_loads(sources: str) -> list[dict[str, Callable[[Folder], int]]]:
    """Groups of loads. The first of each stores what the others need."""
    rsync = "rsync -a --no-o --no-g $SOURCES/rsync/ rsync"
    groups = [
        {
            f"`tar x` of {FILES:,} source files, files a second": "mkdir tar; tar xf $SOURCES/tree.tar --no-same-owner -C tar",
            "`ls -lR`": f"test $(ls -lAR tar | grep -c ^-) = {FILES}",
            "`grep -r`": f"test $(grep -rl . tar | wc -l) = {FILES}",
            "`chmod -R`": "chmod -R go-r tar",
            "`rm -r`": "rm -r tar",
        },
        {"`cp -r`": "cp -r $SOURCES/cp cp"},
        {"`rsync -a`": rsync, "`rsync -a`, unchanged": rsync},
        {"`git clone`": f"{GIT} clone -q file://$SOURCES/git git", "`git status`": f"{GIT} -C git status -s"},
    ]
    append = f"head -c 3000000 /dev/urandom > log; for n in $(seq {LINES}); do echo line $n >> log; done"
    loads = [{row: program(script, sources) for row, script in group.items()} for group in groups]
    return [*loads, {"lines appended to a log of 3 MB, a second": program(append, sources, LINES)}]


def timed(work, place) -> tuple[float, float]:
    """What `work` counts, and when it began."""
    os.sync()
    begun = time.monotonic()
    return work(place), begun


def rate(count: float, begun: float) -> float:
    return count / (time.monotonic() - begun)


def other_mounts(clusters: ExitStack) -> dict[str, list[str]]:
    """The commands of the other mounts that can be measured. Starts SeaweedFS for them."""
    weed = SYSTEMS["weed-s3"]
    if not any(system.program == weed.program for system in chosen_systems()) or not weed.introduce():
        print("- the other mounts: left out; they need SeaweedFS")
        return {}
    try:
        _, endpoint = clusters.enter_context(weed.running())
    except LoadError as error:
        print(f"- the other mounts: left out; SeaweedFS failed: {error}")
        return {}
    commands = {
        "weed mount": [weed.program, "mount", f"-filer={endpoint.host}:9301", f"-filer.path=/buckets/{BUCKET}", "-dir="],
        "s3fs": ["s3fs", "-f", "-o", f"url={endpoint.url},use_path_request_style,endpoint={REGION}", BUCKET],
    }
    available = {}
    for title, command in commands.items():
        if shutil.which(command[0]):
            version = run([command[0], "version" if command[0] == weed.program else "--version"])
            print(f"- {title}:", re.search(r"\d+\.[\d.]+", version)[0], "on SeaweedFS")
            available[title] = command
        else:
            print(f"- {title}: left out; install {command[0]}")
    return available


def measure(mounts: dict[str, list[str]], url: str) -> dict[str, dict[str, list[float]]]:
    """The rates of all rounds, by row and column."""
    large = {f"write {LARGE_MIB} MiB, MB/s": write_large, "read it, MB/s": read_large, "random reads of 4 KiB in it, a second": read_random}
    rates = {}
    for number, turns in enumerate(in_turns(list(mounts.items()))):
        # Two columns share a cluster, so each needs bytes of its own.
        with ExitStack() as stack:
            sources = {title: stack.enter_context(scratch_folder()) for title, _ in turns}
            noise = {title: os.urandom(MIB) for title, _ in turns}
            loads = {}
            for title, folder in sources.items():
                make_sources(folder)
                loads[title] = dict(chosen_loads([large, *tree_loads(folder)]))
            for row in loads[turns[0][0]]:
                columns = rates.setdefault(row, {})
                for title, command in turns:
                    NOISE[:] = noise[title]
                    work = loads[title][row]
                    name = f"{list(mounts).index(title)}-{number}"
                    with mounted(command) as folder:
                        folder.path += f"/{name}"
                        os.makedirs(folder.path, exist_ok=True)
                        done = timed(work, folder)
                        columns.setdefault(title, []).append(rate(*done))
                    if title == WRITE_BACK:
                        columns.setdefault(UNTIL_STORED, []).append(rate(*done))
                    if title == next(iter(mounts)) and work in (read_large, read_random):
                        columns.setdefault(API, []).append(rate(*timed(work, Api(url, name))))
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
    mounts = ours | {WRITE_BACK: [*next(iter(ours.values())), WRITE_BACK]} | other_mounts(clusters)
    rates = measure(mounts, urls[0])
    if not rates:
        sys.exit("nothing was measured: check BENCH_ROWS")
    print("\nOne program; the mounts take turns at each row, as they ship, mounted anew with empty caches.")
    print(f"Cells show the median of {ROUNDS} rounds, and the lowest and highest.\n")
    labels = [*mounts, API]
    labels.insert(labels.index(WRITE_BACK) + 1, UNTIL_STORED)
    print_table(labels, {row: [spread(of.get(label)) for label in labels] for row, of in rates.items()})
    own, *rest = labels
    print(f"\n{own}, divided by each other column in the same round.\n")
    print_table(rest, {row: [ratio(of[own], of.get(label)) for label in rest] for row, of in rates.items()})


if __name__ == "__main__":
    with ExitStack() as stack:
        main(stack)
