"""Backups to a disk, beside restic, and what a running backup costs a small save. The cluster holds only the turn's files."""

import os
import secrets
import shutil
import statistics
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from clients import LoadError
from comparisons.common import LARGE_MIB, PATIENCE_SECONDS, TREE_FILES, Comparison, Figures, PeerProgram, Store, Turn, expect, wait_until
from inputs import flush, write_random
from stores import run

# tests/tools/install gives the current release this name, beside the distribution's.
RESTIC = "restic-current" if shutil.which("restic-current") else "restic"
BACKUP = "disk"
# A backup yields to the clients of the last second.
IDLE_SECONDS = 1

# A smaller backup would end between two saves.
BUSY_MIB = max(2 * LARGE_MIB, 256)
# The seconds between two saves. A backup yields to a series, and runs at full speed beside single saves.
SAVE_PAUSES = {"in a series": 0.02, "now and then": 0.3}
MIN_SAVES = 10
MAX_BACKUPS = 20


def new_sources(turn: Turn) -> Path:
    tree = turn.tree()
    write_random(tree / "large", LARGE_MIB)
    return tree


def password_file(turn: Turn) -> str:
    path = turn.folder / "password"
    if not path.exists():
        path.write_text(secrets.token_hex(16))
    return str(path)


def restic(turn: Turn, repository: Path, *arguments: str) -> str:
    command = [RESTIC, "--quiet", "--repo", str(repository), "--password-file", password_file(turn), *arguments]
    return run(command, {"HOME": str(turn.folder)})


def check_restore(turn: Turn, repository: Path, sources: Path, path_in_snapshot: str) -> None:
    restored = turn.folder / "restored"
    restic(turn, repository, "restore", "latest", "--target", str(restored))
    run(["diff", "--recursive", "--brief", str(sources), f"{restored}/{path_in_snapshot}"])
    shutil.rmtree(restored)


@contextmanager
def new_backup(store: Store, turn: Turn) -> Iterator[Path]:
    """The repository of a new backup, whose first run starts at once."""
    repository = store.nodes.folder / "backups" / secrets.token_hex(8)
    store.kepler("backup", "add", BACKUP, f"bench-1:{repository}", "--password-file", password_file(turn))
    try:
        yield repository
    finally:
        store.kepler("backup", "remove", BACKUP)
        shutil.rmtree(repository, ignore_errors=True)


@contextmanager
def stored(store: Store, turn: Turn, sources: Path) -> Iterator[None]:
    store.kepler("sync", "--quiet", str(sources), f"kepler:{turn.name}")
    try:
        wait_until("all copies are delivered", lambda: store.get_json("v1/status")["queue"]["depth"] == 0)
        yield
    finally:
        store.kepler("rm", "--purge", "--recursive", "--force", turn.name)


def backup_status(store: Store) -> dict[str, Any]:
    return store.get_json("v1/backups")["backups"][0]


def has_ended(status: dict[str, Any]) -> bool:
    """Whether the first run has ended, or the repository could not be opened for it."""
    return any(attempt["task"] == "run" or attempt.get("error") for attempt in status["attempts"])


def check_snapshot(store: Store, least_files: int, least_mib: int) -> dict[str, Any]:
    """Returns the newest snapshot. It also has the few files with which the cluster was tried at its start."""
    status = backup_status(store)
    snapshot = status.get("last")
    if not snapshot or snapshot["skipped"] or snapshot["files"] < least_files or snapshot["bytes"] < least_mib << 20:
        raise LoadError(f"the backup is incomplete: {status}")
    return snapshot


def kepler_backups(store: Store, turn: Turn) -> Figures:
    sources = new_sources(turn)
    # The repository is created before the files are stored, as `restic init` is not timed either.
    with new_backup(store, turn) as repository:
        wait_until("the repository is created", lambda: has_ended(backup_status(store)))
        with stored(store, turn, sources):
            time.sleep(IDLE_SECONDS)
            milliseconds, _ = turn.timed(store.kepler, "backup", "run", BACKUP, "--wait")
            first = check_snapshot(store, TREE_FILES + 1, LARGE_MIB)
            if shutil.which(RESTIC):
                check_restore(turn, repository, sources, f"files/{turn.name}")
            yield milliseconds

            milliseconds, _ = turn.timed(store.kepler, "backup", "run", BACKUP, "--wait")
            second = check_snapshot(store, TREE_FILES + 1, LARGE_MIB)
            expect("the second run has made a snapshot", second["id"] != first["id"], True)
            yield milliseconds


def restic_backups(flags: list[str], turn: Turn) -> Figures:
    sources = new_sources(turn)
    repository = turn.folder / "repository"
    restic(turn, repository, "init")
    milliseconds, _ = turn.timed(restic, turn, repository, "backup", *flags, str(sources))
    check_restore(turn, repository, sources, str(sources))
    yield milliseconds

    milliseconds, _ = turn.timed(restic, turn, repository, "backup", *flags, str(sources))
    expect("restic's snapshots", len(list((repository / "snapshots").iterdir())), 2)
    yield milliseconds


def save(store: Store, turn: Turn, pause: float) -> float:
    """The milliseconds of one put of 4 KiB, after a pause."""
    time.sleep(pause)
    endpoint = store.api(f"v1/files/{turn.name}")
    name = secrets.token_hex(8)
    content = os.urandom(4096)
    put_seconds, _ = endpoint.send([endpoint.put(name, content), endpoint.get(name, content)])
    return put_seconds * 1000


def is_copying(repository: Path) -> bool:
    """A run first derives its keys, and writes its snapshot last."""
    return (repository / "data").exists() and not (repository / "snapshots").exists()


def saves_during_backup(store: Store, turn: Turn, pause: float) -> list[float]:
    """The latencies of the saves that ended during one first backup."""
    latencies = []
    deadline = time.monotonic() + PATIENCE_SECONDS
    with new_backup(store, turn) as repository:
        status = backup_status(store)
        while not has_ended(status):
            if time.monotonic() > deadline:
                raise LoadError(f"the backup did not end: {status}")
            latency = save(store, turn, pause)
            if is_copying(repository):
                latencies.append(latency)
            status = backup_status(store)
        check_snapshot(store, 1, BUSY_MIB)
    return latencies


def small_saves(pause: float, store: Store, turn: Turn) -> Figures:
    sources = turn.folder / "sources"
    sources.mkdir()
    write_random(sources / "large", BUSY_MIB)
    with stored(store, turn, sources):
        flush(turn.folder)
        alone = statistics.median(save(store, turn, pause) for _ in range(MIN_SAVES))
        yield alone

        latencies: list[float] = []
        for _ in range(MAX_BACKUPS):
            latencies += saves_during_backup(store, turn, pause)
            if len(latencies) >= MIN_SAVES:
                break
        else:
            raise LoadError(f"only {len(latencies)} saves fell into {MAX_BACKUPS} backups")
        during = statistics.median(latencies)
        yield during
        yield during / alone


COMPARISONS = [
    Comparison(
        rows=[f"backup to a disk: first, of {TREE_FILES:,} source files and {LARGE_MIB:,} MiB", "backup to a disk: unchanged"],
        conditions="`kepler backup run --wait` reads an idle cluster, and restic local files",
        own=kepler_backups,
        programs=[
            PeerProgram("restic", "restic", (RESTIC, "version"), partial(restic_backups, [])),
            PeerProgram("restic", "restic `--compression=off`", (RESTIC, "version"), partial(restic_backups, ["--compression=off"])),
        ],
    ),
    *(
        Comparison(
            rows=[f"a small save {how}: {row}" for row in ("without a backup", "during a backup", "during one, divided by without")],
            conditions=f"the median of at least {MIN_SAVES} puts of 4 KiB, {pause * 1000:.0f} ms apart; "
            f"a first backup of {BUSY_MIB:,} MiB to the nodes' own disk",
            own=partial(small_saves, pause),
        )
        for how, pause in SAVE_PAUSES.items()
    ),
]
