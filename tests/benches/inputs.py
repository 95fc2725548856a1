"""Files for the benchmarks to store. Each has bytes of its own, so that no store can deduplicate it."""

import io
import os
import random
import tarfile
from datetime import datetime, timedelta
from functools import cache
from pathlib import Path

from stores import run

CHECKOUT = Path(__file__).parents[2]

# Larger than any store's chunk, so that a compressor never sees the sample repeat.
DUMP_SAMPLE_BYTES = 16 << 20
# Smaller than any store's chunk, so that each chunk has a salt.
SALT_INTERVAL_BYTES = 64 << 10
SALT_BYTES = 8


def flush(folder: Path) -> None:
    """Writes out the folder's file system only: the smoke test runs beside tests that hold back writes."""
    run(["sync", "--file-system", str(folder)])


def write_random(path: Path, mib: int) -> Path:
    with path.open("wb") as file:
        file.writelines(os.urandom(1 << 20) for _ in range(mib))
    return path


def source_tree(folder: Path, count: int) -> Path:
    """Fills a folder with `count` of this project's files."""
    names = run(["git", "-C", str(CHECKOUT), "ls-files", "cli", "node", "protocol", "frontend"]).splitlines()
    for number in range(count):
        copy, index = divmod(number, len(names))
        path = folder / str(copy) / names[index]
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes((CHECKOUT / names[index]).read_bytes() + os.urandom(8).hex().encode())
    return folder


def sql_dump(size: int) -> bytes:
    """zstd at level 1 shrinks it to about 15 %."""
    return unique_content(dump_sample(), size)


def programs_tar(size: int) -> bytes:
    """A tar of this machine's programs. The random salts damage it, so it cannot be unpacked."""
    return unique_content(programs_sample(size), size)


def unique_content(sample: bytes, size: int) -> bytes:
    """Repeats or cuts `sample` to `size`, and overwrites a few bytes of each chunk with a random salt."""
    content = bytearray()
    while len(content) < size:
        content += memoryview(sample)[: size - len(content)]
    for offset in range(0, size - SALT_BYTES + 1, SALT_INTERVAL_BYTES):
        content[offset : offset + SALT_BYTES] = os.urandom(SALT_BYTES)
    return bytes(content)


@cache
def dump_sample() -> bytes:
    """The orders of a shop, as `pg_dump --column-inserts` writes them."""
    chance = random.Random(1)
    cities = ["Amsterdam", "Berlin", "Lisbon", "London", "Madrid", "Oslo", "Paris", "Prague", "Rome", "Vienna"]
    states = ["delivered"] * 7 + ["paid", "shipped", "cancelled"]
    created = datetime(2024, 1, 1)
    order = 1_000_000
    dump = bytearray()
    while len(dump) < DUMP_SAMPLE_BYTES:
        order += 1
        created += timedelta(seconds=chance.randrange(90))
        customer = chance.randrange(50_000)
        dump += (
            "INSERT INTO public.orders (id, customer_id, email, city, state, total, payment, created_at) VALUES "
            f"({order}, {customer}, 'customer{customer}@example.com', '{cities[customer % len(cities)]}', "
            f"'{chance.choice(states)}', {chance.randrange(50_000) / 100:.2f}, '{chance.randbytes(6).hex()}', '{created}');\n"
        ).encode()
    return bytes(dump)


@cache
def programs_sample(size: int) -> bytes:
    """A tar of /usr/bin that ends with the first program beyond `size`."""
    sample = io.BytesIO()
    with tarfile.open(fileobj=sample, mode="w") as archive:
        for path in sorted(Path("/usr/bin").iterdir()):
            if sample.tell() >= size:
                break
            if path.is_file() and os.access(path, os.R_OK):
                archive.add(path)
    return sample.getvalue()
