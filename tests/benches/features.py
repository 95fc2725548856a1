#!/usr/bin/env python3
"""`tests/benches/rivals features`: times each feature beside its peers, which take turns with it. The loads are in `comparisons/`.

  BENCH_SCALE    multiplies all sizes (1); it may be a fraction, such as 0.1
  BENCH_ROUNDS   how often the systems take turns (3)
  BENCH_ROWS     a regular expression: only these rows, and those that come before them in the same turn
  BENCH_SYSTEMS  the peers (minio weed restic vipsthumbnail rclone); `garage` may be added, and `kepler` alone measures none.
                 Garage is the only peer of the `compression` rows.

KEPLER_BIN_DIR, BENCH_EARLIER and BENCH_DIR work as in `tests/benches/rivals`. The report names each program that is missing.
With micromamba, the stores, restic, rclone, mc and s5cmd are installed. tests/tools/install adds aws, cjpeg and Chromium, and
Debian's libvips-tools has vipsthumbnail. The row of the web UI needs nodes that were built after `make ui`.
"""

import itertools
import os
import shutil
import statistics
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from functools import cache, partial
from pathlib import Path

from clients import LoadError
from comparisons import backups, browsing, compression, history, protocols, refill
from comparisons.common import SCALE, Comparison, Figures, Store, Turn, Unsupported
from rounds import ROUNDS, in_turns, is_chosen, print_table, ratio, spread
from stores import SYSTEMS, System, run, scratch_folder, start_kepler

KEPLER = replace(SYSTEMS["kepler-s3"], title="KeplerFS")
OWN = KEPLER.title
EARLIER = f"{OWN}, earlier"
PEER_STORES = {"minio": SYSTEMS["minio"], "weed": replace(SYSTEMS["weed-s3"], title="SeaweedFS, no fsync"), "garage": SYSTEMS["garage"]}
CHOSEN_PEERS = set(os.environ["BENCH_SYSTEMS"].split()) - {"kepler"}

# The comparisons of one stage share their clusters, because a start takes long.
STAGES = [
    (KEPLER, [*protocols.ON_COPIES, *history.COMPARISONS, *browsing.COMPARISONS]),
    (replace(KEPLER, start=partial(start_kepler, is_s3=True, is_coded=True)), [protocols.MULTIPART]),
    (KEPLER, [refill.COMPARISON]),
    (KEPLER, compression.SPACE),
    (KEPLER, compression.TRANSFERS),
    (replace(KEPLER, start=partial(start_kepler, is_s3=True, has_backups=True)), backups.COMPARISONS),
]

TURN_NUMBERS = itertools.count(1)

Load = Callable[[Turn], Figures]


@dataclass
class Row:
    conditions: str
    # The figure of each round, by system.
    figures: dict[str, list[float]] = field(default_factory=dict)


@dataclass
class Results:
    times: dict[str, Row] = field(default_factory=dict)
    costs: dict[str, Row] = field(default_factory=dict)
    has_own_failure: bool = False


class Clusters:
    """The clusters of one stage. Each starts when a comparison first needs it."""

    def __init__(self, cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        self.stores: dict[str, Store] = {}

    def store(self, system: System) -> Store:
        if system.title not in self.stores:
            self.stores[system.title] = Store(*self.cleanup.enter_context(system.running()))
        return self.stores[system.title]

    def run(self, system: System, load: Callable[[Store, Turn], Figures], turn: Turn) -> Figures:
        yield from load(self.store(system), turn)


@cache
def has_store(key: str) -> bool:
    return PEER_STORES[key].introduce()


@cache
def has_program(*version_command: str) -> bool:
    """Prints the program's version, or that it is missing."""
    program = version_command[0]
    if not shutil.which(program):
        print(f"- `{program}` is not on PATH, so what needs it is left out")
        return False
    try:
        # Some programs print their version to standard error.
        version = run(["sh", "-c", '"$@" 2>&1', "sh", *version_command])
    except LoadError as error:
        print(f"- `{' '.join(version_command)}` fails, so what needs it is left out")
        print(error, file=sys.stderr)
        return False
    print(f"- {program}: {version.splitlines()[0]}")
    return True


def loads_of(comparison: Comparison, kepler: System, clusters: Clusters) -> dict[str, Load]:
    """The load of each system that can take part, by the system's title."""
    loads: dict[str, Load] = {build.title: partial(clusters.run, build, comparison.own) for build in kepler.builds()}
    for peer in comparison.stores:
        if peer.key in CHOSEN_PEERS and has_store(peer.key) and all(has_program(*command) for command in peer.needs):
            system = PEER_STORES[peer.key]
            loads[system.title] = partial(clusters.run, system, peer.load)
    for program in comparison.programs:
        if program.key in CHOSEN_PEERS and has_program(*program.version_command):
            loads[program.title] = program.load
    return loads


def take_turn(load: Load, count: int, inputs: Path) -> list[float]:
    """The first `count` figures of a load."""
    turn = Turn(f"turn-{next(TURN_NUMBERS)}", inputs)
    turn.folder.mkdir()
    try:
        with closing(load(turn)) as figures:
            return [next(figures) for _ in range(count)]
    finally:
        shutil.rmtree(turn.folder)


def measure(comparison: Comparison, loads: dict[str, Load], inputs: Path, results: Results) -> None:
    """A system that fails a turn is named, and loses its figures of this comparison."""
    count = max(index for index, title in enumerate(comparison.rows, 1) if is_chosen(title))
    rounds: dict[str, list[list[float]]] = {system: [] for system in loads}
    for turns in in_turns(list(loads)):
        for system in turns:
            if system not in rounds:
                continue
            began = time.monotonic()
            try:
                rounds[system].append(take_turn(loads[system], count, inputs))
            except Unsupported as reason:
                print(f'- {system} is left out of "{comparison.rows[0]}": {reason}')
                del rounds[system]
            except (LoadError, OSError) as error:
                print(f"- {system} failed at \"{comparison.rows[0]}\": {' '.join(str(error).split())}")
                results.has_own_failure |= system in (OWN, EARLIER)
                del rounds[system]
            else:
                figures = ", ".join(f"{figure:,.1f}" for figure in rounds[system][-1])
                print(f"{comparison.rows[0]}: {system}: {figures}; the turn took {time.monotonic() - began:.1f} s", file=sys.stderr)
    for index, title in enumerate(comparison.rows[:count]):
        by_system = {system: [turn[index] for turn in turns] for system, turns in rounds.items()}
        table = results.costs if title in comparison.cost_rows else results.times
        is_first_in_table = table.keys().isdisjoint(comparison.rows)
        table[title] = Row(comparison.conditions if is_first_in_table else "as above", by_system)


def cells(row: Row, is_cost: bool) -> dict[str, str]:
    """A row's cells, by column."""

    def compared_with(other: list[float]) -> str:
        return ratio(own, other) if is_cost else ratio(other, own)

    quotient = "cost" if is_cost else "rate"
    own = row.figures.get(OWN, [])
    peers = {system: figures for system, figures in row.figures.items() if system not in (OWN, EARLIER)}
    ranking = sorted(peers, key=lambda system: statistics.median(peers[system]))
    ranked = [f"{system}: {spread(peers[system])}" for system in ranking]
    columns = {
        f"{quotient} to the best peer": compared_with(peers[ranking[0]]) if ranking else "-",
        OWN: spread(own),
        "the peers, best first": "; ".join(ranked) or "-",
    }
    if len(KEPLER.builds()) > 1:
        columns[EARLIER] = spread(row.figures.get(EARLIER))
        columns[f"{quotient} to the earlier build"] = compared_with(row.figures.get(EARLIER, []))
    return columns | {"conditions": row.conditions}


def report(results: Results) -> None:
    print("\nTimes are in milliseconds: the median, and the lowest and highest round. A rate is the other system's time divided by")
    print("that of KeplerFS in the same round, so KeplerFS is slower below 1. All settings are defaults unless the row names them.")
    print("Every result is checked after the clock has stopped.")
    if results.times:
        print_rows(results.times, is_cost=False)
    if results.costs:
        print("\nCosts are in the row's unit. KeplerFS's cost is divided by the other system's, so KeplerFS needs more above 1.")
        print_rows(results.costs, is_cost=True)


def print_rows(rows: dict[str, Row], is_cost: bool) -> None:
    print()
    table = {title: cells(row, is_cost) for title, row in rows.items()}
    labels = list(next(iter(table.values())))
    print_table(labels, {title: list(columns.values()) for title, columns in table.items()})


def main() -> None:
    programs = {program.key for _, comparisons in STAGES for comparison in comparisons for program in comparison.programs}
    known = PEER_STORES.keys() | programs
    if unknown := CHOSEN_PEERS - known:
        sys.exit(f"BENCH_SYSTEMS has {', '.join(sorted(unknown))}; the peers are {', '.join(sorted(known))}")
    for build in KEPLER.builds():
        build.introduce()
    print(f"- scale: {SCALE:g}; rounds: {ROUNDS}, in each of which the systems take turns")

    results = Results()
    with scratch_folder() as inputs:
        for kepler, comparisons in STAGES:
            with ExitStack() as cleanup:
                clusters = Clusters(cleanup)
                for comparison in comparisons:
                    if not any(map(is_chosen, comparison.rows)):
                        continue
                    if all(has_program(*command) for command in comparison.needs):
                        measure(comparison, loads_of(comparison, kepler, clusters), inputs, results)
                    else:
                        print(f"- left out: {comparison.rows[0]}")
    if not results.times and not results.costs:
        sys.exit("nothing was measured: check BENCH_ROWS")
    report(results)
    if results.has_own_failure:
        sys.exit("a load on KeplerFS failed")


if __name__ == "__main__":
    main()
