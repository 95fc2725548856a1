"""Concurrent HTTP clients that put and get many files, by S3 or by a store's own API.

The clients share the processors with the nodes. Requests are therefore built and signed before the clock starts, and
sent on plain sockets: `http.client` spends several times as much CPU time on each.
"""

import hashlib
import hmac
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cache, partial
from io import BufferedReader
from urllib.parse import quote, urlencode

REGION = "us-east-1"
TIMEOUT_SECONDS = 300
MAX_LINE = 8192
# Small enough to be compared while it is in the processor's cache.
PIECE_BYTES = 256 << 10


class LoadError(Exception):
    """A store did not start, or a request failed or returned wrong bytes."""


@dataclass(frozen=True)
class Request:
    head: bytes
    body: bytes
    # Reads the response, and raises LoadError if it is wrong.
    receive: Callable[[BufferedReader], None]


@dataclass(frozen=True)
class Endpoint:
    """A bucket or folder on one node. With a key, requests are signed for S3."""

    host: str
    port: int
    folder: str
    key: str = ""
    secret: str = ""
    # With the path of the node's certificate, requests use TLS.
    certificate: str = ""

    @property
    def url(self) -> str:
        return f"{'https' if self.certificate else 'http'}://{self.host}:{self.port}"

    def put(self, name: str, content: bytes) -> Request:
        return Request(self.head("PUT", name, len(content)), content, partial(check_response, expected=None))

    def get(self, name: str, content: bytes) -> Request:
        return Request(self.head("GET", name, 0), b"", partial(check_response, expected=content))

    def stat(self, name: str, size: int) -> Request:
        return Request(self.head("HEAD", name, 0), b"", partial(check_length, expected=size))

    def collect(self, name: str, bodies: list[bytes], query: dict[str, str] | None = None) -> Request:
        """A GET whose response is appended to `bodies`, so that it can be checked once the clock has stopped."""
        return Request(self.head("GET", name, 0, query), b"", lambda responses: bodies.append(read_body(responses)))

    def head(self, method: str, name: str, length: int, query: dict[str, str] | None = None) -> bytes:
        path = quote(f"/{self.folder}/{name}".rstrip("/"))
        parameters = urlencode(sorted((query or {}).items()), quote_via=quote)
        target = f"{path}?{parameters}" if parameters else path
        headers = {"host": f"{self.host}:{self.port}"}
        if self.key:
            headers["x-amz-content-sha256"] = "UNSIGNED-PAYLOAD"
            headers["x-amz-date"] = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
            headers["authorization"] = self.authorization(method, path, parameters, headers)
        if method == "PUT":
            headers["content-length"] = str(length)
        lines = "".join(f"{header}: {value}\r\n" for header, value in headers.items())
        return f"{method} {target} HTTP/1.1\r\n{lines}\r\n".encode()

    def authorization(self, method: str, path: str, parameters: str, headers: dict[str, str]) -> str:
        """Signature Version 4, for an escaped path, and sorted parameters and headers."""
        date = headers["x-amz-date"]
        scope = f"{date[:8]}/{REGION}/s3/aws4_request"
        names = ";".join(headers)
        lines = "".join(f"{header}:{value}\n" for header, value in headers.items())
        digest = hashlib.sha256(f"{method}\n{path}\n{parameters}\n{lines}\n{names}\nUNSIGNED-PAYLOAD".encode()).hexdigest()
        signature = f"AWS4{self.secret}".encode()
        for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{date}\n{scope}\n{digest}"]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        return f"AWS4-HMAC-SHA256 Credential={self.key}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"

    def send(self, requests: list[Request], clients: int = 1) -> list[float]:
        """Sends each request once, and returns the latencies in seconds. Each client keeps one connection."""
        queue = iter(requests)
        with ThreadPoolExecutor(clients) as pool:
            return [latency for latencies in pool.map(self.run_client, [queue] * clients) for latency in latencies]

    def connect(self) -> socket.socket:
        connection = socket.create_connection((self.host, self.port), TIMEOUT_SECONDS)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.certificate:
            return trusting(self.certificate).wrap_socket(connection, server_hostname=self.host)
        return connection

    def run_client(self, queue: Iterator[Request]) -> list[float]:
        latencies = []
        with self.connect() as connection, connection.makefile("rb") as responses:
            for request in queue:
                began = time.monotonic()
                connection.sendall(request.head, socket.MSG_MORE if request.body and not self.certificate else 0)
                if request.body:
                    connection.sendall(request.body)
                request.receive(responses)
                latencies.append(time.monotonic() - began)
        return latencies


@cache
def trusting(certificate: str) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=certificate)


def read_head(responses: BufferedReader) -> int | None:
    """Reads the head of the next response, which must be a success. Returns its Content-Length, if it has one."""
    status = responses.readline(MAX_LINE)
    length = None
    while line := responses.readline(MAX_LINE).strip():
        if line[:15].lower() == b"content-length:":
            length = int(line[15:])
    if not status.startswith(b"HTTP/1.1 2"):
        raise LoadError(f"unexpected response: {status!r} {responses.read1(min(length or 0, 300))!r}")
    return length


def read_body(responses: BufferedReader) -> bytes:
    """Reads the next response, which has a Content-Length or is chunked."""
    length = read_head(responses)
    if length is not None:
        return responses.read(length)
    chunks = []
    while size := int(responses.readline(MAX_LINE), 16):
        chunks.append(responses.read(size))
        responses.readline(MAX_LINE)
    responses.readline(MAX_LINE)
    return b"".join(chunks)


def check_length(responses: BufferedReader, expected: int) -> None:
    """Reads the response to a HEAD."""
    length = read_head(responses)
    if length != expected:
        raise LoadError(f"the file has {length} bytes instead of {expected}")


def check_response(responses: BufferedReader, expected: bytes | None) -> None:
    """Reads the next response, which must have a Content-Length. `expected` is its body, if that is known."""
    length = read_head(responses)
    if length is None:
        raise LoadError("the response has no Content-Length")
    if expected is not None and length != len(expected):
        raise LoadError(f"the response has {length} bytes instead of {len(expected)}")
    offset = 0
    while offset < length:
        piece = responses.read1(min(PIECE_BYTES, length - offset))
        if not piece:
            raise LoadError("the response was cut off")
        if expected is not None and not expected.startswith(piece, offset):
            raise LoadError("the response has wrong bytes")
        offset += len(piece)
