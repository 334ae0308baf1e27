"""etcd for comparison: Debian's etcd-server with its default settings, with members on the loopback interface and a
gRPC client.

The package is unpacked into the folder of the run; nothing is installed. The members use mutual TLS, as those of
girginosvm do, and both flush before they answer. Debian has no package of etcd's benchmark tool, so this module
contains a small client: one connection per client, and unary calls (HTTP/2, RFC 9113; gRPC over HTTP/2) without TLS,
since girginosvm's clients use a local socket. So the client costs little compared with the call.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import ssl
import subprocess
import time
import urllib.request
from collections.abc import AsyncIterator
from pathlib import Path

from tests.support.certificates import Authority
from tests.support.ports import free_port

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GO_AWAY, _WINDOW = 0, 1, 3, 4, 6, 7, 8
_END_STREAM, _END_HEADERS, _ACK = 1, 4, 1
_PUT_PATH = "/etcdserverpb.KV/Put"
_MOVE_LEADER_PATH = "/etcdserverpb.Maintenance/MoveLeader"


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes((kind, flags)) + stream.to_bytes(4) + payload


def _text(value: str) -> bytes:
    return bytes((len(value),)) + value.encode()


def _headers(path: str) -> bytes:
    """Encode the request headers with HPACK, without changes of the dynamic table (RFC 7541)."""
    return (
        b"\x83\x86"
        + b"\x04"
        + _text(path)
        + b"\x01"
        + _text("etcd")
        + b"\x0f\x10"
        + _text("application/grpc")
        + b"\x00"
        + _text("te")
        + _text("trailers")
    )


def _varint(number: int) -> bytes:
    found = bytearray()
    while number > 0x7F:
        found.append(number & 0x7F | 0x80)
        number >>= 7
    found.append(number)
    return bytes(found)


class RequestRefused(Exception):
    """The server has refused a request, or answered without a message."""


class EtcdConnection:
    """A connection that sends one request at a time."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._number = -1

    async def put(self, key: str, value: bytes) -> None:
        """Write a value. RequestRefused if it is not acknowledged."""
        message = b"\x0a" + _varint(len(key)) + key.encode() + b"\x12" + _varint(len(value)) + value
        await self.call(_PUT_PATH, message)

    async def move_leader(self, member: int) -> None:
        await self.call(_MOVE_LEADER_PATH, b"\x08" + _varint(member))

    async def call(self, path: str, message: bytes) -> None:
        """Send a unary call. Raises RequestRefused or OSError."""
        if self._streams is None:
            self._streams = await asyncio.open_connection("127.0.0.1", self._port)
            self._streams[1].write(_PREFACE + _frame(_SETTINGS, 0, 0, b"") + _frame(_WINDOW, 0, 0, (2**30).to_bytes(4)))
            self._number = -1
        reader, writer = self._streams
        self._number += 2
        body = b"\0" + len(message).to_bytes(4) + message
        writer.write(
            _frame(_HEADERS, _END_HEADERS, self._number, _headers(path))
            + _frame(_DATA, _END_STREAM, self._number, body)
        )
        answered = False
        while True:
            try:
                head = await reader.readexactly(9)
                payload = await reader.readexactly(int.from_bytes(head[:3]))
            except asyncio.IncompleteReadError as error:
                raise RequestRefused("the connection has ended") from error
            kind, flags, stream = head[3], head[4], int.from_bytes(head[5:])
            if kind in (_SETTINGS, _PING) and not flags & _ACK:
                writer.write(_frame(kind, _ACK, 0, payload if kind == _PING else b""))
            elif kind in (_RESET, _GO_AWAY):
                raise RequestRefused(f"the server closed the request: {payload!r}")
            elif stream == self._number:
                answered = answered or kind == _DATA
                if flags & _END_STREAM and kind in (_DATA, _HEADERS):
                    break
        if not answered:
            raise RequestRefused(f"{path} was refused")

    def close(self) -> None:
        if self._streams is not None:
            self._streams[1].close()
            self._streams = None


def find_or_unpack_etcd(folder: Path) -> Path | str:
    """Return the installed program, or unpack it in `folder`. Returns the reason as text if there is none."""
    found = shutil.which("etcd")
    if found:
        return Path(found)
    folder.mkdir()
    fetch = ["apt-get", "-qq", "-o", "APT::Sandbox::User=root", "download", "etcd-server"]
    try:
        subprocess.run(fetch, cwd=folder, check=True, capture_output=True, timeout=120)
        (package,) = folder.glob("etcd-server_*.deb")
        subprocess.run(["dpkg", "-x", package, folder], check=True, capture_output=True)
    except (OSError, subprocess.SubprocessError, ValueError) as error:
        return f"Debian's etcd-server is not available: {error}"
    return folder / "usr/bin/etcd"


class Etcd:
    """A cluster of etcd members in `folder`, with mutual TLS between them. With `tls` clients use TLS, too."""

    def __init__(self, program: Path, folder: Path, authority: Authority, count: int = 3, *, tls: bool = False) -> None:
        self._program = program
        self._credentials = authority.credentials("etcd")
        self.tls = ssl.create_default_context(cafile=self._credentials.ca) if tls else None
        if self.tls:
            self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the certificates of tests have no key identifiers
        self._folder = folder
        self.names = [f"e{number}" for number in range(1, count + 1)]
        self.ports = {name: free_port() for name in self.names}
        self._peers = {name: free_port() for name in self.names}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str) -> None:
        """Start or restart a member."""
        client, peer = self.url(name), f"https://127.0.0.1:{self._peers[name]}"
        cluster = ",".join(f"{peer_name}=https://127.0.0.1:{port}" for peer_name, port in self._peers.items())
        ca, own = self._credentials.ca, self._credentials.certificate_and_key
        tls = ["--cert-file", own, "--key-file", own] if self.tls else []
        with open(self._folder / f"{name}.log", "ab") as log:
            self._processes[name] = subprocess.Popen(
                [
                    self._program,
                    "--name",
                    name,
                    "--data-dir",
                    self._folder / name,
                    "--logger",
                    "zap",
                    "--log-level",
                    "error",
                    "--listen-client-urls",
                    client,
                    "--advertise-client-urls",
                    client,
                    "--listen-peer-urls",
                    peer,
                    "--initial-advertise-peer-urls",
                    peer,
                    "--initial-cluster",
                    cluster,
                    "--peer-cert-file",
                    own,
                    "--peer-key-file",
                    own,
                    "--peer-trusted-ca-file",
                    ca,
                    "--peer-client-cert-auth",
                    *tls,
                ],
                stdout=log,
                stderr=log,
            )

    def url(self, name: str) -> str:
        """Return the client URL of a member."""
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{self.ports[name]}"

    def kill(self, name: str) -> None:
        process = self._processes.pop(name)
        process.kill()
        process.wait()

    def pids(self) -> list[int]:
        return [process.pid for process in self._processes.values()]

    def status(self, name: str) -> tuple[int, int]:
        """Return the ids of the member and of its leader, which is 0 if it knows none. OSError if it does not
        answer."""
        request = urllib.request.Request(f"{self.url(name)}/v3/maintenance/status", b"{}")
        with urllib.request.urlopen(request, timeout=2, context=self.tls) as answer:
            found = json.load(answer)
        return int(found["header"]["member_id"]), int(found.get("leader", 0))

    def leader(self) -> str:
        """Return the name of the leader. TimeoutError after 20 s."""
        end_s = time.monotonic() + 20
        while time.monotonic() < end_s:
            for name in self._processes:
                with contextlib.suppress(OSError):
                    member, leader = self.status(name)
                    if member == leader:
                        return name
            time.sleep(0.01)
        raise TimeoutError("etcd has no leader")

    def wait_until_rejoined(self, name: str) -> None:
        """Wait until a restarted member knows its leader. TimeoutError after 20 s."""
        end_s = time.monotonic() + 20
        while time.monotonic() < end_s:
            with contextlib.suppress(OSError):
                if self.status(name)[1]:
                    return
            time.sleep(0.01)
        raise TimeoutError(f"{name} does not rejoin the cluster")

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[Etcd]:
        """Start all members, wait for a leader, and stop them at the end of the block."""
        self._folder.mkdir()
        try:
            for name in self.names:
                self.start(name)
            self.leader()
            yield self
        finally:
            for name in list(self._processes):
                self.kill(name)
