"""The third node starts on an empty disk, and the cluster refills it. The clusters hold nothing but this load's files."""

import os
import shutil
from functools import cache
from pathlib import Path

from comparisons.common import LARGE_MIB, Comparison, Figures, PeerStore, Store, Turn, expect, random_files, scaled, wait_until
from stores import BUCKET, NODES

SMALL_FILES = scaled(2000)
LOST = NODES[-1]
FOLDER = "refill"


@cache
def fill(store: Store) -> None:
    store.put(random_files(FOLDER, SMALL_FILES) | {f"{FOLDER}/large": os.urandom(LARGE_MIB << 20)})


def lose_disk(store: Store, disk: Path) -> None:
    store.nodes.kill_last()
    shutil.rmtree(disk)


def holdings(store: Store, node: int) -> tuple[int, int]:
    """The numbers of names and chunks on a node."""
    status = store.get_json("v1/status", node)
    return status["files"], status["storage"]["chunks"]


def kepler_refill(store: Store, turn: Turn) -> Figures:
    def is_complete() -> bool:
        return holdings(store, LOST) == complete

    def refill() -> None:
        store.nodes.restart_last({"CLUSTER_ID": cluster_id})
        wait_until("the disk is refilled", is_complete)

    fill(store)
    complete = holdings(store, 1)
    wait_until("the third node has every copy", is_complete)
    cluster_id = store.get_json("v1/cluster")["roster"]["cluster_id"]
    lose_disk(store, store.nodes.home(LOST) / "kepler-data")
    milliseconds, _ = turn.timed(refill)
    wait_until("the third node is ready", lambda: store.get_json("v1/status", LOST)["ready"])
    # Hashes every copy, and fails if one is wrong or missing.
    store.kepler("verify", "--all")
    yield milliseconds


def is_on_every_drive(store: Store, turn: Turn) -> bool:
    """MinIO accepts writes before it has reached all drives, and such an object does not survive the loss of one."""
    store.put({turn.name: b"probe"})
    return all((store.nodes.home(node) / "drive" / BUCKET / turn.name).exists() for node in NODES)


def minio_refill(store: Store, turn: Turn) -> Figures:
    def shards() -> dict[Path, bytes]:
        """Only the large object has files for them. A small object is inside its xl.meta."""
        return {path: path.read_bytes() for path in folder.rglob("part.*")}

    def refill() -> None:
        store.nodes.restart_last({})
        for path in objects:
            wait_until(f"{path} is back", path.exists)

    wait_until("MinIO writes to every drive", lambda: is_on_every_drive(store, turn))
    fill(store)
    drive = store.nodes.home(LOST) / "drive"
    folder = drive / BUCKET / FOLDER
    objects = list(folder.rglob("xl.meta"))
    expect("the objects on the drive", len(objects), SMALL_FILES + 1)
    lost_shards = shards()
    lose_disk(store, drive)
    milliseconds, _ = turn.timed(refill)
    expect("the shards are as before", shards() == lost_shards, True)
    # The next turn must not take the drive away while MinIO still repairs its own files.
    wait_until("MinIO has finished", lambda: "is finished" in (store.nodes.home(LOST) / "log").read_text())
    yield milliseconds


COMPARISON = Comparison(
    rows=[f"refill a lost disk with {SMALL_FILES:,} files of 4 KiB and one of {LARGE_MIB:,} MiB"],
    conditions="from the start of the node; KeplerFS refills a whole copy within its limit for repair; "
    "MinIO refills half of one, and waits about 10 s before it begins",
    own=kepler_refill,
    stores=[PeerStore("minio", minio_refill)],
)
