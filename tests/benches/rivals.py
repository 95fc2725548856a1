#!/usr/bin/env python3
"""The loads and the report of `tests/rivals`, which starts the clusters.

    rivals.py measure LABEL FOLDER [--http]   loads the cluster that FOLDER/env.sh describes; prints a JSON line for each figure
    rivals.py disk                            prints such a line for `dd` on the disk that the clusters use
    rivals.py report                          turns such lines on standard input into Markdown tables

`tests/rivals` describes the variables that choose loads and sizes.
"""

import json
import os
import random
import shlex
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

Figures = dict[str, Any]

BASE = Path(os.environ["B"])
LOADS = os.environ.get("BENCH_LOADS", "large small single range parts down").split()
LARGE_BYTES = int(os.environ.get("BENCH_LARGE_MIB", "1024")) << 20
LARGE = f"{LARGE_BYTES >> 30} GiB" if LARGE_BYTES % (1 << 30) == 0 else f"{LARGE_BYTES >> 20} MiB"
SETS = [pair.split(":") for pair in os.environ.get("BENCH_SETS", "4K:3000,64K:1500,4M:100").split(",")]

# Time for the other nodes to notice that one was killed.
NOTICE_SECONDS = 5

# Puts of each size by a single client.
SINGLE_PUTS = 50

TITLES = {
    "disk": "the disk (`dd` with fsync)",
    "kepler": "KeplerFS",
    "kepler-s3": "KeplerFS S3",
    "kepler-2+1": "KeplerFS 2+1",
    "kepler-2+1-s3": "KeplerFS 2+1 S3",
    "kepler-slow-disk": "KeplerFS, 10 ms fsync",
    "minio": "MinIO 2+1",
    "garage": "Garage, no fsync",
    "garage-fsync": "Garage",
    "weed": "SeaweedFS filer, no fsync",
    "weed-s3": "SeaweedFS S3, no fsync",
    "weed-s3-fsync": "SeaweedFS S3",
}


class LoadError(Exception):
    """A request failed or returned wrong bytes."""


def run(command: list[str], environment: dict[str, str] | None = None) -> str:
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise LoadError((done.stdout + done.stderr)[-400:])
    return done.stdout


def large_file() -> Path:
    """A file of random bytes, in the page cache. Each system gets it once, on a new cluster."""
    path = BASE / "data" / "large"
    if not path.exists() or path.stat().st_size != LARGE_BYTES:
        path.parent.mkdir(exist_ok=True)
        with path.open("wb") as file:
            file.writelines(os.urandom(1 << 20) for _ in range(LARGE_BYTES >> 20))
    subprocess.run(["cat", path], stdout=subprocess.DEVNULL, check=True)
    return path


def measure_disk() -> None:
    """The faster of a direct and a buffered write of the large file, with fsync."""
    target, seconds = BASE / "run" / "dd", []
    for flags in (["oflag=direct"], []):
        command = ["dd", f"if={large_file()}", f"of={target}", "bs=4M", "conv=fsync", *flags]
        os.sync()
        began = time.monotonic()
        # Not every file system can write directly.
        if subprocess.run(command, check=False).returncode == 0:
            seconds.append(time.monotonic() - began)
        target.unlink(missing_ok=True)
    print(json.dumps({"label": "disk", "row": f"put {LARGE}", "limit": LARGE_BYTES / 1e6 / min(seconds)}))


class Cluster:
    """Three running nodes of one system. Every request goes to the first."""

    def __init__(self, folder: Path, is_http: bool) -> None:
        listing = run(["bash", "-c", 'set -a; . "$0"; env', str(folder / "env.sh")])
        env = dict(line.split("=", 1) for line in listing.splitlines() if "=" in line)
        self.folder, self.env, self.is_http, self.pids = folder, env, is_http, env["PIDS"].split()
        self.curl = ["curl", "--silent", "--show-error", "--fail", "--max-time", "300"]
        if is_http:
            endpoint, prefix = env["FEP"], env.get("HTTPPREFIX", "buckets/bench")
            access = ["--mode", "http"]
        else:
            endpoint, prefix = env["EP"], env["BUCKET"]
            access = ["--mode", "s3", "--key", env["KEY"], "--secret", env["SECRET"], "--region", env["REGION"]]
            self.curl += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--aws-sigv4", f"aws:amz:{env['REGION']}:s3"]
            self.curl += ["-u", f"{env['KEY']}:{env['SECRET']}"]
        self.curl.append(f"{endpoint}/{prefix}/large")
        self.loader = [str(BASE / "loader-target/release/loader"), "--endpoint", endpoint, "--bucket", prefix, *access]

    def cpu_seconds(self) -> float:
        stats = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in self.pids]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def peak_memory(self) -> Figures:
        lines = [line for pid in self.pids for line in Path(f"/proc/{pid}/status").read_text().splitlines()]
        return {"mib": max(int(line.split()[1]) for line in lines if line.startswith("VmHWM")) / 1024}

    def evict(self) -> None:
        """Drops the nodes' files from the page cache."""
        os.sync()
        for folder, _, names in os.walk(self.folder):
            for name in names:
                try:
                    with Path(folder, name).open("rb") as file:
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                except OSError:
                    continue  # a socket, or removed meanwhile

    def kill_one(self) -> None:
        os.kill(int(self.pids.pop()), signal.SIGKILL)
        time.sleep(NOTICE_SECONDS)

    def transfer(self, command: list[str], environment: dict[str, str] | None = None) -> Figures:
        cpu, began = self.cpu_seconds(), time.monotonic()
        run(command, environment)
        return {"mb_per_s": LARGE_BYTES / 1e6 / (time.monotonic() - began), "cpu": self.cpu_seconds() - cpu}

    def put_large(self) -> Figures:
        path = large_file()
        os.sync()
        return self.transfer([*self.curl, "-o", os.devnull, "-T", str(path)])

    def get_cold(self) -> Figures:
        self.evict()
        return self.transfer([*self.curl, "-o", os.devnull])

    def get_warm(self) -> Figures:
        """The second of two downloads; the first is compared with the file."""
        run(["bash", "-c", f"{shlex.join(self.curl)} | cmp - {shlex.quote(str(large_file()))}"])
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
        os.sync()
        load = ["--op", operation, "--size", size, "--count", count, "--concurrency", str(clients)]
        # Each number of clients has its own names and bytes, so that nothing is overwritten or deduplicated.
        load += ["--prefix", f"{size}-{clients}", "--seed", str(clients)]
        order = ["--shuffle"] if operation == "get" else []
        cpu = self.cpu_seconds()
        result = json.loads(run([*self.loader, *load, *order, "--verify", "bytes", "--max-seconds", "150"]))
        if result["errors"]:
            raise LoadError(result["err"])
        latencies = {"p50": result["p50_ms"], "p99": result["p99_ms"]}
        return {"per_s": result["objects_per_s"], **latencies, "cpu": self.cpu_seconds() - cpu}

    def put_parts(self) -> Figures:
        """One multipart upload by rclone, of bytes that the cluster does not have."""
        settings = {
            "ENDPOINT": self.env["EP"],
            "ACCESS_KEY_ID": self.env["KEY"],
            "SECRET_ACCESS_KEY": self.env["SECRET"],
            "REGION": self.env["REGION"],
            "PROVIDER": "Other",
            "FORCE_PATH_STYLE": "true",
            "NO_CHECK_BUCKET": "true",
            "UPLOAD_CONCURRENCY": "8",
            "CHUNK_SIZE": "16M",
            "UPLOAD_CUTOFF": "16M",
        }
        environment = {f"RCLONE_S3_{key}": value for key, value in settings.items()}
        path = BASE / "data" / "parts"
        path.parent.mkdir(exist_ok=True)
        try:
            with path.open("wb") as file:
                file.writelines(os.urandom(1 << 20) for _ in range(LARGE_BYTES >> 20))
            os.sync()
            command = [str(BASE / "venv/bin/rclone"), "copyto", str(path), f":s3:{self.env['BUCKET']}/parts"]
            return self.transfer(command, {"HOME": str(self.folder), "AWS_EC2_METADATA_DISABLED": "true", **environment})
        finally:
            path.unlink()

    def loads(self) -> Iterator[tuple[str, Callable[[], Figures]]]:
        """The rows of the report. Each load must run before the next is asked for."""
        sets = [(f"{size[:-1]} {size[-1]}iB", size, count) for size, count in SETS if "small" in LOADS]
        if "large" in LOADS:
            yield f"put {LARGE}", self.put_large
            yield f"get {LARGE}, cold", self.get_cold
            yield f"get {LARGE}, warm", self.get_warm
        for name, size, count in sets:
            for operation in ("put", "get"):
                yield f"{operation} {name}", lambda load=(operation, size, count): self.many(*load)
            if "single" in LOADS:
                yield f"put {name}, one client", lambda size=size: self.many("put", size, str(SINGLE_PUTS), clients=1)
        if "large" in LOADS and "range" in LOADS:
            yield "first byte of a range, warm", lambda: self.first_byte(is_cold=False)
            yield "first byte of a range, cold", lambda: self.first_byte(is_cold=True)
        if "parts" in LOADS and not self.is_http:
            yield f"put {LARGE}, eight parts at once", self.put_parts
        yield "peak memory of a node", self.peak_memory
        if "down" in LOADS:
            self.kill_one()
            if "large" in LOADS:
                yield f"get {LARGE}, one node down", self.get_warm
            for name, size, count in sets[-1:]:
                yield f"get {name}, one node down", lambda load=("get", size, count): self.many(*load)


def measure(label: str, cluster: Cluster) -> None:
    for row, load in cluster.loads():
        try:
            figures = load()
        except (LoadError, OSError) as error:
            figures = {"failed": str(error)}
        print(json.dumps({"label": label, "row": row, **figures}), flush=True)


def medians(rounds: list[Figures]) -> Figures:
    """One failed round spoils the figure."""
    if any("failed" in one for one in rounds):
        return {"failed": True}
    return {key: statistics.median(one[key] for one in rounds) for key in rounds[0] if key not in ("label", "row")}


def cell(figures: Figures) -> str:
    forms = {
        "failed": "failed",
        "mb_per_s": "{mb_per_s:.0f} MB/s, {cpu:.1f} s",
        "per_s": "{per_s:.0f}/s, {p50:.1f} / {p99:.1f} ms, {cpu:.1f} s",
        "limit": "{limit:.0f} MB/s",
        "ms": "{ms:.1f} ms",
        "mib": "{mib:.0f} MiB",
    }
    return next((form.format(**figures) for key, form in forms.items() if key in figures), "-")


def speed(figures: Figures) -> float:
    """Higher is better; 0 if there is none."""
    return 1 / figures["ms"] if "ms" in figures else figures.get("mb_per_s", figures.get("per_s", 0))


def print_table(labels: list[str], rows: dict[str, list[str]]) -> None:
    for cells in [["what", *(TITLES[label] for label in labels)], ["---"] * (len(labels) + 1)]:
        print(f"| {' | '.join(cells)} |")
    for row, cells in rows.items():
        print(f"| {row} | {' | '.join(cells)} |")


def print_disk_shares(puts: dict[str, Figures]) -> None:
    """All three nodes write to one disk, which so limits a put to its own rate divided by the redundancy."""
    limit = puts["disk"]["limit"]
    limits = {label: limit / (1.5 if "2+1" in TITLES[label] else 3) for label in puts if speed(puts[label])}
    print("\nThe disk's limit for a put: its rate divided by 3 for copies, or by 1.5 for 2+1.\n")
    rows = {
        "limit": [f"{rate:.0f} MB/s" for rate in limits.values()],
        f"put {LARGE}, to the limit": [f"{100 * speed(puts[label]) / rate:.0f} %" for label, rate in limits.items()],
    }
    print_table(list(limits), rows)


def report(lines: list[Figures]) -> None:
    labels = list(dict.fromkeys(line["label"] for line in lines))
    rounds: dict[str, dict[str, list[Figures]]] = {}
    for line in lines:
        rounds.setdefault(line["row"], {}).setdefault(line["label"], []).append(line)
    table = {row: {label: medians(of[label]) if label in of else {} for label in labels} for row, of in rounds.items()}
    print("Medians. Three copies and fsync, unless the column says otherwise. Cells show the rate, then for small files the")
    print("p50 / p99 latency, then the CPU seconds of all nodes. Small files have 16 clients, unless the row says otherwise.\n")
    print_table(labels, {row: [cell(figures) for figures in of.values()] for row, of in table.items()})
    if "disk" in labels:
        print_disk_shares(table[f"put {LARGE}"])

    ours = [label for label in labels if label.startswith("kepler")]
    ratios = {}
    for row, of in table.items():
        best = max((speed(of[label]) for label in labels if label not in ours), default=0)
        if best:
            rivals = (best, speed(of.get("minio", {})))
            ratios[row] = [
                " / ".join(f"{own / rival:.2f}" if own and rival else "-" for rival in rivals)
                for own in (speed(of[label]) for label in ours)
            ]
    print("\nKeplerFS's speed relative to the fastest other system / to MinIO.\n")
    print_table(ours, ratios)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["measure", system, folder, *flags]:
            measure(system, Cluster(Path(folder), is_http=flags == ["--http"]))
        case ["disk"]:
            if "large" in LOADS:
                measure_disk()
        case ["report"]:
            report([json.loads(line) for line in sys.stdin])
        case _:
            sys.exit(__doc__)
