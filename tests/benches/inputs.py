"""Files for the benchmarks to store. Each has bytes of its own, so that no store can deduplicate it."""

import os
from pathlib import Path

from stores import run

CHECKOUT = Path(__file__).parents[2]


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
