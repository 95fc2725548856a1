"""Writes small files directly into the database of a stopped node, in the form in which uploads leave them."""

import shutil
import sqlite3
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

FILE_BYTES = 100
FILES_IN_FOLDER = 1000
ORIGIN = "generator"
BATCH = 10_000
LEAF_BITS = 52
RAW_CID = bytes([0x01, 0x55, 0x12, 0x20])
DIGITS = "abcdefghijklmnopqrstuvwxyz234567"
DIGIT_PAIRS = [first + second for first in DIGITS for second in DIGITS]
# The tables that differ between the members of a cluster at rest.
OWN_TABLES = ("meta", "records", "peers")


@dataclass(frozen=True)
class Files:
    """The versions of one generation. They are spread evenly over `folders`, in the order of their names."""

    generation: int
    count: int
    folders: int
    created_at: int

    def name(self, sequence: int) -> str:
        return f"photos/{(sequence - 1) * self.folders // self.count:05}/IMG_{self.generation}_{sequence:08}.xmp"

    def content(self, sequence: int) -> bytes:
        return (b"%d %d" % (self.generation, sequence)).ljust(FILE_BYTES)


def number(value: int, major: int = 0) -> bytes:
    """The head of a CBOR item."""
    if value < 24:
        return bytes([major << 5 | value])
    width = 0 if value < 1 << 8 else 1 if value < 1 << 16 else 2 if value < 1 << 32 else 3
    return bytes([major << 5 | 24 + width]) + value.to_bytes(1 << width)


def text(value: str) -> bytes:
    return number(len(value), 3) + value.encode()


def seal(record: bytes) -> bytes:
    return b"\xff" + sha256(record).digest()[:8] + record


def cid(digest: bytes) -> str:
    """Several times as fast as the module base64."""
    bits = int.from_bytes(RAW_CID + digest) << 2
    return "b" + "".join([DIGIT_PAIRS[bits >> shift & 1023] for shift in range(280, -1, -10)])


class Sums:
    """The inventory's sums, with one range for each leaf. A node cuts them by its ring at its first start."""

    def __init__(self) -> None:
        self.counts = [0] * (1 << 64 - LEAF_BITS)
        self.hashes = self.counts.copy()

    def add(self, digest: bytes, dot: str) -> int:
        """Returns the value of `chunks.counted`."""
        references = sha256(dot.encode()).digest()[:8]
        leaf = int.from_bytes(digest[:8]) >> LEAF_BITS
        self.counts[leaf] += 1
        self.hashes[leaf] += int.from_bytes(sha256(b"\x55" + digest + references).digest()[:16])
        return int.from_bytes(references, signed=True)

    def rows(self) -> Iterator[tuple[int, bytes]]:
        for leaf, count in enumerate(self.counts):
            if count > 0:
                high, low = divmod(self.hashes[leaf] % (1 << 128), 1 << 64)
                keys = number(leaf << LEAF_BITS) + number((leaf + 1 << LEAF_BITS) - 1)
                fingerprint = b"\xa3\x00%b\x01%b\x02%b" % (number(count), number(high), number(low))
                yield leaf, seal(b"\x81\x85" + keys + b"\xf6" + fingerprint + number(count * FILE_BYTES))


def connect(path: Path) -> closing[sqlite3.Connection]:
    db = sqlite3.connect(path)
    db.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -200000")
    db.execute(f'PRAGMA temp_store_directory = "{path.parent}"')
    return closing(db)


def insert(db: sqlite3.Connection, files: Files, sums: Sums | None) -> None:
    """Appends to every table in the order of its key."""
    generation = f"{files.generation:016x}"
    # The fixed parts of a `Survivor`: before the sequence, before the digest, and after it.
    origin = b"\x01\x82\x82" + text(ORIGIN) + number(files.generation)
    root = b"\x02\x80\x03\x01\x04\xa3\x00\x58\x21\x55"
    end = b"\x01" + number(FILE_BYTES) + b"\x02\x01\x05" + number(files.created_at) + b"\x01\xf5"
    (packed,) = db.execute("SELECT coalesce(max(number), 0) FROM packed_chunks").fetchone()
    db.execute("CREATE TEMP TABLE unsorted (id, dot, packed, counted)")
    for first in range(1, files.count + 1, BATCH):
        versions = []
        contents = []
        chunks = []
        for sequence in range(first, min(first + BATCH, files.count + 1)):
            name = files.name(sequence)
            content = files.content(sequence)
            digest = sha256(content).digest()
            chunk = cid(digest)
            dot = f"{ORIGIN}.{generation}.{sequence}"
            record = seal(b"\xa2\x00\xa6\x00" + text(name) + origin + number(sequence) + root + digest + end)
            versions.append((dot, name, f'["{chunk}"]', sequence, record))
            contents.append((packed + sequence, content))
            chunks.append((chunk, dot, packed + sequence, sums and sums.add(digest, dot)))
        db.executemany(
            f"""INSERT INTO files (id, name, chunk_ids, sequence, record, size, owner_node, generation, created_at, deleted, published)
            VALUES (?, ?, ?, ?, ?, {FILE_BYTES}, '{ORIGIN}', '{generation}', {files.created_at}, 0, 1)""",
            versions,
        )
        db.executemany("INSERT INTO packed_chunks (number, bytes) VALUES (?, ?)", contents)
        db.executemany("INSERT INTO unsorted VALUES (?, ?, ?, ?)", chunks)
    db.execute(
        """INSERT INTO chunks (id, file_id, packed, counted, size, path, created_at, verified_at)
        SELECT *, :size, 'kepler.db', :at, :at FROM unsorted ORDER BY id""",
        {"size": FILE_BYTES, "at": files.created_at},
    )
    db.execute("DROP TABLE unsorted")
    db.execute("INSERT INTO seen VALUES (?, ?, ?)", (ORIGIN, generation, seal(b"\x82" + number(files.count) + b"\xa0")))


def fill(path: Path, files: Files, is_settled: bool) -> None:
    """Fills a database that has no chunks, and dates its scrub and its integrity check to now."""
    with connect(path) as db, db:
        derived = db.execute(
            "SELECT type, name, sql FROM sqlite_schema WHERE type IN ('index', 'trigger') AND tbl_name IN ('files', 'chunks')"
        ).fetchall()
        for kind, name, _ in derived:
            db.execute(f"DROP {kind} {name}")
        sums = Sums() if is_settled else None
        insert(db, files, sums)
        for _, _, sql in derived:
            db.execute(sql)
        if sums:
            db.executemany("INSERT INTO chunk_sums (leaf, record) VALUES (?, ?)", sums.rows())
        else:
            db.execute("INSERT INTO pending_chunks (chunk_id, changed) SELECT id, 0 FROM chunks")
        db.execute("UPDATE totals SET chunks = ?, names = ?, bytes = ?", (files.count, files.count, files.count * FILE_BYTES))
        date_checks(db)


def copy(source: Path, target: Path) -> None:
    """Gives another member the files of `source`."""
    own = target.rename(target.with_suffix(".own"))
    shutil.copy(source, target)
    with connect(target) as db, db:
        db.execute("ATTACH ? AS own", (str(own),))
        for table in OWN_TABLES:
            db.execute(f"DELETE FROM main.{table}")
            db.execute(f"INSERT INTO main.{table} SELECT * FROM own.{table}")
        date_checks(db)
    own.unlink()


def add(path: Path, files: Files) -> None:
    """Adds files to a database in use, with the rows that the node derives from them."""
    with connect(path) as db, db:
        insert(db, files, None)
        if db.execute("SELECT 1 FROM sqlite_schema WHERE type = 'trigger'").fetchone():
            return  # Up to 0.3.0, triggers write those rows.
        added = f"files WHERE owner_node = '{ORIGIN}' AND generation = '{files.generation:016x}'"
        db.execute(f"INSERT INTO changes SELECT NULL, random(), strftime('%s'), name, NULL FROM {added}")
        db.execute(f"INSERT INTO pending_chunks (chunk_id) SELECT id FROM chunks WHERE file_id IN (SELECT id FROM {added})")
        db.execute(
            "UPDATE totals SET chunks = chunks + :count, names = names + :count, bytes = bytes + :count * :size",
            {"count": files.count, "size": FILE_BYTES},
        )


def date_checks(db: sqlite3.Connection) -> None:
    now = {"now": time.time_ns() // 1_000_000}
    db.execute("REPLACE INTO main.meta VALUES ('scrub_began', :now), ('scrub_ended', :now), ('scrub_cursor', '')", now)
    db.execute("REPLACE INTO main.meta SELECT 'checked_' || name, :now FROM main.sqlite_schema WHERE type = 'table'", now)


def totals(path: Path) -> tuple[int, int]:
    """The names and chunks of a running node."""
    with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as db:
        return db.execute("SELECT names, chunks FROM totals").fetchone()
