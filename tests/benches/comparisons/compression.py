"""Compressible data beside Garage, which compresses by default: the space that it takes, and the cost of a put and a get."""

from collections.abc import Callable
from functools import partial

from comparisons.common import Comparison, Figures, PeerStore, Store, Turn, scaled, wait_until
from inputs import programs_tar, sql_dump
from stores import NODES, check_members, connect_garage

FILE_MIB = scaled(256)
FILE_BYTES = FILE_MIB << 20
FILE_GIB = FILE_MIB / 1024

# Returns new contents of the given size.
MakeContent = Callable[[int], bytes]
KINDS: dict[str, MakeContent] = {"an SQL dump": sql_dump, "a tar of programs": programs_tar}


def count_chunks(store: Store, node: int) -> int:
    if store.nodes.is_kepler:
        return store.get_json("v1/status", node)["storage"]["chunks"]
    # Garage gives a block another suffix while it is being written.
    return sum(path.suffix in ("", ".zst") for path in store.nodes.home(node).glob("data/*/*/*"))


def wait_for_copies(store: Store) -> None:
    """Both stores acknowledge a put when two nodes have it."""
    wait_until("every node has every chunk", lambda: len({count_chunks(store, node) for node in NODES}) == 1)


def bytes_at_rest(store: Store) -> int:
    """The nodes are stopped meanwhile, so that their databases have no write-ahead log."""
    wait_for_copies(store)
    with store.nodes.stopped():
        size = store.nodes.bytes_on_disk()
    if store.nodes.is_kepler:
        for node in NODES:
            store.nodes.wait_for(check_members, store.api("", node).url)
    else:
        connect_garage(store.nodes)
    return size


def space(make_content: MakeContent, store: Store, turn: Turn) -> Figures:
    files = {turn.name: make_content(FILE_BYTES)}
    before = bytes_at_rest(store)
    store.put(files)
    added = bytes_at_rest(store) - before
    store.check(files)
    yield 100 * added / (len(NODES) * FILE_BYTES)


def transfer(make_content: MakeContent, store: Store, turn: Turn) -> Figures:
    content = make_content(FILE_BYTES)
    bucket = store.bucket
    cpu_before = store.nodes.cpu_seconds()
    milliseconds, _ = turn.timed(bucket.send, [bucket.put(turn.name, content)])
    wait_for_copies(store)
    put_cpu = store.nodes.cpu_seconds() - cpu_before
    # This also fills the page cache, in case a store writes past it.
    store.check({turn.name: content})
    yield milliseconds

    cpu_before = store.nodes.cpu_seconds()
    milliseconds, _ = turn.timed(bucket.send, [bucket.get(turn.name, content)])
    get_cpu = store.nodes.cpu_seconds() - cpu_before
    yield milliseconds
    yield put_cpu / FILE_GIB
    yield get_cpu / FILE_GIB
    yield store.nodes.peak_memory_mib()


def space_comparison(kind: str, make_content: MakeContent) -> Comparison:
    load = partial(space, make_content)
    row = f"compression: bytes on disk for {kind} of {FILE_MIB:,} MiB, % of three plain copies"
    return Comparison(
        rows=[row],
        cost_rows=[row],
        conditions="what one put adds to all nodes, databases included, after a clean stop",
        own=load,
        stores=[PeerStore("garage", load)],
    )


def transfer_comparison(kind: str, make_content: MakeContent) -> Comparison:
    load = partial(transfer, make_content)
    times = [f"compression: {operation} {kind} of {FILE_MIB:,} MiB" for operation in ("put", "get")]
    costs = [f"compression: CPU seconds of all nodes to {operation} a GiB of {kind}" for operation in ("put", "get")]
    costs.append(f"compression: peak MiB of a node, after {kind}")
    return Comparison(
        rows=times + costs,
        cost_rows=costs,
        conditions="one S3 request; three copies; a put's CPU time includes the last copy; the get is warm, and compared as it arrives",
        own=load,
        stores=[PeerStore("garage", load)],
    )


SPACE = [space_comparison(kind, make_content) for kind, make_content in KINDS.items()]
TRANSFERS = [transfer_comparison(kind, make_content) for kind, make_content in KINDS.items()]
