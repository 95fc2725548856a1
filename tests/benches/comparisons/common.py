"""What the comparisons of `features.py` share.

A load is a generator, and one run of it is a system's turn. For each row of its comparison, it prepares, times the work,
checks the result, and yields the figure.
"""

import json
import math
import os
import subprocess
import sys
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar

from clients import REGION, Endpoint, LoadError
from inputs import flush, source_tree
from stores import ENVIRONMENT, Nodes, run

T = TypeVar("T")
Figures = Generator[float, None, None]
# The contents of files, by name.
Files = dict[str, bytes]
# The command that prints a program's version.
VersionCommand = tuple[str, ...]

MC = ("mc", "--version")
RCLONE = ("rclone", f"--config={os.devnull}", "version")

# The clients that store and check files while the clock is stopped.
CLIENTS = 16
POLL_SECONDS = 0.05
# Sync programs treat a file that has only just changed differently.
OLD_MTIME = 1_700_000_000


def read_scale() -> float:
    text = os.environ.get("BENCH_SCALE", "1")
    try:
        scale = float(text)
    except ValueError:
        scale = 0
    if not 0 < scale < math.inf:
        sys.exit(f"BENCH_SCALE must be a positive number, not {text!r}")
    return scale


def scaled(size: int) -> int:
    return max(1, round(size * SCALE))


SCALE = read_scale()
PATIENCE_SECONDS = max(120, scaled(120))
TREE_FILES = scaled(300)
LARGE_MIB = scaled(128)


class Unsupported(Exception):
    """This build lacks what a load needs. That is no failure."""


@dataclass(frozen=True)
class Turn:
    # No other turn has it, so it also names the turn's folder in a store.
    name: str
    # A local folder that all turns share.
    inputs: Path

    @property
    def folder(self) -> Path:
        """A local folder that is removed after the turn."""
        return self.inputs / self.name

    def tree(self) -> Path:
        """A new tree of source files."""
        tree = source_tree(self.folder / "tree", TREE_FILES)
        for path in tree.rglob("*"):
            os.utime(path, (OLD_MTIME, OLD_MTIME))
        return tree

    def timed(self, work: Callable[..., T], *arguments: object) -> tuple[float, T]:
        """The milliseconds that `work` takes, and its result."""
        flush(self.inputs)
        began = time.monotonic()
        result = work(*arguments)
        return (time.monotonic() - began) * 1000, result


@dataclass(frozen=True)
class Store:
    """A running cluster, and the S3 bucket on its first node."""

    nodes: Nodes
    bucket: Endpoint

    def put(self, files: Files) -> None:
        self.bucket.send([self.bucket.put(name, content) for name, content in files.items()], CLIENTS)

    def check(self, files: Files) -> None:
        """Downloads the files, and compares every byte."""
        self.bucket.send([self.bucket.get(name, content) for name, content in files.items()], CLIENTS)

    def s3_client(self, *command: str) -> str:
        """Runs aws, s5cmd or mc. For mc, the store has the alias `store`."""
        bucket = self.bucket
        variables = {
            "HOME": str(self.nodes.folder),
            "AWS_ACCESS_KEY_ID": bucket.key,
            "AWS_SECRET_ACCESS_KEY": bucket.secret,
            "AWS_REGION": REGION,
            "AWS_DEFAULT_REGION": REGION,
            "MC_HOST_store": f"http://{bucket.key}:{bucket.secret}@{bucket.host}:{bucket.port}",
        }
        return run(list(command), variables)

    def kepler(self, *arguments: str) -> str:
        return self.nodes.kepler(self.bucket, *arguments)

    def api(self, route: str, node: int = 1) -> Endpoint:
        """A route of KeplerFS's own API."""
        return replace(self.bucket, port=self.bucket.port + node - 1, folder=route, key="", secret="")

    def get_json(self, route: str, node: int = 1) -> Any:
        return json.loads(self.get(route, node))

    def get(self, route: str, node: int = 1) -> bytes:
        endpoint = self.api(route, node)
        bodies: list[bytes] = []
        endpoint.send([endpoint.collect("", bodies)])
        return bodies[0]


@dataclass(frozen=True)
class PeerStore:
    # Its word in BENCH_SYSTEMS.
    key: str
    load: Callable[[Store, Turn], Figures]
    needs: Sequence[VersionCommand] = ()


@dataclass(frozen=True)
class PeerProgram:
    """A peer that works on local files."""

    # Its word in BENCH_SYSTEMS.
    key: str
    title: str
    version_command: VersionCommand
    load: Callable[[Turn], Figures]


@dataclass(frozen=True)
class Comparison:
    """Rows that one turn measures in order."""

    rows: list[str]
    # What a reader of the figures must know, including each setting that is not a default.
    conditions: str
    own: Callable[[Store, Turn], Figures]
    stores: Sequence[PeerStore] = ()
    programs: Sequence[PeerProgram] = ()
    # The programs without which no system can take part.
    needs: Sequence[VersionCommand] = ()
    # Those of `rows` whose figures are not times but costs, such as space or memory. Their titles name the unit.
    cost_rows: Sequence[str] = ()


def files_of(folder: Path, prefix: str) -> Files:
    return {f"{prefix}/{path.relative_to(folder)}": path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file()}


def random_files(prefix: str, count: int) -> Files:
    """Files of 4 KiB, 100 in a folder."""
    return {f"{prefix}/{number // 100}/{number}": os.urandom(4096) for number in range(count)}


def expect(what: str, actual: object, expected: object) -> None:
    if actual != expected:
        raise LoadError(f"{what}: expected {str(expected)[:200]}, got {str(actual)[:200]}")


def wait_until(what: str, condition: Callable[[], object]) -> None:
    """A server that does not answer yet counts as a condition that does not hold yet."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    last_error = None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except (LoadError, OSError) as error:
            last_error = error
        time.sleep(POLL_SECONDS)
    raise LoadError(f"timeout while waiting until {what}; the last error was: {last_error}")


@contextmanager
def serving(command: list[str], endpoint: Endpoint, home: Path) -> Iterator[None]:
    """Runs a server that listens at `endpoint`."""

    def has_started() -> bool:
        if server.poll() is None:
            endpoint.connect().close()
        return True

    with subprocess.Popen(command, cwd=home, env=ENVIRONMENT | {"HOME": str(home)}, stdout=sys.stderr) as server:
        try:
            wait_until(f"{command[0]} listens", has_started)
            expect(f"the exit code of {command[0]}", server.poll(), None)
            yield
        finally:
            server.kill()
