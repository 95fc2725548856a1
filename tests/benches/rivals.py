#!/usr/bin/env python3
"""The loads and the report of `tests/benches/rivals`, which describes the variables that choose systems, loads and sizes."""

import os
import random
import re
import shlex
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from clients import REGION, Endpoint, LoadError
from inputs import flush, write_random
from rounds import ROUNDS, chosen_loads, in_turns, print_table, ratio, spread
from stores import CURL, Nodes, System, chosen_systems, run, scratch_folder, setting
from transfers import Client, rclone

Figures = dict[str, Any]

ALL_LOADS = "large small single range parts client sync folder down"
LOADS = set(os.environ.get("BENCH_LOADS", ALL_LOADS).split())
SYNC_FILES = setting("BENCH_SYNC_FILES", 50_000)
FOLDER_FILES = setting("BENCH_FOLDER_FILES", 10_000)
PHOTOS = setting("BENCH_PHOTOS", 200)
TWO_WAY_FILES = setting("BENCH_TWO_WAY_FILES", 2_000)
LARGE_BYTES = setting("BENCH_LARGE_MIB", 1024) << 20
LARGE = f"{LARGE_BYTES >> 30} GiB" if LARGE_BYTES % (1 << 30) == 0 else f"{LARGE_BYTES >> 20} MiB"
SETS = [pair.split(":") for pair in os.environ.get("BENCH_SETS", "4K:3000,64K:1500,4M:100").split(",")]

# Time for the other nodes to notice that one was killed.
NOTICE_SECONDS = 5

# The most puts of each size by a single client.
SINGLE_PUTS = 50

DOWN = ", one node down"
DISK = "the disk (`dd` with fsync)"


def large_file(folder: Path, name: str = "large") -> Path:
    """A file of random bytes, in the page cache. Each system gets it once, on a new cluster."""
    path = folder / name
    if not path.exists():
        write_random(path, LARGE_BYTES >> 20)
    subprocess.run(["cat", path], stdout=subprocess.DEVNULL, check=True)
    return path


def small_files(folder: Path, count: int, name: str = "tree", size: int = 4096) -> Path:
    """A tree of files with random bytes, 500 in a folder."""
    tree = folder / f"{name}-{count}"
    if not tree.exists():
        for number in range(count):
            path = tree / str(number // 500) / str(number)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(os.urandom(size))
    return tree


def measure_disk(inputs: Path) -> Figures:
    """The faster of a direct and a buffered write of the large file, with fsync."""
    target = inputs / "dd"
    seconds = []
    for flags in (["oflag=direct"], []):
        command = ["dd", f"if={large_file(inputs)}", f"of={target}", "bs=4M", "conv=fsync", "status=none", *flags]
        flush(inputs)
        began = time.monotonic()
        # Not every file system can write directly.
        if subprocess.run(command, check=False).returncode == 0:
            seconds.append(time.monotonic() - began)
        target.unlink(missing_ok=True)
    return {"label": DISK, "row": f"put {LARGE}", "limit": LARGE_BYTES / 1e6 / min(seconds)}


class Cluster:
    """Three running nodes of one system. Every request goes to the first."""

    def __init__(self, nodes: Nodes, endpoint: Endpoint, inputs: Path) -> None:
        self.nodes = nodes
        self.endpoint = endpoint
        self.inputs = inputs
        self.curl = list(CURL)
        self.synced: set[int] = set()
        if endpoint.certificate:
            self.curl += ["--cacert", endpoint.certificate]
        if endpoint.key:
            self.curl += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--aws-sigv4", f"aws:amz:{REGION}:s3"]
            self.curl += ["-u", f"{endpoint.key}:{endpoint.secret}"]
        self.curl.append(f"{endpoint.url}/{endpoint.folder}/large")

    def written_bytes(self) -> float:
        """What a node has written to its disk, on average."""
        counters = [Path(f"/proc/{pid}/io").read_text() for pid in self.nodes.pids()]
        return statistics.mean(int(re.search(r"\nwrite_bytes: (\d+)", text)[1]) for text in counters)

    def peak_memory(self) -> Figures:
        return {"mib": self.nodes.peak_memory_mib()}

    def evict(self) -> None:
        """Drops the nodes' files from the page cache."""
        flush(self.inputs)
        for folder, _, names in os.walk(self.nodes.folder):
            for name in names:
                try:
                    with Path(folder, name).open("rb") as file:
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                except OSError:
                    continue  # a socket, or removed meanwhile

    def kill_one(self) -> None:
        self.nodes.kill_last()
        time.sleep(NOTICE_SECONDS)

    def transfer(self, command: list[str], environment: dict[str, str] | None = None) -> Figures:
        cpu, began = self.nodes.cpu_seconds(), time.monotonic()
        run(command, environment)
        return {"mb_per_s": LARGE_BYTES / 1e6 / (time.monotonic() - began), "cpu": self.nodes.cpu_seconds() - cpu}

    def put_large(self) -> Figures:
        path = large_file(self.inputs)
        flush(self.inputs)
        return self.transfer([*self.curl, "-o", os.devnull, "-T", str(path)])

    def get_cold(self) -> Figures:
        self.evict()
        return self.transfer([*self.curl, "-o", os.devnull])

    def get_warm(self) -> Figures:
        """The second of two downloads; the first is compared with the file."""
        run(["bash", "-c", f"{shlex.join(self.curl)} | cmp - {shlex.quote(str(large_file(self.inputs)))}"])
        return self.transfer([*self.curl, "-o", os.devnull])

    def first_byte(self, is_cold: bool) -> Figures:
        chance, seconds = random.Random(5), []
        for _ in range(5 if is_cold else 20):
            if is_cold:
                self.evict()
            start = chance.randrange(LARGE_BYTES - 65_536)
            request = [*self.curl, "-o", os.devnull, "-r", f"{start}-{start + 65_535}", "-w", "%{time_starttransfer}"]
            seconds.append(float(run(request)))
        return {"ms": 1000 * statistics.median(seconds)}

    def many(self, operation: str, size: str, count: str, clients: int = 16) -> Figures:
        """Gets compare every byte, which costs the client far less than hashing would."""
        length = int(size[:-1]) << {"K": 10, "M": 20}[size[-1]]
        # Each set has its own names and bytes for each number of clients, so that nothing is overwritten or deduplicated.
        prefix = f"{size}-{count}-{clients}"
        chance = random.Random(prefix)
        build = self.endpoint.put if operation == "put" else self.endpoint.get
        requests = [build(f"{prefix}/{number}", chance.randbytes(length)) for number in range(int(count))]
        if operation == "get":
            chance.shuffle(requests)
        flush(self.inputs)
        cpu = self.nodes.cpu_seconds()
        client_cpu = time.process_time()
        began = time.monotonic()
        latencies = sorted(self.endpoint.send(requests, clients))
        return {
            "per_s": len(latencies) / (time.monotonic() - began),
            "client_cpu": time.process_time() - client_cpu,
            "cpu": self.nodes.cpu_seconds() - cpu,
            "p50": 1000 * statistics.median(latencies),
            "p99": 1000 * latencies[len(latencies) * 99 // 100],
        }

    def put_parts(self) -> Figures:
        """One multipart upload by rclone, of bytes that the cluster does not have."""
        parts = ["--s3-upload-concurrency=8", "--s3-chunk-size=16M", "--s3-upload-cutoff=16M"]
        command = [*rclone(self.endpoint), *parts, "copyto", str(large_file(self.inputs, "parts")), f":s3:{self.endpoint.folder}/parts"]
        flush(self.inputs)
        return self.transfer(command, {"HOME": str(self.inputs)})

    def command(self, files: int, *arguments: str) -> Figures:
        flush(self.inputs)
        cpu = self.nodes.cpu_seconds()
        written = self.written_bytes()
        began = time.monotonic()
        self.nodes.kepler(self.endpoint, *arguments)
        return {
            "files_per_s": files / (time.monotonic() - began),
            "cpu": self.nodes.cpu_seconds() - cpu,
            "kb": (self.written_bytes() - written) / files / 1000,
        }

    def sync(self, files: int) -> Figures:
        figures = self.command(files, "sync", "--quiet", str(small_files(self.inputs, files)), f"kepler:tree-{files}")
        self.synced.add(files)
        return figures

    def rename_folder(self) -> Figures:
        if FOLDER_FILES not in self.synced:
            self.sync(FOLDER_FILES)
        return self.command(FOLDER_FILES, "mv", f"tree-{FOLDER_FILES}/", "renamed")

    def delete_folder(self) -> Figures:
        return self.command(FOLDER_FILES, "rm", "--recursive", "--force", "renamed/")

    def client_loads(self, has_commands: bool) -> Iterator[dict[str, Callable[[], Figures]]]:
        client = Client(self.nodes, self.endpoint, self.nodes.cpu_seconds)
        film = partial(large_file, self.inputs, "film")
        photos = partial(small_files, self.inputs, PHOTOS, "photos", 3 << 20)
        # A two-way sync leaves its state in the folder, so each cluster gets new ones.
        notes = partial(small_files, self.nodes.folder, TWO_WAY_FILES)
        group = {f"client: put {LARGE}": lambda: client.upload(film()), f"client: get {LARGE}": lambda: client.download(film())}
        if not self.endpoint.key:
            group[f"curl: get {LARGE} into a file"] = lambda: client.download(film(), CURL)
        yield group
        yield {
            f"client: upload {PHOTOS} photos": lambda: client.upload(photos()),
            f"client: download {PHOTOS} photos": lambda: client.download(photos()),
        }
        if has_commands:
            yield {
                f"client: upload {TWO_WAY_FILES:,} files, one-way": lambda: client.upload(notes("one-way")),
                f"client: upload {TWO_WAY_FILES:,} files, two-way": lambda: client.upload(notes("two-way"), "--two-way"),
            }

    def loads(self, system: System) -> Iterator[tuple[str, Callable[[], Figures]]]:
        """The rows of the report. Each load must run before the next is asked for."""
        groups = []
        if "large" in LOADS:
            group = {f"put {LARGE}": self.put_large, f"get {LARGE}, cold": self.get_cold, f"get {LARGE}, warm": self.get_warm}
            if "range" in LOADS:
                group["first byte of a range, warm"] = partial(self.first_byte, is_cold=False)
                group["first byte of a range, cold"] = partial(self.first_byte, is_cold=True)
            if "down" in LOADS:
                group[f"get {LARGE}{DOWN}"] = self.get_warm
            groups.append(group)
        for size, count in SETS:
            name = f"{size[:-1]} {size[-1]}iB"
            if "small" in LOADS:
                group = {f"{operation} {name}": partial(self.many, operation, size, count) for operation in ("put", "get")}
                if "down" in LOADS and [size, count] == SETS[-1]:
                    group[f"get {name}{DOWN}"] = group[f"get {name}"]
                groups.append(group)
            if "single" in LOADS:
                puts = str(min(SINGLE_PUTS, int(count)))
                groups.append({f"put {name}, one client": partial(self.many, "put", size, puts, clients=1)})
        if "parts" in LOADS and self.endpoint.key:
            groups.append({f"put {LARGE}, eight parts of 16 MiB at once": self.put_parts})
        if "client" in LOADS and (shutil.which("rclone") if self.endpoint.key else system.is_kepler):
            groups.extend(self.client_loads(system.has_commands))
        if "sync" in LOADS and system.has_commands:
            groups.append({f"sync {SYNC_FILES:,} files": partial(self.sync, SYNC_FILES)})
        if "folder" in LOADS and system.has_commands:
            groups.append({f"rename {FOLDER_FILES:,} files": self.rename_folder, f"rm -r {FOLDER_FILES:,} files": self.delete_folder})

        degraded = {}
        for row, load in chosen_loads(groups):
            if row.endswith(DOWN):
                degraded[row] = load
            else:
                yield row, load
        yield "peak memory of a node", self.peak_memory
        if degraded:
            self.kill_one()
            yield from degraded.items()


def measure(system: System, inputs: Path) -> Iterator[Figures]:
    """One round on a new cluster."""
    try:
        with system.running() as (nodes, endpoint):
            for row, load in Cluster(nodes, endpoint, inputs).loads(system):
                try:
                    figures = load()
                except (LoadError, OSError) as error:
                    figures = {"failed": str(error)}
                yield {"label": system.title, "row": row, **figures}
    except (LoadError, OSError) as error:
        yield {"label": system.title, "row": "start", "failed": str(error)}


def medians(rounds: list[Figures]) -> Figures:
    """One failed round spoils the figure."""
    if any("failed" in one for one in rounds):
        return {"failed": True}
    return {key: statistics.median(one[key] for one in rounds) for key in rounds[0] if key not in ("label", "row")}


def cell(figures: Figures) -> str:
    forms = {
        "failed": "failed",
        "client_mib": "{mb_per_s:.1f} MB/s, {cpu:.2f} + {client_cpu:.2f} s, {client_mib:.0f} MiB",
        "mb_per_s": "{mb_per_s:.0f} MB/s, {cpu:.1f} s",
        "per_s": "{per_s:.0f}/s, {p50:.1f} / {p99:.1f} ms, {cpu:.1f} + {client_cpu:.2f} s",
        "files_per_s": "{files_per_s:.0f}/s, {cpu:.1f} s, {kb:.1f} KB",
        "limit": "{limit:.0f} MB/s",
        "ms": "{ms:.1f} ms",
        "mib": "{mib:.0f} MiB",
    }
    return next((form.format(**figures) for key, form in forms.items() if key in figures), "-")


def speed(figures: Figures) -> float:
    """Higher is better; 0 if there is none."""
    return 1000 / figures["ms"] if "ms" in figures else next((value for key, value in figures.items() if key.endswith("per_s")), 0)


def print_disk_shares(puts: dict[str, Figures]) -> None:
    """All three nodes write to one disk, which so limits a put to its own rate divided by the redundancy."""
    limit = puts[DISK]["limit"]
    limits = {label: limit / (1.5 if "2+1" in label else 3) for label in puts if speed(puts[label])}
    print("\nThe disk's limit for a put: its rate divided by 3 for copies, or by 1.5 for 2+1.\n")
    rows = {
        "limit": [f"{rate:.0f} MB/s" for rate in limits.values()],
        f"put {LARGE}, to the limit": [f"{100 * speed(puts[label]) / rate:.0f} %" for label, rate in limits.items()],
    }
    print_table(list(limits), rows)


def print_spreads(rounds: dict[str, dict[str, list[Figures]]], labels: list[str], ours: list[str]) -> None:
    series = {}
    for row, of in rounds.items():
        for title, figure in [(row, speed), (f"{row}, KB written for each", lambda one: one.get("kb"))]:
            values = {label: [figure(one) for one in of.get(label, [])] for label in labels}
            if complete := {label: each for label, each in values.items() if len(each) == ROUNDS and all(each)}:
                series[title] = complete
    print("\nMB/s or files a second: the median, and the lowest and highest round.\n")
    print_table(labels, {row: [spread(of.get(label)) for label in labels] for row, of in series.items()})
    for own in ours:
        others = [label for label in labels if label not in ours or label == f"{own}, earlier"]
        if others:
            print(f"\n{own}, divided by each other system in the same round.\n")
            print_table(others, {row: [ratio(of[own], of.get(label)) for label in others] for row, of in series.items() if own in of})


def report(lines: list[Figures], ours: list[str]) -> None:
    labels = list(dict.fromkeys(line["label"] for line in lines))
    rounds: dict[str, dict[str, list[Figures]]] = {}
    for line in lines:
        rounds.setdefault(line["row"], {}).setdefault(line["label"], []).append(line)
    table = {row: {label: medians(of[label]) if label in of else {} for label in labels} for row, of in rounds.items()}
    print("Medians. Three copies and fsync, unless the column says otherwise. Cells show the rate, then for small files the")
    print("p50 / p99 latency, then the CPU seconds of all nodes, and for small files + those of the clients.")
    print("Commands also show the bytes that a node writes for each file.")
    print("The `client` is `kepler`, or rclone for S3. Its rows end with its own CPU seconds and its peak memory.")
    print("Small files have 16 clients, unless the row says otherwise.\n")
    print_table(labels, {row: [cell(figures) for figures in of.values()] for row, of in table.items()})
    if DISK in labels:
        print_disk_shares(table[f"put {LARGE}"])

    print_spreads(rounds, [label for label in labels if label != DISK], ours)


def main() -> None:
    if unknown := LOADS - set(ALL_LOADS.split()):
        sys.exit(f"BENCH_LOADS has {', '.join(sorted(unknown))}; the loads are {ALL_LOADS}")
    if not all(re.fullmatch(r"[1-9]\d*[KM]:[1-9]\d*", ":".join(pair)) for pair in SETS):
        sys.exit("BENCH_SETS must have the form 4K:3000,4M:100")
    systems = [system for system in chosen_systems() if system.introduce()]
    ours = [system.title for system in systems if system.is_kepler]
    if not ours:
        sys.exit("BENCH_SYSTEMS must include KeplerFS")
    if "parts" in LOADS and not shutil.which("rclone"):
        print("- the multipart upload: left out; install rclone")
        LOADS.remove("parts")
    if "client" in LOADS and not shutil.which("time"):
        print("- the clients: left out; install GNU time")
        LOADS.remove("client")
    print(f"- rounds: {ROUNDS}, in each of which the systems take turns on new clusters")

    lines = []
    with scratch_folder() as inputs:
        for turns in in_turns(systems):
            if "large" in LOADS:
                lines.append(measure_disk(inputs))
            for system in turns:
                lines.extend(measure(system, inputs))
    failures = [line for line in lines if "failed" in line]
    for line in failures:
        print(f"- {line['label']} failed at `{line['row']}`: {' '.join(line['failed'].split())}")
    print()
    report(lines, ours)
    if any(line["label"] in ours for line in failures):
        sys.exit("a load on KeplerFS failed")
    if not any(speed(line) for line in lines if line["label"] in ours):
        sys.exit("nothing was measured: check BENCH_LOADS and BENCH_ROWS")


if __name__ == "__main__":
    main()
