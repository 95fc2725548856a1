"""What people wait for in a browser: the thumbnails of a folder, and the first view of a large folder."""

import os
import random
import struct
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

from clients import Endpoint, LoadError
from comparisons.common import RCLONE, Comparison, Figures, PeerProgram, Store, Turn, Unsupported, expect, files_of, scaled, serving
from stores import BUCKET, LOOPBACK, run

PHOTOS = scaled(40)
WIDTH = 4000
HEIGHT = 3000
# The longer side of KeplerFS's thumbnail of such a photo.
THUMBNAIL_PIXELS = 500
# What a browser opens to one host.
CONNECTIONS = 6

FOLDER_FILES = scaled(50_000)
FIRST_NAME = "note-0000000.txt"
RCLONE_HTTP = Endpoint(LOOPBACK, 7335, "")


@cache
def photo(inputs: Path) -> bytes:
    """A JPEG of a gradient, with enough noise to be about as large as a phone's."""
    chance = random.Random(1)
    faint = bytes(value % 20 for value in range(256))
    gradient = int.from_bytes(bytes(value for x in range(WIDTH) for value in (x // 20, 200 - x // 25, 60 + x // 40)))
    pixels = inputs / "photo.ppm"
    with pixels.open("wb") as file:
        file.write(f"P6 {WIDTH} {HEIGHT} 255\n".encode())
        for _ in range(HEIGHT):
            # No sum exceeds 255, so one addition of integers adds a whole line.
            noise = int.from_bytes(chance.randbytes(3 * WIDTH).translate(faint))
            file.write((gradient + noise).to_bytes(3 * WIDTH))
    jpeg = inputs / "photo.jpg"
    run(["cjpeg", "-quality", "90", "-outfile", str(jpeg), str(pixels)])
    return jpeg.read_bytes()


def new_photos(turn: Turn) -> Path:
    """A folder of photos that differ in a comment segment, so that no cache has their thumbnails."""
    jpeg = photo(turn.inputs)
    folder = turn.folder / "photos"
    folder.mkdir()
    for number in range(PHOTOS):
        comment = b"\xff\xfe\x00\x12" + os.urandom(16)
        (folder / f"{number}.jpg").write_bytes(jpeg[:2] + comment + jpeg[2:])
    return folder


def jpeg_width(jpeg: bytes) -> int:
    offset = 2
    while offset + 9 <= len(jpeg):
        marker, length, _, _, width = struct.unpack_from(">HHBHH", jpeg, offset)
        # The header of a baseline or a progressive frame.
        if marker in (0xFFC0, 0xFFC2):
            return width
        offset += 2 + length
    raise LoadError("a thumbnail is not a JPEG")


def check_thumbnails(thumbnails: list[bytes]) -> None:
    expect("the widths of the thumbnails", [jpeg_width(jpeg) for jpeg in thumbnails], [THUMBNAIL_PIXELS] * PHOTOS)


def kepler_thumbnails(store: Store, turn: Turn) -> Figures:
    photos = files_of(new_photos(turn), turn.name)
    store.put(photos)
    endpoint = store.api(f"v1/thumbnails/{BUCKET}")
    thumbnails: list[bytes] = []
    milliseconds, _ = turn.timed(endpoint.send, [endpoint.collect(name, thumbnails) for name in photos], CONNECTIONS)
    check_thumbnails(thumbnails)
    yield milliseconds


def vips_thumbnails(turn: Turn) -> Figures:
    photos = [str(path) for path in new_photos(turn).iterdir()]
    output = turn.folder / "thumbnails"
    output.mkdir()
    processes = min(len(os.sched_getaffinity(0)), PHOTOS)
    command = ["vipsthumbnail", f"--size={THUMBNAIL_PIXELS}", "-o", f"{output}/%s.jpg"]
    commands = [[*command, *photos[first::processes]] for first in range(processes)]
    with ThreadPoolExecutor(processes) as pool:
        milliseconds, _ = turn.timed(lambda: list(pool.map(run, commands)))
    check_thumbnails([path.read_bytes() for path in output.iterdir()])
    yield milliseconds


@cache
def large_folder(inputs: Path) -> Path:
    folder = inputs / "notes"
    folder.mkdir()
    for number in range(FOLDER_FILES):
        (folder / f"note-{number:07}.txt").write_text(f"{number}\n")
    return folder


@cache
def stored_large_folder(store: Store, inputs: Path) -> str:
    """The name of a folder that each cluster gets once."""
    store.kepler("sync", "--quiet", str(large_folder(inputs)), "kepler:notes")
    expect("the files in the folder", len(store.kepler("ls", "notes").splitlines()), FOLDER_FILES)
    return "notes"


def first_view(turn: Turn, url: str, selector: str) -> float:
    """The browser takes the time itself, which leaves out its own start."""
    _, milliseconds = turn.timed(run, ["node", "tests/benches/first-view.mjs", url, selector])
    return float(milliseconds)


def kepler_first_view(store: Store, turn: Turn) -> Figures:
    if b"make ui" in store.get("files"):
        raise Unsupported("the nodes were built before `make ui`")
    folder = stored_large_folder(store, turn.inputs)
    yield first_view(turn, f"{store.bucket.url}/files/{folder}", f'[data-row="{folder}/{FIRST_NAME}"]')


def rclone_first_view(turn: Turn) -> Figures:
    address = f"--addr={RCLONE_HTTP.host}:{RCLONE_HTTP.port}"
    command = ["rclone", f"--config={os.devnull}", "serve", "http", address, str(large_folder(turn.inputs))]
    with serving(command, RCLONE_HTTP, turn.folder):
        yield first_view(turn, RCLONE_HTTP.url, f'a[href="{FIRST_NAME}"]')


COMPARISONS = [
    Comparison(
        rows=[f"thumbnails of {PHOTOS:,} new photos"],
        conditions=f"JPEGs of 12 megapixels; {CONNECTIONS} connections; the peer reads local files, with a process for each core",
        own=kepler_thumbnails,
        programs=[PeerProgram("vipsthumbnail", "vipsthumbnail", ("vipsthumbnail", "--vips-version"), vips_thumbnails)],
        needs=[("cjpeg", "-version")],
    ),
    Comparison(
        rows=[f"web UI: the first view of a folder of {FOLDER_FILES:,} files"],
        conditions="a new Chromium without a GPU, until it has drawn the first file; the peer serves a local folder",
        own=kepler_first_view,
        programs=[PeerProgram("rclone", "`rclone serve http`", RCLONE, rclone_first_view)],
        needs=[("node", "tests/benches/first-view.mjs", "--version")],
    ),
]
