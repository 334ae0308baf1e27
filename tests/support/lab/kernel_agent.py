"""Runs commands in a host with Debian's kernel, one thread for each. It imports little, so that it starts quickly.

Requests and answers are marshalled tuples on a virtio port, each after its length: (number, arguments, standard input)
and (number, exit code, output, error output). The first answer has the number 0: the host is ready.

The agent also sends what is added to the logs of the host, as (``LOG``, path, data). A request without arguments is
answered when all logs are sent.
"""

from __future__ import annotations

import _thread
import marshal
import os
import sys
import time
from typing import Any

LENGTH_BYTES = 4
LOG = -1
# A directory, and a part of the names of its logs.
LOG_FILES = (
    ("/run", ".log"),
    ("/var/log", "girginosvm.log"),
    ("/var/log/libvirt", ".log"),
    ("/var/log/libvirt/qemu", ".log"),
    ("/var/lib/girginosvm/serial", ".log"),
)
LOG_INTERVAL_S = 2
MAX_SENT_BYTES = 256 << 10  # of one file at a time


def encode(message: tuple[Any, ...]) -> bytes:
    """Return a message as it is sent."""
    data = marshal.dumps(message)
    return len(data).to_bytes(LENGTH_BYTES, "big") + data


def send(port: int, lock: _thread.LockType, message: tuple[Any, ...]) -> None:
    rest = encode(message)
    with lock:
        while rest:  # the kernel takes at most 32 KiB at a time
            rest = rest[os.write(port, rest) :]


def read_exactly(port: int, length: int) -> bytes:
    data = b""
    while len(data) < length:
        received = os.read(port, length - len(data))
        if not received:
            raise SystemExit("the port was closed")
        data += received
    return data


def run(port: int, lock: _thread.LockType, number: int, argv: list[str], data: bytes) -> None:
    """Run a command to its end, and send its exit code and output."""
    files = [f"/run/agent-{number}-{name}" for name in ("in", "out", "err")]
    descriptors = [os.open(file, os.O_RDWR | os.O_CREAT) for file in files]
    os.write(descriptors[0], data)
    os.lseek(descriptors[0], 0, os.SEEK_SET)
    actions = [(os.POSIX_SPAWN_DUP2, descriptor, target) for target, descriptor in enumerate(descriptors)]
    try:
        pid = os.posix_spawnp(argv[0], argv, os.environ, file_actions=actions, setsigmask=[])
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    except OSError as error:
        code = 127
        os.write(descriptors[2], f"{argv[0]}: {error.strerror}".encode())
    output = [os.pread(descriptor, os.fstat(descriptor).st_size, 0) for descriptor in descriptors[1:]]
    for file, descriptor in zip(files, descriptors, strict=True):
        os.close(descriptor)
        os.unlink(file)
    send(port, lock, (number, code, *output))


class LogSender:
    """Sends the new parts of the log files, and the messages that the kernel writes after the boot."""

    def __init__(self, port: int, lock: _thread.LockType) -> None:
        self._port, self._port_lock = port, lock
        self._sending = _thread.allocate_lock()
        self._sent_bytes: dict[tuple[str, int], int] = {}  # by path and inode
        self._kernel = os.open("/dev/kmsg", os.O_RDONLY | os.O_NONBLOCK)
        os.lseek(self._kernel, 0, os.SEEK_END)

    def follow(self) -> None:
        while True:
            time.sleep(LOG_INTERVAL_S)
            self._send_all()

    def answer(self, number: int) -> None:
        self._send_all()
        send(self._port, self._port_lock, (number, 0, b"", b""))

    def _send_all(self) -> None:
        with self._sending:
            self._send("kernel.log", self._read_kernel())
            for directory, part in LOG_FILES:
                try:
                    for path in [f"{directory}/{name}" for name in os.listdir(directory) if part in name]:
                        self._send(path, self._read_file(path))
                except OSError:  # the directory does not exist yet, or a log was just deleted
                    continue

    def _send(self, path: str, data: bytes) -> None:
        if data:
            send(self._port, self._port_lock, (LOG, path, data))

    def _read_kernel(self) -> bytes:
        records = []
        while True:
            try:
                records.append(os.read(self._kernel, 8192))
            except BrokenPipeError:
                records.append(b"(the kernel has overwritten some messages)\n")
            except BlockingIOError:
                return b"".join(records)

    def _read_file(self, path: str) -> bytes:
        status = os.stat(path)
        sent = self._sent_bytes.get((path, status.st_ino), 0)
        if sent == status.st_size:
            return b""
        start = max(sent if sent < status.st_size else 0, status.st_size - MAX_SENT_BYTES)
        self._sent_bytes[path, status.st_ino] = status.st_size
        with open(path, "rb", buffering=0) as file:
            return os.pread(file.fileno(), status.st_size - start, start)


def open_port(name: str) -> int:
    """Open a virtio port. A host without one gives the number of a TCP port, on which the first caller is accepted."""
    if not name.isdigit():
        return os.open(name, os.O_RDWR)
    import socket

    with socket.create_server(("", int(name))) as server:
        connection = server.accept()[0]
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection.detach()


def main() -> None:
    port, lock = open_port(sys.argv[1]), _thread.allocate_lock()
    logs = LogSender(port, lock)
    _thread.start_new_thread(logs.follow, ())
    send(port, lock, (0, 0, b"", b""))
    while True:
        length = int.from_bytes(read_exactly(port, LENGTH_BYTES), "big")
        number, argv, data = marshal.loads(read_exactly(port, length))
        if argv:
            _thread.start_new_thread(run, (port, lock, number, argv, data))
        else:
            _thread.start_new_thread(logs.answer, (number,))


if __name__ == "__main__":
    main()
