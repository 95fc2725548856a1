"""A folder restore and the trash: `kepler`, beside `mc` on a versioned bucket of MinIO."""

import json
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

from comparisons.common import MC, Comparison, Figures, PeerStore, Store, Turn, expect, random_files, scaled
from stores import BUCKET

FILES = scaled(500)
# Separates a point in time from the writes before and after it.
GAP_SECONDS = 0.1


class KeplerFolder:
    def __init__(self, store: Store, name: str) -> None:
        self.store = store
        self.path = f"{BUCKET}/{name}"

    def restore(self, moment: str) -> None:
        self.store.kepler("restore", "--recursive", self.path, "--at", moment)

    def delete(self) -> None:
        self.store.kepler("rm", "--recursive", "--force", self.path)

    def count_trash(self) -> int:
        return len(self.store.kepler("ls", "--recursive", "--deleted", self.path).splitlines())

    def undelete(self) -> None:
        self.store.kepler("restore", "--recursive", self.path)

    def empty_trash(self) -> None:
        self.store.kepler("rm", "--purge", "--deleted", "--recursive", "--force", self.path)


class MinioFolder:
    """The folder is in a bucket of its own, so that the other comparisons run without versioning."""

    def __init__(self, store: Store, name: str) -> None:
        self.store = replace(store, bucket=replace(store.bucket, folder="versioned"))
        self.path = f"store/versioned/{name}/"
        self.mc("mb", "--ignore-existing", "--with-versioning", "store/versioned")

    def mc(self, *arguments: str) -> str:
        return self.store.s3_client("mc", "--quiet", *arguments)

    def restore(self, moment: str) -> None:
        self.mc("cp", "--recursive", "--rewind", moment, self.path, self.path)

    def delete(self) -> None:
        self.mc("rm", "--recursive", "--force", self.path)

    def count_trash(self) -> int:
        versions = self.mc("ls", "--recursive", "--versions", "--json", self.path).splitlines()
        return sum(json.loads(version).get("isDeleteMarker", False) for version in versions)

    def undelete(self) -> None:
        self.mc("undo", "--recursive", "--force", "--action", "DELETE", self.path)

    def empty_trash(self) -> None:
        self.mc("rm", "--recursive", "--force", "--versions", self.path)


OpenFolder = Callable[[Store, str], KeplerFolder | MinioFolder]


def restore(open_folder: OpenFolder, store: Store, turn: Turn) -> Figures:
    folder = open_folder(store, turn.name)
    originals = random_files(turn.name, FILES)
    folder.store.put(originals)
    time.sleep(GAP_SECONDS)
    moment = datetime.now(UTC).isoformat(timespec="milliseconds")
    time.sleep(GAP_SECONDS)
    folder.store.put(random_files(turn.name, FILES))
    milliseconds, _ = turn.timed(folder.restore, moment)
    folder.store.check(originals)
    yield milliseconds


def trash(open_folder: OpenFolder, store: Store, turn: Turn) -> Figures:
    folder = open_folder(store, turn.name)
    files = random_files(turn.name, FILES)
    folder.store.put(files)
    folder.delete()
    milliseconds, count = turn.timed(folder.count_trash)
    expect("the files in the trash", count, FILES)
    yield milliseconds

    milliseconds, _ = turn.timed(folder.undelete)
    folder.store.check(files)
    yield milliseconds

    folder.delete()
    expect("the files in the trash", folder.count_trash(), FILES)
    milliseconds, _ = turn.timed(folder.empty_trash)
    expect("the files in the emptied trash", folder.count_trash(), 0)
    yield milliseconds


COMPARISONS = [
    Comparison(
        rows=[f"history: restore a folder of {FILES:,} overwritten files"],
        conditions="files of 4 KiB; MinIO has a versioned bucket, and `mc cp --rewind`",
        own=partial(restore, KeplerFolder),
        stores=[PeerStore("minio", partial(restore, MinioFolder), [MC])],
    ),
    Comparison(
        rows=[f"trash: list {FILES:,} files", "trash: undelete them", "trash: empty it"],
        conditions="files of 4 KiB; MinIO has a versioned bucket, and `mc ls --versions`, `mc undo` and `mc rm --versions`",
        own=partial(trash, KeplerFolder),
        stores=[PeerStore("minio", partial(trash, MinioFolder), [MC])],
    ),
]
