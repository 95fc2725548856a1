"""Which rows `tests/benches/rivals` measures, in which order the systems take turns, and how their rounds are summarized."""

import os
import re
import statistics
import sys
from collections.abc import Iterator
from typing import TypeVar

from stores import setting

T = TypeVar("T")

ROUNDS = setting("BENCH_ROUNDS", 5)


def in_turns(systems: list[T]) -> Iterator[list[T]]:
    """The order of each round. It rotates, so that no system is always the first."""
    for number in range(ROUNDS):
        first = number % len(systems)
        yield systems[first:] + systems[:first]


def chosen_loads(groups: list[dict[str, T]]) -> Iterator[tuple[str, T]]:
    """The rows that BENCH_ROWS chooses, and the first row of their groups, which stores what they need."""
    for group in groups:
        if any(map(is_chosen, group)):
            first, *others = group.items()
            yield first
            yield from ((row, load) for row, load in others if is_chosen(row))


def is_chosen(row: str) -> bool:
    try:
        return re.search(os.environ.get("BENCH_ROWS", ""), row) is not None
    except re.error as error:
        sys.exit(f"BENCH_ROWS is not a regular expression: {error}")


def spread(values: list[float] | None) -> str:
    if not values:
        return "-"
    median = statistics.median(values)
    digits = 2 if median < 10 else 1 if median < 100 else 0
    if len(values) == 1:
        return f"{median:,.{digits}f}"
    return f"{median:,.{digits}f} ({min(values):,.{digits}f} to {max(values):,.{digits}f})"


def ratio(ours: list[float], theirs: list[float] | None) -> str:
    """Compares round by round, which cancels slow changes of the machine's speed.

    A round whose divisor is 0 is left out: a short load may use less CPU time than one clock tick.
    """
    return spread([own / other for own, other in zip(ours, theirs or [], strict=False) if other != 0])


def print_table(labels: list[str], rows: dict[str, list[str]]) -> None:
    for cells in [["what", *labels], ["---"] * (len(labels) + 1)]:
        print(f"| {' | '.join(cells)} |")
    for row, cells in rows.items():
        print(f"| {row} | {' | '.join(cells)} |")
