"""The real processes at both ends of a migration, also those of earlier releases."""

import contextlib
import errno
import multiprocessing
import os
import random
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest

from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.migration import channel
from girginosvm.hypervisor.migration.rate_limit import HEAD_START_BYTES
from tests.support import old_release
from tests.support.certificates import Authority
from tests.support.node_processes import REPO

CLUSTER_ADDRESS, REPLICATION_ADDRESS = "127.0.0.1", "127.0.0.2"
TIMEOUT_S = 30


class Ends(contextlib.ExitStack):
    """Starts the processes, and stands for QEMU on both hosts."""

    def __init__(self, folder):
        super().__init__()
        self._folder, self._authority, self.processes = folder, Authority(folder), {}
        self._qemu = self.enter_context(socket.create_server(str(folder / "target"), family=socket.AF_UNIX))
        self._qemu.settimeout(TIMEOUT_S)

    def start(self, member, *, release=REPO, name="memory", **options):
        """Start the process of a member, and return the target's port."""
        files = self._authority.credentials(member)
        settings = channel.ChannelSettings(
            parent=os.getpid(),
            ca=str(files.ca),
            certificate=str(files.ca.with_name(f"{member}.pem")),
            cluster="",
            peer="target" if member == "source" else "source",
            sockets={name: str(self._folder / ("source" if member == "source" else "target"))},
            **{"host": CLUSTER_ADDRESS, **options},
        )
        argv = [*old_release.prefix_for(release), sys.executable, "-m", "girginosvm", "__migration-channel"]
        process = self.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.callback(process.kill)
        self.processes[member] = process
        with process.stdin:
            process.stdin.write(msgspec.json.encode(settings))
        return int(process.stdout.readline())

    def dial(self):
        sender = self.enter_context(socket.socket(socket.AF_UNIX))
        sender.settimeout(TIMEOUT_S)
        sender.connect(str(self._folder / "source"))
        return sender

    def connect(self):
        sender, receiver = self.dial(), self.enter_context(self._qemu.accept()[0])
        receiver.settimeout(TIMEOUT_S)
        return sender, receiver


@pytest.fixture
def ends(tmp_path_factory):
    with Ends(tmp_path_factory.mktemp("ends")) as made:
        yield made


@pytest.fixture(scope="module", params=old_release.UPDATING_RELEASES)
def previous(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("previous") / "source"
    old_release.unpack_source(request.param, folder)
    return folder


def read(connection, size=-1):
    with connection.makefile("rb") as stream:
        return stream.read(size)


def connected_addresses(port):
    listing = subprocess.check_output(["ss", "-Htn", "state", "established", f"dport = :{port}"], text=True)
    return {line.split()[-1].rpartition(":")[0] for line in listing.splitlines()}


@pytest.mark.parametrize("old", ["neither", "source", "target"])
def test_connections_carry_all_data_both_ways_at_once_and_the_last_before_the_end(ends, previous, old):
    releases = {"source": REPO, "target": REPO, old: previous}
    ends.start("source", port=ends.start("target", release=releases["target"]), release=releases["source"])
    pairs, seeded = [ends.connect() for _ in range(2)], random.Random(1)
    directions = [*pairs, *(pair[::-1] for pair in pairs)]
    with ThreadPoolExecutor(2 * len(directions)) as pool:
        for size in (1, 16_385, 8_000_001):
            sent = [seeded.randbytes(size) for _ in directions]
            pool.map(socket.socket.sendall, [sender for sender, _ in directions], sent)
            assert list(pool.map(read, [receiver for _, receiver in directions], [size] * 4)) == sent
        for sender, receiver in (directions[0], directions[-1]):
            received = pool.submit(read, receiver)
            with sender:
                sender.sendall(sent[0])
            assert received.result() == sent[0]


@pytest.mark.parametrize("member", ["source", "target"])
def test_each_connection_has_a_process_which_ends_with_the_first_one(ends, member):
    ends.start("source", port=ends.start("target"))
    pairs, process = [ends.connect() for _ in range(3)], ends.processes[member]
    argv = ["ps", "--no-headers", "--ppid", str(process.pid)]
    assert len(subprocess.check_output(argv).splitlines()) == 3
    process.kill()
    assert [read(connection) for pair in pairs for connection in pair] == [b""] * 6


def send_on_each(pool, pairs, size):
    """Return the numbers of bytes that arrive, as an iterator that waits for them."""
    pool.map(socket.socket.sendall, [sender for sender, _ in pairs], [bytes(size)] * len(pairs))
    return pool.map(lambda pair: len(read(pair[1], size)), pairs)


def test_limit_is_for_the_sum_of_all_disks(ends):
    ends.start("source", name="disks", port=ends.start("target", name="disks"), disks_mib_s=60)
    pairs, began_s = [ends.connect() for _ in range(3)], time.monotonic()
    with ThreadPoolExecutor(6) as pool:
        assert list(send_on_each(pool, pairs, 22 * MIB)) == [22 * MIB] * 3
    assert time.monotonic() - began_s > 1


def test_data_that_waits_for_the_limit_is_sent_when_that_ends(ends):
    """Fails with a timeout otherwise: the data would need a minute."""
    ends.start("source", name="disks", port=ends.start("target", name="disks"), disks_mib_s=1)
    pairs = [ends.connect() for _ in range(3)]
    with ThreadPoolExecutor(6) as pool:
        assert list(send_on_each(pool, pairs, HEAD_START_BYTES)) == [HEAD_START_BYTES] * 3
        arriving = send_on_each(pool, pairs, MIB)
        ends.processes["source"].send_signal(channel.END_LIMIT_SIGNAL)
        assert list(arriving) == [MIB] * 3


def test_source_sends_nothing_to_another_member(ends):
    ends.start("source", port=ends.start("third"))
    assert read(ends.dial()) == b""


@pytest.mark.parametrize("there", ["target", "nothing", "silent server"])
def test_source_uses_the_replication_network_only_if_the_target_answers_there(ends, there):
    port = ends.start("target", replication_host=REPLICATION_ADDRESS if there == "target" else "")
    if there == "silent server":
        ends.enter_context(socket.create_server((REPLICATION_ADDRESS, port)))
    ends.start("source", port=port, replication_host=REPLICATION_ADDRESS)
    ends.connect()
    assert connected_addresses(port) == {REPLICATION_ADDRESS if there == "target" else CLUSTER_ADDRESS}


@pytest.mark.filterwarnings("ignore:.*fork")
def test_listener_goes_on_after_a_failed_accept_and_limits_its_connections(monkeypatch, request):
    failures = [OSError(errno.ECONNABORTED, "aborted")]

    class Listener(socket.socket):
        def accept(self):
            if failures:
                raise failures.pop()
            return super().accept()

    def handle(connection):
        connection.send(b"+")
        connection.recv(1)

    monkeypatch.setattr(channel, "_MAX_CONNECTIONS", 1)
    with Listener() as listener:
        listener.bind((CLUSTER_ADDRESS, 0))
        listener.listen()
        address = listener.getsockname()
        process = multiprocessing.get_context("fork").Process(target=channel._accept_all, args=({listener: handle},))
        process.start()
    request.addfinalizer(process.join)
    request.addfinalizer(process.kill)
    with socket.create_connection(address, TIMEOUT_S) as first, socket.create_connection(address, 0.3) as second:
        assert first.recv(1) == b"+"
        with pytest.raises(TimeoutError):
            second.recv(1)
        first.close()
        second.settimeout(TIMEOUT_S)
        assert second.recv(1) == b"+"
