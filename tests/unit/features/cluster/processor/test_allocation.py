"""The choice of cores on one node."""

import random

import pytest

from girginosvm.core.host.tuning_types import GuestLayout, HostCapabilities, Pinning
from girginosvm.core.parsing.units import GIB
from girginosvm.core.settings import load
from girginosvm.features.cluster.node.reconciler import with_settings
from girginosvm.features.cluster.processor.allocation import Booking, Demand, allocate, free_resources
from tests.support.numa_records import capabilities


def place(node, vcpu, memory_gb, bookings=()):
    return allocate(Demand(vcpu, memory_gb * GIB), node, free_resources(node, GIB, bookings))


def test_vm_gets_whole_cores_of_fullest_numa_node_but_not_the_first_core():
    assert place(capabilities(), 3, 4) == Pinning(numa_node=0, cpus=(1, 9, 2, 10), layout=GuestLayout())
    assert place(capabilities(), 8, 4).numa_node == 1


@pytest.mark.parametrize(
    ("vcpu", "memory_gb", "settings", "layout"),
    [
        (8, 15, {}, GuestLayout(threads=2)),
        (6, 16, {}, GuestLayout(threads=2)),
        (8, 16, {}, GuestLayout(numa_nodes=2, threads=2)),
        (10, 16, {}, GuestLayout(numa_nodes=2)),
        (9, 16, {}, GuestLayout()),
        (8, 16, {"guest_numa_nodes": 0}, GuestLayout(threads=2)),
        (2, 63, {}, GuestLayout(threads=2)),
        (2, 64, {}, GuestLayout(huge_pages=True, threads=2)),
        (2, 64, {"huge_pages_from_bytes": 0}, GuestLayout(threads=2)),
    ],
)
def test_size_and_settings_decide_the_layout(vcpu, memory_gb, settings, layout):
    assert place(capabilities(cores=8, memory_gb=256, huge_pages=64, **settings), vcpu, memory_gb).layout == layout


@pytest.mark.parametrize(
    ("vcpu", "memory_gb", "reason"),
    [
        (10, 1, "has too few free processors on one NUMA node: 8 free, 10 requested"),
        (2, 32, "has too little memory on a NUMA node with enough processors: 31 GiB free, 32 GiB requested"),
        (2, 97, "has too few huge pages on a NUMA node with enough processors: 96 GiB free, 97 GiB requested"),
    ],
)
def test_refusal_names_what_is_missing(vcpu, memory_gb, reason):
    assert place(capabilities(huge_pages=96), vcpu, memory_gb).text == reason


@pytest.mark.parametrize("seed", range(20))
def test_no_core_and_no_memory_is_given_twice(seed):
    choice = random.Random(seed)
    node = capabilities(
        sockets=choice.randint(1, 4), cores=choice.randint(8, 32), threads=choice.choice((1, 2, 4)), huge_pages=70
    )
    bookings = []
    for _ in range(100):
        vcpu, memory_gb = choice.randint(1, 12), choice.choice((1, 2, 8, 30, 64))
        if isinstance(pinning := place(node, vcpu, memory_gb, bookings), Pinning):
            assert len(pinning.cpus) >= vcpu
            bookings.append(Booking(pinning, memory_gb * GIB))
        if len(bookings) > 3 and choice.random() < 0.2:
            del bookings[choice.randrange(len(bookings))]
    assert bookings
    for numa in node.host.numa_nodes:
        here = [booking for booking in bookings if booking.pinning.numa_node == numa.number]
        users = [[booking for booking in bookings if set(core) & set(booking.pinning.cpus)] for core in numa.cores]
        assert all(len(found) <= (0 not in core) for core, found in zip(numa.cores, users, strict=True))
        assert all(booking in here for found in users for booking in found)
        for in_huge_pages, limit_gb in ((True, 70), (False, 57)):
            sizes = [booking.memory_bytes for booking in here if booking.pinning.layout.huge_pages == in_huge_pages]
            assert sum(sizes) <= limit_gb * GIB


@pytest.mark.parametrize(
    ("value", "has_io_uring", "modes"),
    [
        ("auto", True, ("io_uring", "native")),
        ("auto", False, ("native", "native")),
        ("IO_URING", True, ("io_uring", "io_uring")),
        ("io_uring", False, ("native", "native")),
        ("native", True, ("native", "native")),
    ],
)
def test_io_uring_is_used_only_where_it_works(tmp_path, value, has_io_uring, modes):
    settings = load(str(tmp_path), {"GIRGINOSVM_VDS_DISK_IO": value})
    options = with_settings(HostCapabilities(has_io_uring=has_io_uring), settings).io
    assert (options.file_io, options.device_io) == modes


def test_variables_of_the_manual_reach_the_report(tmp_path):
    values = {
        "VDS_HUGEPAGE_AUTO_MIB": "32GiB",
        "VDS_NUMA_NODES_AUTO": "4",
        "NET_VHOST": "0",
        "NET_RX_QUEUE_SIZE": "512",
    }
    settings = load(str(tmp_path), {f"GIRGINOSVM_{name}": value for name, value in values.items()})
    node = with_settings(HostCapabilities(), settings)
    assert (node.huge_pages_from_bytes, node.guest_numa_nodes) == (32 * GIB, 4)
    assert (node.io.vhost, node.io.rx_queue_size) == (False, 512)
