"""The load `client` of `tests/benches/rivals`: `kepler` on KeplerFS's own API, and rclone on S3, to and from files on disk."""

import os
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from clients import REGION, Endpoint
from stores import Nodes, run


def rclone(endpoint: Endpoint) -> list[str]:
    """The command without its verb. The endpoint's bucket is `:s3:BUCKET`."""
    settings = {
        "endpoint": endpoint.url,
        "access-key-id": endpoint.key,
        "secret-access-key": endpoint.secret,
        "region": REGION,
        "provider": "Other",
        "force-path-style": "true",
        "no-check-bucket": "true",
    }
    trust = ["--ca-cert", endpoint.certificate] if endpoint.certificate else []
    return ["rclone", f"--config={os.devnull}", *trust, *(f"--s3-{key}={value}" for key, value in settings.items())]


def size_of(path: Path) -> int:
    return sum(file.stat().st_size for file in [path, *path.rglob("*")] if file.is_file())


@dataclass
class Client:
    """Stores each file or folder under its own name."""

    nodes: Nodes
    endpoint: Endpoint
    cpu_of_nodes: Callable[[], float] = lambda: 0.0

    def kepler(self, *arguments: str | Path) -> list[str | Path]:
        return [Path(self.nodes.program).with_name("kepler"), "--url", self.endpoint.url, *arguments, "--quiet"]

    def in_bucket(self, path: Path) -> str:
        return f":s3:{self.endpoint.folder}/{path.name}"

    def measure(self, command: list[str | Path], original: Path) -> dict[str, float]:
        usage = self.nodes.folder / "usage"
        size = size_of(original)
        run(["sync", "--file-system", str(original)])
        cpu = self.cpu_of_nodes()
        began = time.monotonic()
        run(["time", "--format=%U %S %M", f"--output={usage}", *map(str, command)], {"HOME": str(self.nodes.folder)})
        seconds = time.monotonic() - began
        user, system, kib = map(float, usage.read_text().split())
        return {"mb_per_s": size / 1e6 / seconds, "cpu": self.cpu_of_nodes() - cpu, "client_cpu": user + system, "client_mib": kib / 1024}

    def upload(self, path: Path, *flags: str) -> dict[str, float]:
        if self.endpoint.key:
            return self.measure([*rclone(self.endpoint), "copyto", path, self.in_bucket(path)], path)
        if path.is_dir():
            return self.measure(self.kepler("sync", *flags, path, f"kepler:{path.name}"), path)
        return self.measure(self.kepler("put", path, path.name), path)

    def download(self, original: Path, curl: list[str] | None = None) -> dict[str, float]:
        """The second of two downloads, so that every store reads from the page cache. It is compared with the original."""
        folder = self.nodes.folder / "downloads"
        copy = folder / original.name
        command: list[str | Path]
        if curl:
            command = [*curl, "--output", copy, f"{self.endpoint.url}/v1/files/{original.name}"]
        elif self.endpoint.key:
            command = [*rclone(self.endpoint), "copyto", self.in_bucket(original), copy]
        elif original.is_dir():
            command = self.kepler("sync", f"kepler:{original.name}", copy)
        else:
            command = self.kepler("get", original.name, copy)
        for _ in range(2):
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            figures = self.measure(command, original)
        run(["diff", "--recursive", "--brief", str(original), str(copy)])
        return figures
