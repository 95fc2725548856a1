"""S3 and WebDAV. Every store gets the same requests from the same client."""

import os
from collections import defaultdict
from functools import cache, partial
from pathlib import Path, PurePosixPath
from xml.etree import ElementTree

from clients import Endpoint
from comparisons.common import (
    LARGE_MIB,
    MC,
    RCLONE,
    TREE_FILES,
    Comparison,
    Figures,
    Files,
    PeerStore,
    Store,
    Turn,
    expect,
    files_of,
    scaled,
    serving,
)
from inputs import source_tree, write_random
from stores import BUCKET, LOOPBACK, run

# Reads are quick, so they need a larger tree than uploads do.
READ_FILES = scaled(1000)
PART_MIB = 8
WEED_WEBDAV = Endpoint(LOOPBACK, 7333, "")
ALL_STORES = ("minio", "weed", "garage")


@cache
def stored_tree(store: Store, inputs: Path) -> Files:
    """A tree that each store gets once."""
    tree = inputs / "read"
    if not tree.exists():
        source_tree(tree, READ_FILES)
    files = files_of(tree, "read")
    store.put(files)
    return files


def head(store: Store, turn: Turn) -> Figures:
    files = stored_tree(store, turn.inputs)
    requests = [store.bucket.stat(name, len(content)) for name, content in files.items()]
    milliseconds, _ = turn.timed(store.bucket.send, requests)
    yield milliseconds


def entries_by_folder(files: Files) -> dict[str, set[str]]:
    """The files and subfolders that a listing of each folder must have."""
    entries = defaultdict(set)
    for name in files:
        entry = name
        for parent in PurePosixPath(name).parents[:-1]:
            entries[f"{parent}/"].add(entry)
            entry = f"{parent}/"
    return entries


def walk(store: Store, turn: Turn) -> Figures:
    folders = entries_by_folder(stored_tree(store, turn.inputs))
    pages: list[bytes] = []
    requests = [store.bucket.collect("", pages, {"list-type": "2", "delimiter": "/", "prefix": folder}) for folder in folders]
    milliseconds, _ = turn.timed(store.bucket.send, requests)
    for (folder, entries), page in zip(folders.items(), pages, strict=True):
        listing = ElementTree.fromstring(page)
        listed = [*listing.findall("{*}Contents/{*}Key"), *listing.findall("{*}CommonPrefixes/{*}Prefix")]
        expect(f"the listing of {folder}", {element.text for element in listed}, entries)
    yield milliseconds


def multipart(store: Store, turn: Turn) -> Figures:
    source = write_random(turn.folder / "large", LARGE_MIB)
    command = ["s5cmd", "--endpoint-url", store.bucket.url, "cp", f"--part-size={PART_MIB}", str(source), f"s3://{BUCKET}/{turn.name}"]
    milliseconds, _ = turn.timed(store.s3_client, *command)
    store.check({turn.name: source.read_bytes()})
    yield milliseconds


def mirror(store: Store, turn: Turn) -> Figures:
    tree = turn.tree()
    # The first command writes mc's configuration.
    store.s3_client("mc", "alias", "list")
    milliseconds, _ = turn.timed(store.s3_client, "mc", "--quiet", "mirror", str(tree), f"store/{BUCKET}/{turn.name}")
    store.check(files_of(tree, turn.name))
    yield milliseconds


def aws_sync(store: Store, turn: Turn, lists_in_order: bool = True) -> Figures:
    """SeaweedFS lists `a/b` and `a.rs` in another order than S3 does, so aws uploads such files again."""
    tree = turn.tree()
    command = ["aws", "--endpoint-url", store.bucket.url, "s3", "sync", "--no-progress", str(tree), f"s3://{BUCKET}/{turn.name}"]
    milliseconds, _ = turn.timed(store.s3_client, *command)
    store.check(files_of(tree, turn.name))
    yield milliseconds
    milliseconds, transfers = turn.timed(store.s3_client, *command)
    if lists_in_order:
        expect("the transfers of an unchanged tree", transfers, "")
    else:
        store.check(files_of(tree, turn.name))
    yield milliseconds


def webdav_upload(store: Store, turn: Turn, url: str) -> float:
    tree = turn.tree()
    flags = [f"--config={os.devnull}", f"--webdav-url={url}"]
    # As a variable, because an older rclone refuses the flag.
    no_pacer = {"RCLONE_WEBDAV_PACER_MIN_SLEEP": "0s"}
    milliseconds, _ = turn.timed(run, ["rclone", *flags, "copy", str(tree), f":webdav:{turn.name}"], no_pacer)
    store.check(files_of(tree, turn.name))
    return milliseconds


def kepler_webdav(store: Store, turn: Turn) -> Figures:
    yield webdav_upload(store, turn, f"{store.bucket.url}/dav/{BUCKET}/")


def weed_webdav(store: Store, turn: Turn) -> Figures:
    flags = [f"-filer={LOOPBACK}:9301", f"-filer.path=/buckets/{BUCKET}", f"-port={WEED_WEBDAV.port}", "-cacheDir=."]
    with serving([store.nodes.program, "-logdir=.", "webdav", *flags], WEED_WEBDAV, turn.folder):
        yield webdav_upload(store, turn, WEED_WEBDAV.url)


ON_COPIES = [
    Comparison(
        rows=[f"S3: HEAD of {READ_FILES:,} source files"],
        conditions="one connection",
        own=head,
        stores=[PeerStore(key, head) for key in ALL_STORES],
    ),
    Comparison(
        rows=[f"S3: a walk of {READ_FILES:,} source files with a delimiter"],
        conditions="one connection, one listing for each folder",
        own=walk,
        stores=[PeerStore(key, walk) for key in ALL_STORES],
    ),
    Comparison(
        rows=[f"S3: `mc mirror` of {TREE_FILES:,} source files"],
        conditions="KeplerFS has three copies",
        own=mirror,
        stores=[PeerStore("minio", mirror)],
        needs=[MC],
    ),
    Comparison(
        rows=[f"S3: `aws s3 sync` of {TREE_FILES:,} source files", "S3: `aws s3 sync`, unchanged"],
        conditions="includes the start of aws; it sends a few unchanged files to SeaweedFS again",
        own=aws_sync,
        stores=[PeerStore("minio", aws_sync), PeerStore("weed", partial(aws_sync, lists_in_order=False)), PeerStore("garage", aws_sync)],
        needs=[("aws", "--version")],
    ),
    Comparison(
        rows=[f"WebDAV: `rclone copy` of {TREE_FILES:,} source files"],
        conditions="without rclone's pause of 10 ms between requests, which its release 1.60 cannot turn off; the peer is `weed webdav`",
        own=kepler_webdav,
        stores=[PeerStore("weed", weed_webdav)],
        needs=[RCLONE],
    ),
]

MULTIPART = Comparison(
    rows=[f"S3: a multipart upload of {LARGE_MIB:,} MiB"],
    conditions=f"KeplerFS at 2+1; s5cmd with parts of {PART_MIB} MiB",
    own=multipart,
    stores=[PeerStore("minio", multipart)],
    needs=[("s5cmd", "version")],
)
