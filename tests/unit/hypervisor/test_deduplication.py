"""The clusters of snapshots are left out of what an NBD client sends, and only those."""

import io
import struct
import subprocess

import pytest

from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.migration.deduplication import pack, unpack
from girginosvm.hypervisor.migration.snapshot_clusters import CLUSTER_BYTES, SnapshotClusters

HANDSHAKE = b"\0\0\0\3IHAVEOPT" + struct.pack(">II", 7, 3) + b"vda"
COMPACT, EXTENDED = (">IHHQQI", 0x25609513), (">IHHQQQ", 0x21E41C71)


@pytest.fixture
def disk(tmp_path):
    """A snapshot has 2 MiB of ones. The second of them was overwritten with twos after that."""
    path = tmp_path / "disk.qcow2"
    for command in (
        ("qemu-img", "create", "-f", "qcow2", path, "1G"),
        ("qemu-img", "snapshot", "-c", "empty", path),
        ("qemu-io", "-c", "write -P 1 600M 2M", path),
        ("qemu-img", "snapshot", "-c", "ones", path),
        ("qemu-io", "-c", "write -P 2 601M 1M", path),
    ):
        subprocess.run(command, check=True, capture_output=True)
    with path.open("r+b", buffering=0) as file:
        yield file


def write(offset, data, form=COMPACT):
    """Return a request to write zeros, which has a length and no data, and then one to write the data."""
    return b"".join(struct.pack(*form, 0, command, 0, 600 * MIB + offset, len(data)) for command in (6, 1)) + data


def through(change, data, disk):
    return b"".join(change(io.BufferedReader(io.BytesIO(data)), [disk.fileno()]))


def test_only_what_is_in_a_snapshot_is_left_out_and_all_arrives(disk):
    for requests, sent_clusters in (
        (write(0, b"\1" * MIB), 0),
        (write(0, b"\1" * MIB, EXTENDED), 0),
        (write(CLUSTER_BYTES // 2, b"\1" * 4 * CLUSTER_BYTES), 1),
        (write(0, b"\1" * (MIB - 1) + b"\3"), 1),  # the guest has written, and the file does not show it yet
        (write(MIB, b"\2" * MIB), 16),
        (write(1 << 50, b"\1" * MIB), 16),
        (b"unknown" + write(0, b"\1" * MIB), 16),
    ):
        frames = through(pack, HANDSHAKE + requests, disk)
        assert len(frames) // CLUSTER_BYTES == sent_clusters
        assert through(unpack, frames, disk) == HANDSHAKE + requests


def test_cluster_that_differs_on_the_target_ends_the_connection(disk):
    frames = through(pack, HANDSHAKE + write(0, b"\1" * MIB), disk)
    disk.seek(disk.read().index(b"\1" * CLUSTER_BYTES) + 100)
    disk.write(b"\0")
    with pytest.raises(OSError, match="differs"):
        through(unpack, frames, disk)


def test_only_the_newer_data_is_outside_the_snapshots(disk):
    marks, content = SnapshotClusters(disk.fileno()).outside_snapshots(), disk.read()
    assert [content[number * CLUSTER_BYTES] for number, mark in enumerate(marks) if mark] == [2] * 16
