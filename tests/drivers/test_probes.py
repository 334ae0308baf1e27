"""Probes that the kernel of another node answers. With real packets, and the first tests also on fake hosts."""

from __future__ import annotations

import os
import time
from contextlib import closing

import pytest

from girginosvm.core.host.probes import PROBE_PORT, ProbePath
from girginosvm.hypervisor.fake.probes import FakeProbes, silence_path
from girginosvm.hypervisor.tcp_probes import TcpProbes
from tests.support.connection_scenarios import put_uplink_into_a_bridge, tracked

pytestmark = pytest.mark.host


def is_answered(client, *paths, probes=None, seconds=0.1):
    """Packets between namespaces arrive at once, but the first probe waits for the address of the neighbour."""
    with closing(probes or TcpProbes()) as probes:
        assert client.call(probes.send, "other", paths)
        end_s = time.monotonic() + seconds
        while not (answers := probes.take_answers()) and time.monotonic() < end_s:
            time.sleep(0.005)
        assert answers <= {"other"}
        return bool(answers)


def path(source, destination):
    return ProbePath(source.address, destination.address)


@pytest.fixture
def lab(new_lab):
    lab = new_lab(2, has_services=False)
    lab.reconcile()
    return lab


@pytest.mark.parametrize("kind", ["real", "fake"])
def test_host_answers_without_any_process_until_it_is_cut_off(lab, kind, tmp_path, monkeypatch):
    first, second = lab.nodes
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    probes = TcpProbes() if kind == "real" else FakeProbes("own")
    assert not probes.send("other", ())
    assert is_answered(second, path(second, first), probes=probes)
    assert probes.take_answers() == set()
    if kind == "real":
        lab.outside.ip("link set n1 down")
    else:
        silence_path("other").touch()
    assert not is_answered(second, path(second, first), probes=probes)


def test_only_members_get_an_answer_and_one_path_is_enough(lab):
    first, second = lab.nodes
    second.ip("address add 198.51.100.77/24 dev eth0", f"route add {first.address} dev eth0 src 198.51.100.77")
    stranger, dead = ProbePath("198.51.100.77", first.address), ProbePath(second.address, "198.51.100.99")
    assert not is_answered(second, stranger, dead)
    assert is_answered(second, stranger, dead, path(second, first))


def test_rejection_by_a_firewall_is_no_answer_and_a_listener_is_one(lab):
    first, second = lab.nodes
    listener = first.socket()
    listener.bind(("", PROBE_PORT))
    listener.listen()
    assert is_answered(second, path(second, first))
    reject = f"type filter hook input priority 0; tcp dport {PROBE_PORT} reject with icmpx admin-prohibited;"
    first.run("nft", f"table inet host {{ chain input {{ {reject} }}; }}")
    assert not is_answered(second, path(second, first))


def test_probe_that_this_host_cannot_send_does_not_count(lab):
    first, second = lab.nodes
    assert not second.call(TcpProbes().send, "other", (ProbePath("192.0.2.200", first.address),))


def test_unanswered_probes_keep_few_sockets(lab):
    first, second = lab.nodes
    lab.outside.ip("link set n1 down")
    before = len(os.listdir("/proc/self/fd"))
    with closing(TcpProbes()) as probes:
        for _ in range(100):
            second.call(probes.send, "other", (path(second, first),))
        assert len(os.listdir("/proc/self/fd")) - before <= 12
    assert len(os.listdir("/proc/self/fd")) <= before


@pytest.mark.parametrize(
    "addresses", [("", ""), pytest.param(("fd00:9::1", "fd00:9::2"), marks=pytest.mark.soak)], ids=["ipv4", "ipv6"]
)
def test_probes_pass_firewalld_and_leave_no_entries(new_lab, addresses):
    lab = new_lab(2, cluster_addresses=addresses)
    first, second = lab.nodes
    lab.reconcile()
    route = ProbePath(addresses[1] or second.address, addresses[0] or first.address)
    assert is_answered(second, route, seconds=0.8) or is_answered(second, route, seconds=0.8)
    assert all(is_answered(second, route) for _ in range(100))
    assert [len(tracked(node, f"port={PROBE_PORT} ")) <= 1 for node in lab.nodes] == [True, True]


def test_node_answers_without_its_table_of_connections(lab):
    """So it also answers while that table is full."""
    first, second = lab.nodes
    put_uplink_into_a_bridge(first)
    lab.reconcile()
    chains = (
        f"chain {hook} {{ type filter hook {hook} priority 0; ct state != untracked ip protocol tcp drop; }};"
        for hook in ("input", "output")
    )
    first.run("nft", f"table inet host {{ {' '.join(chains)} }}")
    assert is_answered(second, path(second, first))
