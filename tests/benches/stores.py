"""Starts three nodes of KeplerFS, MinIO, SeaweedFS or Garage on this machine. `tests/benches/rivals` describes the variables."""

import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from clients import REGION, Endpoint, LoadError

NODES = (1, 2, 3)
LOOPBACK = "127.0.0.1"
# Empty unless the run has a network namespace of its own.
PRIVATE_ADDRESS = os.environ["PRIVATE_ADDRESS"]
START_SECONDS = 180
STOP_SECONDS = 60
WEED_START_ATTEMPTS = 12
# A new cluster that uses more than this share of a core is not idle.
MAX_IDLE_LOAD = 0.35

BUCKET = "bench"
# Garage accepts only keys of this form.
KEY = f"GK{secrets.token_hex(12)}"
SECRET = secrets.token_hex(32)

# Programs get none of the user's settings, proxies or credentials.
ENVIRONMENT = {"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"}
CURL = ["curl", "--disable", "--silent", "--show-error", "--fail", "--max-time", "300"]


def run(command: list[str], variables: dict[str, str] | None = None, text: str = "") -> str:
    done = subprocess.run(command, env=ENVIRONMENT | (variables or {}), input=text, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise LoadError(f"{command[0]} exited with {done.returncode}: {(done.stdout + done.stderr)[-400:]}")
    return done.stdout


def setting(variable: str, default: int) -> int:
    value = os.environ.get(variable, str(default))
    if not value.isdecimal() or int(value) == 0:
        sys.exit(f"{variable} must be a positive number, not {value!r}")
    return int(value)


@contextmanager
def scratch_folder() -> Iterator[Path]:
    """A temporary folder on the measured disk. /tmp may be in memory."""
    parent = Path(os.environ.get("BENCH_DIR", "target/bench")).resolve()
    parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=parent) as folder:
        yield Path(folder)


def is_kepler_node(program: str) -> bool:
    return Path(program).name == "kepler-node"


class Nodes:
    """The processes of one cluster, and their files."""

    def __init__(self, program: str, folder: Path) -> None:
        self.program = program
        self.is_kepler = is_kepler_node(program)
        self.folder = folder
        self.processes: list[subprocess.Popen[bytes]] = []
        # The arguments and variables with which each node was started.
        self.launches: dict[int, tuple[list[str], dict[str, str]]] = {}
        for node in NODES:
            self.home(node).mkdir()

    def home(self, node: int) -> Path:
        return self.folder / f"n{node}"

    def spawn(self, node: int, arguments: list[str], variables: dict[str, str]) -> None:
        self.launches[node] = (arguments, variables)
        home = self.home(node)
        environment = ENVIRONMENT | {"HOME": str(home)} | variables
        with (home / "log").open("w") as log:
            self.processes.append(subprocess.Popen([self.program, *arguments], cwd=home, env=environment, stdout=log, stderr=log))

    def wait_for(self, step: Callable[..., object], *arguments: object) -> None:
        """Repeats a step of the setup until it succeeds."""
        deadline = time.monotonic() + START_SECONDS
        while True:
            try:
                step(*arguments)
                return
            except (LoadError, OSError) as error:
                if time.monotonic() > deadline or any(process.poll() is not None for process in self.processes):
                    for log in self.folder.glob("*/log"):
                        print(f"{log}:\n{run(['tail', str(log)])}", file=sys.stderr)
                    raise LoadError(f"the cluster did not start: {error}") from error
            time.sleep(0.2)

    def kill_last(self) -> None:
        process = self.processes.pop()
        process.kill()
        process.wait()

    def restart_last(self, further_variables: dict[str, str]) -> None:
        """Starts the node that `kill_last` has ended."""
        arguments, variables = self.launches[NODES[-1]]
        self.spawn(NODES[-1], arguments, variables | further_variables)

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Shuts all nodes down cleanly, and starts them again afterwards. It does not wait until they are ready."""
        for process in self.processes:
            process.terminate()
        try:
            exit_codes = [process.wait(STOP_SECONDS) for process in self.processes]
        except subprocess.TimeoutExpired as error:
            raise LoadError(f"a node did not stop in {STOP_SECONDS} s") from error
        if any(exit_codes):
            raise LoadError(f"the nodes exited with {exit_codes}")
        self.processes.clear()
        yield
        for node in NODES:
            self.spawn(node, *self.launches[node])

    def kepler(self, endpoint: Endpoint, *arguments: str) -> str:
        """Runs the client of the nodes' own build."""
        client = str(Path(self.program).with_name("kepler"))
        return run([client, "--url", endpoint.url, *arguments], {"HOME": str(self.folder)})

    def pids(self) -> list[int]:
        if any(process.poll() is not None for process in self.processes):
            raise LoadError("a node has exited")
        return [process.pid for process in self.processes]

    def cpu_seconds(self) -> float:
        stats = [Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in self.pids()]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def check_idle(self) -> None:
        before = self.cpu_seconds()
        time.sleep(1)
        if (load := self.cpu_seconds() - before) > MAX_IDLE_LOAD:
            raise LoadError(f"the cluster uses {load:.2f} cores without requests")

    def peak_memory_mib(self) -> float:
        """The largest resident size that any node has had since its start."""
        lines = [line for pid in self.pids() for line in Path(f"/proc/{pid}/status").read_text().splitlines()]
        return max(int(line.split()[1]) for line in lines if line.startswith("VmHWM")) / 1024

    def bytes_on_disk(self) -> int:
        """The allocated blocks of all nodes' files and folders, without their logs."""
        paths = [path for node in NODES for path in self.home(node).rglob("*") if path != self.home(node) / "log"]
        return sum(path.lstat().st_blocks * 512 for path in paths)


def slow_disk(folder: Path, delay_ms: int) -> dict[str, str]:
    """The variables that delay each fsync of a node, by a library that is built in `folder`."""
    library = str(folder / "slow_fsync.so")
    run(["cc", "-shared", "-fPIC", f"-DDELAY_MS={delay_ms}", "-o", library, "tests/benches/slow_fsync.c"])
    return {"LD_PRELOAD": library}


def start_kepler(
    nodes: Nodes, is_s3: bool = False, is_coded: bool = False, has_slow_disk: bool = False, has_backups: bool = False, base: int = 3600
) -> Endpoint:
    """Uses the ports just above `base`. With `has_backups`, backups may be put in `backups` in the cluster's folder."""
    common = slow_disk(nodes.folder, 10) if has_slow_disk else {}
    if has_backups:
        common |= {"BACKUP_DIRS": str(nodes.folder / "backups"), "CLUSTER_KEY": secrets.token_hex(32)}
        (nodes.folder / "backups").mkdir()
    for node in NODES:
        # Fails if another server has the port, which would otherwise get the load.
        socket.create_server((LOOPBACK, base + node)).close()
        ports = {"HTTP_PORT": str(base + node), "GOSSIP_PORT": str(base + 10 + node), "TRANSFER_PORT": str(base + 20 + node)}
        seeds = {"SEEDS": f"{LOOPBACK}:{base + 11}"} if node > 1 else {}
        nodes.spawn(node, [], {"NODE_ID": f"bench-{node}"} | common | ports | seeds)
    for node in NODES:
        nodes.wait_for(check_members, f"http://{LOOPBACK}:{base + node}")
    native = Endpoint(LOOPBACK, base + 1, f"v1/files/{BUCKET}")
    if is_coded:
        # A new cluster refuses a scheme until its members have agreed on their format level.
        nodes.wait_for(nodes.kepler, native, "cluster", "redundancy", "2+1", "--yes")
    # A folder with a file is also a bucket.
    nodes.wait_for(native.send, [native.put("bucket", b"bucket")])
    return Endpoint(LOOPBACK, base + 1, BUCKET, "root", "kepler") if is_s3 else native


def check_members(url: str, *curl_flags: str) -> None:
    """A node that has not met the others yet would store fewer copies."""
    run([*CURL, f"{url}/readyz"])
    cluster = json.loads(run([*CURL, *curl_flags, f"{url}/v1/cluster"]))
    alive = [member for member in cluster["members"] if member["status"] == "alive"]
    roster = cluster.get("roster") or {"members": []}
    if len(alive) != len(NODES) or len(roster["members"]) != len(NODES):
        raise LoadError(f"{url} does not have {len(NODES)} members")


def put_bucket(endpoint: Endpoint) -> None:
    """An earlier attempt may have created it, although that failed."""
    try:
        endpoint.send([endpoint.put("", b"")])
    except LoadError as error:
        if "BucketAlreadyOwnedByYou" not in str(error):
            raise


def create_bucket(nodes: Nodes, first: Endpoint) -> None:
    """Also waits until each node stores a file in it. Their ports follow the first one's."""
    nodes.wait_for(put_bucket, first)
    for node in NODES:
        endpoint = replace(first, port=first.port + node - 1)
        nodes.wait_for(endpoint.send, [endpoint.put(f"ready-{node}", os.urandom(1 << 20))])


def make_certificate(folder: Path) -> str:
    """A self-signed certificate, where MinIO looks for its own and for those that it trusts."""
    (folder / "CAs").mkdir(parents=True)
    certificate = str(folder / "public.crt")
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", str(folder / "private.key")]
    run(["openssl", "req", "-x509", *key, "-subj", "/CN=bench", "-addext", f"subjectAltName=IP:{PRIVATE_ADDRESS}", "-out", certificate])
    shutil.copy(certificate, folder / "CAs")
    return certificate


def start_minio(nodes: Nodes, has_tls: bool = False) -> Endpoint:
    """Clients and nodes use the same port, so TLS covers both."""
    certificates = nodes.folder / "certificates"
    endpoint = Endpoint(PRIVATE_ADDRESS, 9001, BUCKET, KEY, SECRET, make_certificate(certificates) if has_tls else "")
    drives = [f"{replace(endpoint, port=9000 + node).url}{nodes.home(node)}/drive" for node in NODES]
    variables = {
        "MINIO_ROOT_USER": KEY,
        "MINIO_ROOT_PASSWORD": SECRET,
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
        # Allows drives on the system's disk.
        "MINIO_CI_CD": "on",
    }
    for node in NODES:
        nodes.spawn(node, ["server", f"--address={PRIVATE_ADDRESS}:{9000 + node}", f"--certs-dir={certificates}", *drives], variables)
    create_bucket(nodes, endpoint)
    return endpoint


def start_weed(nodes: Nodes, is_s3: bool = False, has_fsync: bool = False) -> Endpoint:
    """Each node is a master, a volume server, a filer and an S3 gateway."""
    masters = ",".join(f"{LOOPBACK}:{9100 + node}" for node in NODES)
    # Each release has further services, whose default ports the nodes cannot share.
    usage = subprocess.run([nodes.program, "server", "-h"], env=ENVIRONMENT, capture_output=True, text=True, check=False)
    unused = {flag: 0 for flag in ("s3.port.iceberg", "s3.port.lance") if flag in usage.stdout + usage.stderr}
    for node in NODES:
        flags = {
            "ip": LOOPBACK,
            "dir": nodes.home(node),
            "master.port": 9100 + node,
            "master.peers": masters,
            "master.defaultReplication": "002",
            "master.telemetry": "false",
            "volume.port": 9200 + node,
            "volume.max": 100,
            "filer": "true",
            "filer.port": 9300 + node,
            "s3": "true",
            "s3.port": 9400 + node,
            **unused,
        }
        arguments = [f"-logdir={nodes.home(node)}", "server", *(f"-{flag}={value}" for flag, value in flags.items())]
        nodes.spawn(node, arguments, {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET})
    s3 = Endpoint(LOOPBACK, 9401, BUCKET, KEY, SECRET)
    create_bucket(nodes, s3)
    if has_fsync:
        shell = [nodes.program, "shell", f"-master={masters}", f"-filer={LOOPBACK}:9301"]
        settings = run(shell, {"HOME": str(nodes.folder)}, "fs.configure -locationPrefix=/buckets/ -fsync -apply\n")
        if '"fsync":true' not in settings.replace(" ", ""):
            raise LoadError(f"fsync was not turned on: {settings}")
    return s3 if is_s3 else Endpoint(LOOPBACK, 9301, f"buckets/{BUCKET}")


def run_garage(nodes: Nodes, node: int, *arguments: str) -> str:
    return run([nodes.program, "-c", str(nodes.home(node) / "garage.toml"), *arguments]).strip()


def connect_garage(nodes: Nodes) -> dict[int, str]:
    """Connects each node to the others, and returns their addresses. A young cluster needs that again after a restart."""
    peers = {}
    for node in NODES:
        nodes.wait_for(run_garage, nodes, node, "status")
        peers[node] = run_garage(nodes, node, "node", "id", "-q")
        for earlier in range(1, node):
            run_garage(nodes, earlier, "node", "connect", peers[node])
    return peers


def start_garage(nodes: Nodes, has_fsync: bool = False) -> Endpoint:
    garage = partial(run_garage, nodes)
    for node in NODES:
        settings = {
            "metadata_dir": str(nodes.home(node) / "meta"),
            "data_dir": str(nodes.home(node) / "data"),
            "metadata_fsync": has_fsync,
            "data_fsync": has_fsync,
            "replication_factor": len(NODES),
            "rpc_bind_addr": f"{LOOPBACK}:{9500 + node}",
            "rpc_public_addr": f"{LOOPBACK}:{9500 + node}",
            "rpc_secret": SECRET,
            "s3_api.s3_region": REGION,
            "s3_api.api_bind_addr": f"{LOOPBACK}:{9600 + node}",
        }
        (nodes.home(node) / "garage.toml").write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()))
        nodes.spawn(node, ["-c", "garage.toml", "server"], {})
    for node, peer in connect_garage(nodes).items():
        nodes.wait_for(garage, 1, "layout", "assign", "-z", f"zone{node}", "-c", "100G", peer.partition("@")[0])
    garage(1, "layout", "apply", "--version", "1")
    nodes.wait_for(garage, 1, "key", "import", "--yes", KEY, SECRET)
    garage(1, "bucket", "create", BUCKET)
    garage(1, "bucket", "allow", "--read", "--write", BUCKET, "--key", KEY)
    return Endpoint(LOOPBACK, 9601, BUCKET, KEY, SECRET)


@dataclass(frozen=True)
class System:
    """A store with its settings and the API that is measured: one column of a report."""

    title: str
    program: str
    start: Callable[..., Endpoint]
    # Whether `kepler sync`, `mv` and `rm` are measured.
    has_commands: bool = False

    @property
    def is_kepler(self) -> bool:
        return is_kepler_node(self.program)

    @contextmanager
    def running(self) -> Iterator[tuple[Nodes, Endpoint]]:
        """A new cluster that has stored a file, and its first node."""
        with ExitStack() as cleanup:
            yield self.idle_weed(cleanup) if self.program == "weed" else cleanup.enter_context(self.started())

    def idle_weed(self, cleanup: ExitStack) -> tuple[Nodes, Endpoint]:
        """SeaweedFS 4.18 sometimes exits at its start, or spins from then on and slows every system. Such a cluster is replaced."""
        for _ in range(WEED_START_ATTEMPTS):
            try:
                with ExitStack() as attempt:
                    nodes, endpoint = attempt.enter_context(self.started())
                    nodes.check_idle()
                    cleanup.enter_context(attempt.pop_all())
                    return nodes, endpoint
            except LoadError as error:
                print(f"{self.title}: {error}", file=sys.stderr)
        raise LoadError(f"no idle cluster in {WEED_START_ATTEMPTS} attempts")

    @contextmanager
    def started(self) -> Iterator[tuple[Nodes, Endpoint]]:
        with scratch_folder() as folder:
            nodes = Nodes(self.program, folder)
            try:
                endpoint = self.start(nodes)
                nodes.wait_for(endpoint.send, [endpoint.put("first", os.urandom(4096))])
                yield nodes, endpoint
            finally:
                while nodes.processes:
                    nodes.kill_last()

    def introduce(self) -> bool:
        """Prints the version, or why the system is left out. Returns whether it can be measured."""
        if not shutil.which(self.program):
            if self.is_kepler:
                sys.exit(f"{self.program} does not exist")
            print(f"- {self.title}: left out; install micromamba, or put `{self.program}` on PATH")
            return False
        if not self.is_kepler and not PRIVATE_ADDRESS:
            print(f"- {self.title}: left out; it needs `ip`, and root or user namespaces")
            return False
        version = run([self.program, "version" if self.program == "weed" else "--version"])
        print(f"- {self.title}: {version.splitlines()[0].partition(' [')[0]}")
        return True

    def builds(self) -> list["System"]:
        """This system, and for KeplerFS also the earlier build if one is given."""
        folder = os.environ.get("BENCH_EARLIER")
        if not folder or not self.is_kepler:
            return [self]
        # Other ports, because the mounts of both builds take turns.
        start = partial(self.start, base=3700)
        return [self, replace(self, title=f"{self.title}, earlier", program=os.path.abspath(f"{folder}/kepler-node"), start=start)]


KEPLER = os.path.abspath(f"{os.environ['KEPLER_BIN_DIR']}/kepler-node")
SYSTEMS = {
    "kepler": System("KeplerFS", KEPLER, start_kepler, has_commands=True),
    "kepler-s3": System("KeplerFS S3", KEPLER, partial(start_kepler, is_s3=True)),
    "kepler-2+1": System("KeplerFS 2+1", KEPLER, partial(start_kepler, is_coded=True)),
    "kepler-2+1-s3": System("KeplerFS 2+1 S3", KEPLER, partial(start_kepler, is_coded=True, is_s3=True)),
    "kepler-slow-disk": System("KeplerFS, 10 ms fsync", KEPLER, partial(start_kepler, has_slow_disk=True)),
    "minio": System("MinIO 2+1", "minio", start_minio),
    "minio-tls": System("MinIO 2+1, TLS", "minio", partial(start_minio, has_tls=True)),
    "garage": System("Garage, no fsync", "garage", start_garage),
    "garage-fsync": System("Garage", "garage", partial(start_garage, has_fsync=True)),
    "weed": System("SeaweedFS filer, no fsync", "weed", start_weed),
    "weed-s3": System("SeaweedFS S3, no fsync", "weed", partial(start_weed, is_s3=True)),
    "weed-s3-fsync": System("SeaweedFS S3", "weed", partial(start_weed, is_s3=True, has_fsync=True)),
}


def chosen_systems() -> list[System]:
    words = dict.fromkeys(os.environ["BENCH_SYSTEMS"].split())
    if unknown := words.keys() - SYSTEMS.keys():
        sys.exit(f"BENCH_SYSTEMS has {', '.join(sorted(unknown))}; the systems are {', '.join(SYSTEMS)}")
    return [build for word in words for build in SYSTEMS[word].builds()]
