#!/usr/bin/env python3
"""Measures three nodes that hold many small files, which are generated in their databases. Prints Markdown.

usage: tests/tools/wrap isolated tests/benches/ageing.py

KEPLER_BIN_DIR    the programs (target/release)
BENCH_DIR         where the nodes keep their data (target/bench)
BENCH_NAMES       files (1000000)
BENCH_MISSED      files that one node misses (a hundredth of them)
BENCH_HOUR_SECS   the time that an hour's 60 saves and 6 inventories take (3600)
BENCH_UPGRADED=1  begin without the inventory's sums, as after an upgrade
BENCH_PARTS       "use hour restart catch_up"; further ones are scrub, backup, rebuild and commits
"""

import json
import os
import resource
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

import generate

PROGRAMS = Path(os.environ.get("KEPLER_BIN_DIR", "target/release")).resolve()
NAMES = int(os.environ.get("BENCH_NAMES", "1000000"))
MISSED = int(os.environ.get("BENCH_MISSED", NAMES // 100 or 1))
HOUR_SECS = int(os.environ.get("BENCH_HOUR_SECS", "3600"))
PARTS = os.environ.get("BENCH_PARTS", "use hour restart catch_up").split()
LOOPBACK = "127.0.0.1"
MEMORY_LIMIT = 1 << 30
PATIENCE_SECS = 120 + NAMES // 100


class Cost(NamedTuple):
    cpu_seconds: float = 0
    bytes_read: int = 0


class Node:
    def __init__(self, folder: Path, port: int, seed_port: int) -> None:
        self.name = f"bench-{port}"
        self.port = port
        self.home = folder / self.name
        (self.home / "usb").mkdir(parents=True)
        self.database = self.home / "data/kepler.db"
        self.process: subprocess.Popen[bytes] | None = None
        self.variables = {
            "NODE_ID": self.name,
            "DATA_DIR": str(self.database.parent),
            "BACKUP_DIRS": str(self.home / "usb"),
            "BIND_ADDR": LOOPBACK,
            "HTTP_PORT": str(port),
            "GOSSIP_PORT": str(port + 100),
            "TRANSFER_PORT": str(port + 200),
        }
        if port != seed_port:
            self.variables["SEEDS"] = f"{LOOPBACK}:{seed_port + 100}"

    def start(self, **variables: str) -> None:
        # Fails if another server has the port, which would otherwise get the load.
        socket.create_server((LOOPBACK, self.port)).close()
        with (self.home / "log").open("a") as log:
            self.process = subprocess.Popen(PROGRAMS / "kepler-node", cwd=self.home, env=self.variables | variables, stdout=log, stderr=log)
        resource.prlimit(self.process.pid, resource.RLIMIT_DATA, (MEMORY_LIMIT, MEMORY_LIMIT))

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.wait()
            self.process = None

    def request(self, path: str, method: str = "GET", body: bytes | None = None) -> bytes:
        with closing(HTTPConnection(LOOPBACK, self.port, timeout=60)) as connection:
            connection.request(method, path, body, {"Kepler-Client": "bench"})
            response = connection.getresponse()
            answer = response.read()
        if response.status >= 300:
            raise OSError(f"{method} {path} on {self.name}: {response.status} {answer[:300]!r}")
        return answer

    def save(self) -> None:
        self.request(f"/v1/files/saved/{time.time_ns()}", "PUT", os.urandom(generate.FILE_BYTES))

    def client(self, *arguments: str) -> None:
        command = [PROGRAMS / "kepler", "--url", f"http://{LOOPBACK}:{self.port}", *arguments]
        subprocess.run(command, cwd=self.home, env={"HOME": str(self.home)}, stdout=sys.stderr, check=True)

    def metric(self, name: str) -> float:
        lines = self.request("/metrics").decode().splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"kepler_{name} "))

    def is_healthy(self, members: int) -> bool:
        self.request("/readyz")
        health = json.loads(self.request("/v1/health"))
        roster = json.loads(self.request("/v1/cluster")).get("roster") or {"members": []}
        is_complete = len(roster["members"]) == len(health["nodes"]) == members
        return is_complete and not any(node["comparing"] or node["under_replicated"] or node["missing"] for node in health["nodes"])

    def proc(self, file: str) -> Path:
        assert self.process
        return Path(f"/proc/{self.process.pid}/{file}")

    def proc_field(self, file: str, field: str) -> int:
        return int(self.proc(file).read_text().split(f"{field}:")[1].split()[0])

    def cost(self) -> Cost:
        if not self.process:
            return Cost()
        ticks = self.proc("stat").read_text().split()[13:15]
        return Cost(sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK"), self.proc_field("io", "rchar"))


def wait_for(nodes: list[Node], what: str, condition: Callable[[], object]) -> None:
    began = time.monotonic()
    while True:
        failure = None
        try:
            if condition():
                return
        except OSError as error:
            failure = error
        waited = time.monotonic() - began
        if waited > PATIENCE_SECS or any(node.process and node.process.poll() is not None for node in nodes):
            for node in nodes:
                print(f"{node.name}:\n{(node.home / 'log').read_text()[-2000:]}", file=sys.stderr)
            sys.exit(f"gave up waiting for {what}: {failure}")
        time.sleep(min(0.2 + waited / 20, 2))


def are_healthy(nodes: list[Node]) -> bool:
    return all(node.is_healthy(len(nodes)) for node in reversed(nodes))


def start(nodes: list[Node], **variables: str) -> None:
    """Starts those that are stopped, and waits until all have compared their chunks and lack none."""
    for node in nodes:
        if not node.process:
            node.start(**variables)
    wait_for(nodes, "a healthy cluster", lambda: are_healthy(nodes))


def stop(nodes: list[Node]) -> None:
    for node in nodes:
        node.stop()


@contextmanager
def cluster(members: int, first_port: int) -> Iterator[list[Node]]:
    parent = Path(os.environ.get("BENCH_DIR", "target/bench")).resolve()
    parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=parent) as folder, ExitStack() as cleanup:
        nodes = [Node(Path(folder), first_port + index, first_port) for index in range(members)]
        for node in nodes:
            cleanup.callback(node.stop, signal.SIGKILL)
            node.start()
            wait_for(nodes, f"{node.name} to join", partial(node.request, "/readyz"))
        start(nodes)
        yield nodes


@contextmanager
def measured(nodes: list[Node], title: str) -> Iterator[list[str]]:
    """Prints a row with the costs of each node, and the remarks that the caller appends."""
    for node in nodes:
        if node.process:
            # Resets the peak of its memory.
            node.proc("clear_refs").write_text("5")
    before = [node.cost() for node in nodes]
    began = time.monotonic()
    remarks: list[str] = []
    yield remarks
    costs = list(zip(before, [node.cost() for node in nodes], strict=True))
    cpu = " / ".join(f"{new.cpu_seconds - old.cpu_seconds:.2f}" for old, new in costs)
    read = " / ".join(f"{(new.bytes_read - old.bytes_read) / 1e6:.1f}" for old, new in costs)
    memory = " / ".join(str(node.proc_field("status", "VmHWM") >> 10) for node in nodes)
    print(f"| {title} | {time.monotonic() - began:.1f} | {cpu} | {read} | {memory} | {'; '.join(remarks)} |", flush=True)


def seconds_of(action: Callable[..., object], *arguments: object) -> float:
    began = time.monotonic()
    action(*arguments)
    return time.monotonic() - began


def latency(seconds: list[float]) -> str:
    return f"median {statistics.median(seconds) * 1000:.0f} ms, longest {max(seconds) * 1000:.0f} ms"


def generated(generation: int, count: int) -> generate.Files:
    return generate.Files(generation, count, NAMES // generate.FILES_IN_FOLDER or 1, time.time_ns() // 1_000_000)


def check_readable(node: Node, files: generate.Files) -> None:
    for sequence in (1, files.count):
        if node.request(f"/v1/files/{files.name(sequence)}") != files.content(sequence):
            sys.exit(f"{files.name(sequence)} has the wrong content on {node.name}")


def use(nodes: list[Node]) -> None:
    with measured(nodes, "20 saves") as remarks:
        remarks.append(latency([seconds_of(nodes[0].save) for _ in range(20)]))
    for title, prefix in (("files", "photos/00000/"), ("folders", "photos/")):
        with measured(nodes, f"5 listings of up to 1,000 {title}") as remarks:
            remarks.append(latency([seconds_of(nodes[0].request, f"/v1/files?prefix={prefix}&delimiter=/&limit=1000") for _ in range(5)]))


def hour(nodes: list[Node]) -> None:
    stop(nodes)
    interval = HOUR_SECS // 6 or 1
    start(nodes, INVENTORY_INTERVAL_SECS=str(interval))
    with measured(nodes, "an hour's 60 saves and 6 inventories") as remarks:
        remarks.append(f"INVENTORY_INTERVAL_SECS={interval}")
        for _ in range(60):
            time.sleep(max(HOUR_SECS / 60 - seconds_of(nodes[0].save), 0))
    stop(nodes)
    start(nodes)
    with measured(nodes, "idle"):
        time.sleep(min(HOUR_SECS, 60))


def restart(nodes: list[Node]) -> None:
    nodes[-1].stop()
    with measured(nodes, "restart of the third node, until healthy"):
        start(nodes)


def heal_while_saving(nodes: list[Node], title: str) -> None:
    """Starts the last node, and saves through the first until the last has everything."""
    saves = []
    failures = []

    def is_healed() -> bool:
        try:
            saves.append(seconds_of(nodes[0].save))
        except OSError as error:
            print(error, file=sys.stderr)
            failures.append(error)
        expected, _ = generate.totals(nodes[0].database)
        # Each file has one chunk. The first node may also have those of failed saves.
        return min(generate.totals(nodes[-1].database)) >= expected and are_healthy(nodes)

    with measured(nodes, title) as remarks:
        nodes[-1].start()
        wait_for(nodes, "the start", lambda: nodes[-1].request("/metrics"))
        wait_for(nodes, title, is_healed)
        remarks.append(f"{len(saves)} saves meanwhile, {latency(saves)}; {len(failures)} failed")


def catch_up(nodes: list[Node]) -> None:
    """The missed files are in no replication queue, so anti-entropy must find them all."""
    stop(nodes)
    missed = generated(2, MISSED)
    for node in nodes[:-1]:
        generate.add(node.database, missed)
    for node in nodes[:-1]:
        node.start()
    wait_for(nodes, "a save on two nodes", lambda: seconds_of(nodes[0].save))
    heal_while_saving(nodes, f"the third node catches up on {MISSED:,} files")
    check_readable(nodes[-1], missed)


def scrub(nodes: list[Node]) -> None:
    with measured(nodes, "a scrub at full speed"):
        nodes[0].client("scrub")
        wait_for(nodes, "the scrub", lambda: nodes[0].metric("scrub_passes_total"))
    if nodes[0].metric("scrub_inventory_errors_total") or nodes[0].metric("scrub_bad_chunks_total"):
        sys.exit("the scrub found errors")


def backup(nodes: list[Node]) -> None:
    (nodes[0].home / "password").write_text(os.urandom(16).hex())
    with measured(nodes, "the first backup, on the first node"):
        nodes[0].client("backup", "add", "bench", f"{nodes[0].name}:{nodes[0].home}/usb/repository", "--password-file", "password")
        nodes[0].client("backup", "run", "bench", "--wait")


def rebuild(nodes: list[Node]) -> None:
    nodes[-1].stop()
    nodes[-1].database.unlink()
    heal_while_saving(nodes, "the third node rebuilds a lost database")


def commits(_: list[Node]) -> None:
    with cluster(20, 3710) as nodes:

        def count_at_rest() -> float:
            time.sleep(10)
            return sum(node.metric("database_commits_total") for node in nodes)

        nodes[0].save()
        before = count_at_rest()
        nodes[0].save()
        print(f"| one save on 20 empty nodes | | | | | {count_at_rest() - before:.0f} commits |")


def main() -> None:
    known = {part.__name__: part for part in (use, hour, restart, catch_up, scrub, backup, rebuild, commits)}
    if not set(PARTS) <= set(known):
        sys.exit(f"BENCH_PARTS takes these words: {' '.join(known)}")
    with cluster(3, 3701) as nodes:
        stop(nodes)
        files = generated(1, NAMES)
        generate.fill(nodes[0].database, files, is_settled=os.environ.get("BENCH_UPGRADED") != "1")
        for node in nodes[1:]:
            generate.copy(nodes[0].database, node.database)
        print(f"\n{NAMES:,} files of {generate.FILE_BYTES} bytes, generated in {time.process_time():.0f} CPU s.")
        print(f"Each takes {nodes[0].database.stat().st_size // NAMES} bytes of a database, with its content.")
        print("A node may allocate 1 GiB. The page cache is not limited, and reads from it are counted.\n")
        print("| | seconds | CPU s of each node | MB read | peak MiB | |\n| --- | --- | --- | --- | --- | --- |", flush=True)
        with measured(nodes, "first start, until healthy"):
            start(nodes)
        check_readable(nodes[-1], files)
        for part in PARTS:
            known[part](nodes)


if __name__ == "__main__":
    main()
