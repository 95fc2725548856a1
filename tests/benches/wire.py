"""A network cable with a delay. It uses vde-switch and vde-wirefilter, because not every kernel has netem."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path

START_SECONDS = 120


def ip(*commands: str, namespace: str = "") -> str:
    place = ["-netns", namespace] if namespace else []
    return subprocess.check_output(["ip", *place, "-batch", "-"], input="\n".join(commands), text=True)


def add_wire(near: str, far: str, one_way_ms: float, hub: Path, spawn: Callable[[list[str]], object]) -> None:
    """Creates a device for each end, which is down. `spawn` must keep the standard input of its processes open."""
    ip(f"tuntap add {near} mode tap", f"tuntap add {far} mode tap", f"link set {near} up")
    spawn(["vde_switch", "--hub", "--tap", near, "--sock", str(hub)])
    deadline = time.monotonic() + START_SECONDS
    while not (hub / "ctl").exists() or "NO-CARRIER" in ip(f"link show {near}"):
        if time.monotonic() > deadline:
            raise TimeoutError(f"vde_switch did not open {near}")
        time.sleep(0.2)
    spawn(["wirefilter", "-v", f"{hub}:tap://{far}", "-d", str(one_way_ms)])
    ip(f"link set {near} txqueuelen 5000 down", f"link set {far} txqueuelen 5000")
