"""Three nodes on a switch, each in a network namespace, with the delays of a household. The caller's namespace is the laptop."""

import http.client
import itertools
import json
import secrets
import subprocess
import sys
import tempfile
from collections.abc import Container
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from clients import TIMEOUT_SECONDS, LoadError
from stores import NODES, Nodes, check_members, run, scratch_folder, slow_disk
from wire import add_wire, ip

TOKEN = secrets.token_hex(16)
AUTHORIZATION = f"Bearer {TOKEN}"
HTTP_PORT = 3000
GOSSIP_PORT = 4000
SUBNETS = itertools.count(1)
LAPTOP = 100
RARE_GOSSIP_MS = 4000
SUCCESS = range(200, 300)


@dataclass(frozen=True)
class Conditions:
    """Zero means no delay or limit."""

    fsync_ms: int = 0
    # The round trip to the third machine.
    distance_ms: int = 0
    # The rate of each machine's link, in each direction.
    megabits: int = 0
    # Gossip causes commits, behind which those of a request can queue.
    has_rare_gossip: bool = False


class House:
    """A cluster that runs until `cleanup` closes. Requests go to its first node."""

    def __init__(self, program: str, conditions: Conditions, cleanup: ExitStack) -> None:
        self.program = program
        self.conditions = conditions
        self.cleanup = cleanup
        self.subnet = next(SUBNETS)
        self.switch = f"lan{self.subnet}"
        self.nodes = Nodes("ip", cleanup.enter_context(scratch_folder()))
        self.connection = http.client.HTTPConnection(self.address(1), HTTP_PORT, TIMEOUT_SECONDS)
        ip(f"link add {self.switch} up type bridge", f"address add {self.address(LAPTOP)}/24 dev {self.switch}")
        for node in NODES:
            self.add_host(node)
        self.start_nodes()

    def address(self, host: int) -> str:
        return f"198.18.{self.subnet}.{host}"

    def url(self, node: int = 1) -> str:
        return f"http://{self.address(node)}:{HTTP_PORT}"

    def host(self, node: int) -> str:
        """The name of a node's namespace, and of the network device in it."""
        return f"{self.switch}host{node}"

    def add_host(self, node: int) -> None:
        host = self.host(node)
        port = f"{self.switch}port{node}"
        if node == NODES[-1] and self.conditions.distance_ms:
            # The path of a socket must be short.
            hub = Path(self.cleanup.enter_context(tempfile.TemporaryDirectory())) / "hub"
            add_wire(host, port, self.conditions.distance_ms / 2, hub, self.spawn)
        else:
            ip(f"link add {host} type veth peer name {port}")
        ip(f"netns add {host}", f"link set {host} netns {host}", f"link set {port} master {self.switch} up")
        ip("link set lo up", f"link set {host} up", f"address add {self.address(node)}/24 dev {host}", namespace=host)
        if self.conditions.megabits:
            limit = f"root tbf rate {self.conditions.megabits}mbit burst 256k latency 10ms".split()
            run(["tc", "qdisc", "add", "dev", port, *limit])
            run(["tc", "-netns", host, "qdisc", "add", "dev", host, *limit])

    def spawn(self, command: list[str]) -> None:
        process = self.cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=sys.stderr))
        self.cleanup.callback(process.kill)

    def start_nodes(self) -> None:
        common = {"HTTP_PORT": str(HTTP_PORT), "GOSSIP_PORT": str(GOSSIP_PORT), "CLUSTER_KEY": secrets.token_hex(32), "API_TOKEN": TOKEN}
        if self.conditions.fsync_ms:
            common |= slow_disk(self.nodes.folder, self.conditions.fsync_ms)
        if self.conditions.has_rare_gossip:
            common["SWIM_PERIOD_MS"] = str(RARE_GOSSIP_MS)
        for node in NODES:
            own = {"NODE_ID": f"bench-{node}", "BIND_ADDR": self.address(node), "PLAIN_HTTP_NETWORKS": "198.18.0.0/15"}
            seeds = {"SEEDS": f"{self.address(1)}:{GOSSIP_PORT}"} if node > 1 else {}
            self.nodes.spawn(node, ["netns", "exec", self.host(node), self.program], common | own | seeds)
            self.cleanup.callback(self.nodes.kill_last)

    def wait_until_ready(self) -> None:
        for node in NODES:
            self.nodes.wait_for(check_members, self.url(node), "--header", f"Authorization: {AUTHORIZATION}")

    def check_delivered(self) -> None:
        _, status = self.request("GET", "/v1/status")
        if json.loads(status)["queue"]["depth"]:
            raise LoadError("copies are still queued")

    def reconnect(self) -> None:
        """The node may have closed the idle connection during another build's turn."""
        self.connection.close()
        self.connection.connect()

    def request(
        self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None, expected: Container[int] = SUCCESS
    ) -> tuple[http.client.HTTPMessage, bytes]:
        self.connection.request(method, path, body, {"Authorization": AUTHORIZATION} | (headers or {}))
        response = self.connection.getresponse()
        content = response.read()
        if response.status not in expected:
            raise LoadError(f"{method} {path}: {response.status} {content[:300]!r}")
        return response.headers, content
