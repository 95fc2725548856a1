#!/usr/bin/env python3
"""Measures three nodes in three homes beside plain TCP and Garage on the same links, and prints a table in Markdown.

Usage: `homes.py [PART...]`, as root, in network, mount and PID namespaces of its own (`tests/benches/run` provides them).
KEPLER_BIN_DIR names the programs and GARAGE the `garage` program (default: the one on PATH). BENCH_HOMES_MIB (100) is the
size of the large file, BENCH_HOMES_MBIT (20) the rate of the uplinks. Each home is a host behind a router; clients run on
the host of the node that they use.
"""

import itertools
import json
import os
import secrets
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from wire import add_wire, ip

PROGRAMS = Path(os.environ["KEPLER_BIN_DIR"]).resolve()
GARAGE = shutil.which(os.environ.get("GARAGE", "garage"))
MIB = int(os.environ.get("BENCH_HOMES_MIB", 100))
SIZE = MIB << 20
MEGABITS = int(os.environ.get("BENCH_HOMES_MBIT", 20))
ROUND_TRIP_MS, LONG_ROUND_TRIP_MS = 40, 100
PHOTO_ROUND_TRIP_MS = 200
HOMES = (1, 2, 3)
TOKEN, SECRET = secrets.token_hex(16), secrets.token_hex(32)
ROOT = Path(tempfile.mkdtemp(prefix="kepler-homes-"))
LARGE, SMALL = ROOT / "large", ROOT / "small"
NUMBERS = itertools.count()
peak_memory = {"KeplerFS": 0, "Garage": 0}


def run(*command, stdin=None, env=None):
    done = subprocess.run(list(map(str, command)), input=stdin, env=env, capture_output=True, text=True, timeout=1800)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: {done.stderr.strip()}")
    return done.stdout


def wait_for(what, condition, seconds=120):
    end, failure = time.monotonic() + seconds, None
    while time.monotonic() < end:
        try:
            if result := condition():
                return result
        except RuntimeError as error:
            failure = error
        time.sleep(0.2)
    raise TimeoutError(f"waited {seconds} s until {what}") from failure


@dataclass
class Answer:
    seconds: float
    sent: int
    consistency: str


class Network:
    """Three hosts, each behind a router whose line to the others has a delay and, once limited, a rate and a queue of 100 ms."""

    def __init__(self, round_trip_ms):
        self.tag = f"n{next(NUMBERS)}"
        self.folder = ROOT / self.tag
        self.folder.mkdir()
        self.processes = []
        run("ip", "link", "add", self.tag, "up", "type", "bridge")
        for home in HOMES:
            self.add_line(home, round_trip_ms / 4)
            self.add_host(home)

    def add_line(self, home, delay_ms):
        near, far, hub = f"{self.tag}near{home}", f"{self.tag}far{home}", self.folder / f"hub{home}"
        add_wire(near, far, delay_ms, hub, self.spawn)
        router = self.router(home)
        ip(f"netns add {router}", f"link set {far} master {self.tag} up", f"link set {near} netns {router} name wan")

    def add_host(self, home):
        host, router = self.host(home), self.router(home)
        run("ip", "netns", "add", host)
        lines = [f"link add lan up type veth peer name eth0 netns {host}", "link set wan up"]
        lines += [f"addr add 198.18.0.{home}/24 dev wan", f"addr add 198.18.{home}.1/24 dev lan"]
        lines += [f"route add 198.18.{other}.0/24 via 198.18.0.{other}" for other in HOMES if other != home]
        run("ip", "-n", router, "-batch", "-", stdin="\n".join(lines))
        run("ip", "netns", "exec", router, "sysctl", "-q", "net.ipv4.ip_forward=1")
        lines = ["link set lo up", "link set eth0 gso_max_segs 1 up", f"addr add {address(home)}/24 dev eth0"]
        run("ip", "-n", host, "-batch", "-", stdin="\n".join([*lines, f"route add default via 198.18.{home}.1"]))

    def host(self, home):
        return f"{self.tag}host{home}"

    def router(self, home):
        return f"{self.tag}router{home}"

    def on(self, home):
        return ["ip", "netns", "exec", self.host(home)]

    def spawn(self, command, env=None):
        with open(self.folder / f"{len(self.processes)}.log", "w") as log:
            self.processes.append(subprocess.Popen(list(map(str, command)), env=env, stdin=subprocess.PIPE, stdout=log, stderr=log))
        return self.processes[-1]

    def limit(self):
        for home in HOMES:
            run("tc", "-n", self.router(home), *f"qdisc replace dev wan root tbf rate {MEGABITS}mbit burst 32k latency 100ms".split())

    def separate(self, one, other):
        for home, hidden in ((one, other), (other, one)):
            run("ip", "-n", self.router(home), "route", "add", "prohibit", address(hidden))

    def sent(self):
        """Bytes that each home has sent, headers included."""
        links = (json.loads(run("ip", "-n", self.router(home), "-s", "-j", "link", "show", "wan")) for home in HOMES)
        return [link[0]["stats64"]["tx"]["bytes"] for link in links]

    def curl(self, home, *arguments):
        """One request. `sent` counts the uplink of this home for an upload, and those of the other homes otherwise."""
        before = self.sent()
        report = "%{time_total} %header{kepler-consistency}"
        answer = run(*self.on(home), "curl", "-fsS", "--noproxy", "*", "-o", "/dev/null", "-w", report, *arguments)
        sent = [after - earlier for after, earlier in zip(self.sent(), before, strict=True)]
        seconds, _, consistency = answer.partition(" ")
        return Answer(float(seconds), sent[home - 1] if "-T" in arguments else sum(sent) - sent[home - 1], consistency)

    def plain_tcp(self):
        """Seconds that one TCP stream needs for the large file."""
        self.spawn([*self.on(1), sys.executable, "-m", "http.server", "-b", address(1), "-d", ROOT, 8000])
        wait_for("the plain server answers", lambda: self.curl(2, "-I", f"http://{address(1)}:8000/large"))
        return self.curl(2, f"http://{address(1)}:8000/large").seconds

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
        for home in HOMES:
            run("ip", "-batch", "-", stdin=f"netns del {self.host(home)}\nnetns del {self.router(home)}\n")
        shutil.rmtree(self.folder)


def address(home):
    return f"198.18.{home}.2"


class Kepler:
    """With `has_reader`, homes 1 and 2 hold two copies, and the node of home 3 has no room for any."""

    name = "KeplerFS"

    def __init__(self, network, has_reader):
        self.network, self.nodes, self.has_reader = network, [], has_reader
        for home in HOMES:
            settings = {"NODE_ID": f"home-{home}", "BIND_ADDR": address(home), "DATA_DIR": str(network.folder / f"data{home}")}
            settings |= {"HTTP_PORT": "3000", "GOSSIP_PORT": "4000", "CLUSTER_KEY": SECRET, "API_TOKEN": TOKEN}
            settings |= {"SEEDS": f"{address(1)}:4000"} if home > 1 else {}
            if has_reader:
                settings |= {"REPLICATION_FACTOR": "2", "CAPACITY": "1MiB" if home == 3 else "10GB"}
            self.nodes.append(network.spawn([*network.on(home), PROGRAMS / "kepler-node"], {"PATH": os.environ["PATH"], **settings}))
            wait_for("a node is ready", lambda home=home: self.request(home, "/readyz"))
        wait_for("all members are alive", lambda: all(self.sees_all(home) for home in HOMES))

    def sees_all(self, home):
        members = self.json(home, "/v1/cluster")["members"]
        return [member["status"] for member in members] == ["alive"] * len(HOMES)

    def arguments(self, home, path):
        return ["-H", f"Authorization: Bearer {TOKEN}", f"http://{address(home)}:3000{path}"]

    def request(self, home, path, *arguments):
        return self.network.curl(home, *arguments, *self.arguments(home, path))

    def json(self, home, path):
        return json.loads(run(*self.network.on(home), "curl", "-fsS", "--noproxy", "*", *self.arguments(home, path)))

    def file(self, home, name, *arguments):
        return self.request(home, f"/v1/files/{name}", *arguments)

    def command(self, home, *arguments):
        settings = {"PATH": os.environ["PATH"], "HOME": str(self.network.folder)}
        settings |= {"KEPLER_URL": f"http://{address(home)}:3000", "KEPLER_TOKEN": TOKEN}
        run(*self.network.on(home), PROGRAMS / "kepler", *arguments, env=settings)

    def deliver(self):
        # A put has stored both of two copies, and what the ring gives to the node without room stays queued for ever.
        if not self.has_reader:
            wait_for("all copies are delivered", lambda: self.json(1, "/v1/status")["queue"]["depth"] == 0, 1800)


class Garage:
    """Garage as it ships, without fsync. With `has_reader`, its node in home 3 is a gateway."""

    name = "Garage"

    def __init__(self, network, has_reader):
        self.network, self.nodes = network, []
        for home in HOMES:
            folder = network.folder / f"garage{home}"
            folder.mkdir()
            (folder / "garage.toml").write_text(
                f'metadata_dir = "{folder}/meta"\ndata_dir = "{folder}/data"\nreplication_factor = {2 if has_reader else 3}\n'
                f'rpc_bind_addr = "{address(home)}:3901"\nrpc_public_addr = "{address(home)}:3901"\nrpc_secret = "{SECRET}"\n'
                f'[s3_api]\ns3_region = "garage"\napi_bind_addr = "{address(home)}:3900"\n'
            )
            self.nodes.append(network.spawn([*network.on(home), GARAGE, "-c", folder / "garage.toml", "server"]))
        peers = [wait_for("Garage has an id", lambda home=home: self.command(home, "node", "id", "-q")).strip() for home in HOMES]
        for home, peer in itertools.product(HOMES, peers):
            if peer != peers[home - 1]:
                wait_for("Garage connects", lambda home=home, peer=peer: self.command(home, "node", "connect", peer) is not None)
        for home, peer in zip(HOMES, peers, strict=True):
            role = ["--gateway"] if has_reader and home == 3 else ["-c", "10G"]
            self.command(1, "layout", "assign", "-z", f"home{home}", *role, peer.partition("@")[0])
        self.command(1, "layout", "apply", "--version", 1)
        self.key = f"GK{secrets.token_hex(12)}"
        wait_for("Garage takes a key", lambda: self.command(1, "key", "import", "--yes", self.key, SECRET))
        self.command(1, "bucket", "create", "bench")
        self.command(1, "bucket", "allow", "--read", "--write", "bench", "--key", self.key)
        for home in HOMES:
            wait_for("Garage takes a file", lambda home=home: self.file(home, "first", "-T", fresh_small()))

    def command(self, home, *arguments):
        return run(*self.network.on(home), GARAGE, "-c", self.network.folder / f"garage{home}/garage.toml", *arguments)

    def file(self, home, name, *arguments):
        signed = ["--aws-sigv4", "aws:amz:garage:s3", "-u", f"{self.key}:{SECRET}", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        return self.network.curl(home, *arguments, *signed, f"http://{address(home)}:3900/bench/{name}")

    def deliver(self):
        """Garage answers once two of three copies are stored. The third has arrived when the uplink is idle."""

        def is_idle():
            before = self.network.sent()[0]
            time.sleep(1)
            return self.network.sent()[0] - before < 50_000

        wait_for("the uplink is idle", is_idle, 1800)


@contextmanager
def homes(round_trip_ms=ROUND_TRIP_MS):
    network = Network(round_trip_ms)
    try:
        yield network
    finally:
        network.close()


@contextmanager
def cluster(system, round_trip_ms=ROUND_TRIP_MS, has_reader=False, separated=()):
    with homes(round_trip_ms) as network:
        if separated:
            network.separate(*separated)
        started = system(network, has_reader)
        yield started
        for node in started.nodes:
            status = dict(line.split(":", 1) for line in Path(f"/proc/{node.pid}/status").read_text().splitlines())
            peak_memory[system.name] = max(peak_memory[system.name], int(status["VmHWM"].split()[0]) >> 10)


def fresh_small():
    SMALL.write_bytes(os.urandom(4096))
    return SMALL


def small_put(store, *arguments):
    return store.file(1, f"small{next(NUMBERS)}", "-T", fresh_small(), *arguments).seconds


def row(what, aim, ours, garage=None):
    print(f"| {what} | {aim} | {ours} | {garage or '-'} |", flush=True)


def compare(measure):
    """The cells that `measure` returns, each as a pair for KeplerFS and Garage."""
    ours = measure(Kepler)
    return zip(ours, measure(Garage) if GARAGE else [None] * len(ours), strict=True)


def of_tcp(seconds, tcp):
    return f"{seconds:.1f} s, {tcp / seconds:.0%} of TCP".replace("%", " %")


def large_put(store, tcp):
    store.network.limit()
    before = store.network.sent()[0]
    seconds = store.file(1, "large", "-T", LARGE).seconds
    store.deliver()
    return of_tcp(seconds, tcp), f"{(store.network.sent()[0] - before) / SIZE:.2f} times the file"


def put(tcp):
    def measure(system):
        with cluster(system) as store:
            return large_put(store, tcp)

    speed, sent = compare(measure)
    row(f"put {MIB} MiB", "85 % of TCP", *speed)
    row("its bytes over the writer's uplink", "1.1", *sent)


def put_apart(tcp):
    with cluster(Kepler, separated=(2, 3)) as store:
        speed, sent = large_put(store, tcp)
    row("the same put where the other two homes cannot connect", "45 % of TCP", speed)
    row("its bytes over the writer's uplink", "2.1", sent)


def get(tcp):
    def measure(system):
        with cluster(system, has_reader=True) as store:
            store.file(1, "large", "-T", LARGE)
            store.deliver()
            store.network.limit()
            whole = store.file(3, "large")
            part = store.file(3, "large", "-r", f"{SIZE // 3}-{SIZE // 3 + 4095}")
            sent = f"{whole.sent / SIZE:.2f} times the file"
            return of_tcp(whole.seconds, tcp), sent, f"{part.seconds:.2f} s, {part.sent >> 10} KiB sent"

    speed, sent, part = compare(measure)
    row(f"get {MIB} MiB through a node without a copy", "170 % of TCP", *speed)
    row("the bytes that the two holders send", "each once", *sent)
    row("get 4 KiB of it", "one 64 KiB block", *part)


def small(_tcp):
    """Round trips are counted by how much slower a put gets on a longer link, which leaves out the time of disks and processors."""

    def medians(system, round_trip_ms):
        with cluster(system, round_trip_ms) as store:
            store.network.limit()
            kinds = [(), ("-H", "If-None-Match: *")] if system is Kepler else [()]
            return [statistics.median(small_put(store, *kind) for _ in range(21)) * 1000 for kind in kinds]

    def measure(system):
        pairs = zip(medians(system, ROUND_TRIP_MS), medians(system, ROUND_TRIP_MS + 200), strict=True)
        return [*(f"{near:.0f} ms, {(far - near) / 200:.1f} round trips" for near, far in pairs), None][:2]

    plain, conditional = compare(measure)
    row("put 4 KiB", "2 round trips", *plain)
    row("put 4 KiB, conditional", "4 round trips", *conditional)


def beside(_tcp):
    def measure(system):
        with cluster(system) as store, ThreadPoolExecutor() as pool:
            store.network.limit()
            large = pool.submit(store.file, 1, "large", "-T", LARGE)
            seconds, listings = [], []
            while time.sleep(0.5) or not large.done():
                seconds.append(small_put(store))
                if system is Kepler:
                    listings.append(store.request(1, "/v1/files").consistency)
            large.result()
            current = f"{listings.count('majority')} of {len(listings)}" if listings else None
            return f"median {statistics.median(seconds):.2f} s, at most {max(seconds):.2f} s", current

    latency, listings = compare(measure)
    row("put 4 KiB while a large put fills the uplink", "0.5 s", *latency)
    row("listings that are current meanwhile", "all", *listings)


def sync(_tcp):
    with cluster(Kepler) as store:
        store.network.limit()
        folder = store.network.folder / "files"
        folder.mkdir()
        for number in range(500):
            (folder / str(number)).write_bytes(os.urandom(4096))
        begun = time.monotonic()
        store.command(1, "sync", folder, "kepler:files")
        row("sync 500 files of 4 KiB", "3 s", f"{time.monotonic() - begun:.1f} s")


def background(tcp):
    with cluster(Kepler) as store:
        store.network.limit()
        store.file(1, "large?durability=fast", "-T", LARGE)
        # The first seconds run unpaced, to measure the link.
        time.sleep(8)
        before, begun = store.network.sent()[0], time.monotonic()
        time.sleep(min(tcp, 20))
        rate = (store.network.sent()[0] - before) / (time.monotonic() - begun)
        row("queued copies and repair", "half of the uplink", f"{rate * 8 / MEGABITS / 1e4:.0f} % of the uplink")


def long_get(_tcp):
    with homes(LONG_ROUND_TRIP_MS) as network:
        tcp = network.plain_tcp()

    def measure(system):
        with cluster(system, LONG_ROUND_TRIP_MS, has_reader=True) as store:
            store.file(1, "large", "-T", LARGE)
            store.deliver()
            return [of_tcp(store.file(3, "large").seconds, tcp)]

    what = f"get {MIB} MiB with no rate limit at {LONG_ROUND_TRIP_MS} ms (TCP: {SIZE / tcp / 1e6:.1f} MB/s)"
    row(what, "80 % of TCP", *next(compare(measure)))


def photo(_tcp):
    """Plain HTTP takes turns with it, and makes the three downloads of each turn on one new connection."""
    with cluster(Kepler, PHOTO_ROUND_TRIP_MS, has_reader=True) as store:
        network = store.network
        url = f"http://{address(1)}:8000/photo"
        (ROOT / "photo").write_bytes(os.urandom(2 << 20))
        store.file(1, "photo", "-T", ROOT / "photo")
        network.spawn([*network.on(1), sys.executable, "-m", "http.server", "-p", "HTTP/1.1", "-b", address(1), "-d", ROOT, 8000])
        wait_for("the plain server answers", lambda: network.curl(3, "-I", url))

        def thrice(*arguments):
            command = ["curl", "-fsS", "--noproxy", "*", "-w", "%{time_total} ", *arguments[:-1], *["-o", "/dev/null", arguments[-1]] * 3]
            return [float(seconds) for seconds in run(*network.on(3), *command).split()]

        rounds = [thrice(*store.arguments(3, "/v1/files/photo")) + thrice(url) for _ in range(5)]
    first, _, third, plain_first, _, plain_third = map(statistics.median, zip(*rounds, strict=True))
    for what, ours, plain in (("after a pause", first, plain_first), ("the third in a row", third, plain_third)):
        row(f"get 2 MiB at {PHOTO_ROUND_TRIP_MS} ms, {what}", "1.6 times plain HTTP", f"{ours:.2f} s, {ours / plain:.2f} times")


def main():
    parts = {part.__name__: part for part in (put, put_apart, get, small, beside, sync, background, long_get, photo)}
    if unknown := set(sys.argv[1:]) - set(parts):
        sys.exit(f"homes.py: unknown part {', '.join(sorted(unknown))}; the parts are {', '.join(parts)}")
    if run("ip", "-o", "link").count("\n") > 1 and run("ip", "route"):
        sys.exit("homes.py: this is not an empty network namespace; run `make bench T=homes`")
    LARGE.write_bytes(os.urandom(SIZE))
    with homes() as network:
        network.limit()
        tcp = network.plain_tcp()
    print(f"- uplinks of {MEGABITS} Mbit/s behind a queue of 100 ms, {ROUND_TRIP_MS} ms round trip")
    print(f"- one plain TCP stream ({run('sysctl', '-n', 'net.ipv4.tcp_congestion_control').strip()}): {MIB} MiB in {tcp:.1f} s")
    print(f"- {run(GARAGE, '--version').partition(' [')[0]}" if GARAGE else "- Garage is not measured in this run: GARAGE names no program")
    print("- the gets and the photo: REPLICATION_FACTOR=2, and CAPACITY=1MiB in the reader's home, so that it holds no copy")
    print("\n| what | aim | KeplerFS, fsync | Garage, no fsync |\n| --- | --- | --- | --- |")
    for name in sys.argv[1:] or parts:
        parts[name](tcp)
    row("peak memory of a node", "200 MiB", *(f"{mib} MiB" if mib else None for mib in peak_memory.values()))


if __name__ == "__main__":
    try:
        main()
    finally:
        shutil.rmtree(ROOT)
