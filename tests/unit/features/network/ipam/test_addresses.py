"""Who had an address, and what `net address sync` and `net address repair` make of what hosts see."""

import pytest

from girginosvm.features.network.ipam.differences import SeenAddress
from girginosvm.features.network.ipam.history import ListLeaseHistory
from girginosvm.features.network.ipam.reservations import ReserveAddress
from girginosvm.features.network.ipam.sync import CompareAddresses
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE
from tests.support.node_records import create_vm

DEVICE = "02:00:00:00:00:01"


@pytest.fixture
def network(engine):
    engine.furnish()
    return engine.run(
        AddNetwork(name="pub", bridge="br0", kind="routed", cidr="203.0.113.8/29", cidr6="2001:db8::/56")
    )["network"]


def compare(engine, *seen, **options):
    return [
        (item["kind"], item["result"]) for item in engine.run(CompareAddresses(seen=seen, **options))["differences"]
    ]


@pytest.mark.parametrize("address", ["203.0.113.8", "2001:DB8:0:1::abcd"])
def test_history_names_the_vm_of_each_time(engine, network, address):
    vm = create_vm(engine, "old", network=network)["vm"]
    times = [engine.now_ms]
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=2))
    times.append(engine.now_ms)
    create_vm(engine, "new", network=network, address="203.0.113.8", address6="2001:db8:0:1::/64")
    pages = [ListLeaseHistory(address=address, at=rfc3339(ms)).fetch(engine.reader) for ms in (*times, engine.now_ms)]
    assert [[item.vm for item in page.items] for page in pages] == [["old"], [], ["new"]]


@pytest.mark.parametrize("text", ["2026-05-18 14:30 UTC", "2026-05-18t17:30+03:00", "Mon, 18 May 2026 16:30:00 +0200"])
def test_times_of_abuse_reports_are_read(text):
    assert rfc3339(parse_time_ms(text)) == "2026-05-18T14:30:00.000Z"


def test_reservation_is_released_only_by_a_complete_repair(engine, network):
    seen = SeenAddress(network, "203.0.113.9", DEVICE)
    engine.run(ReserveAddress(network=network, address="203.0.113.8"))
    assert compare(engine, seen, dry_run=True) == [("unassigned", "none")]
    assert compare(engine, seen) == [("unassigned", "reserved")]
    create_vm(engine, "web", network=network)
    assert engine.rows("SELECT address FROM vm_nic") == [{"address": "203.0.113.10"}]
    assert compare(engine, seen, repairs=True) == compare(engine, repairs=True, incomplete=("n2",)) == []
    assert compare(engine) == compare(engine, repairs=True, dry_run=True) == [("unused-reservation", "none")]
    assert compare(engine, repairs=True) == [("unused-reservation", "released")]


def test_repair_takes_no_address_from_a_vm_and_believes_no_guest(engine, network):
    create_vm(engine, "web", network=network)
    (lease,) = engine.rows("SELECT * FROM lease")
    seen = SeenAddress(network, lease["text"], DEVICE), SeenAddress(network, "203.0.113.9", lease["mac"])
    assert compare(engine, *seen, repairs=True) == [("conflict", "none"), ("guest-differs", "none")]
    engine.machine._db.execute("UPDATE lease SET text = '203.0.113.9', address = address + 1")
    assert compare(engine, repairs=True) == [("unused-lease", "released"), ("missing-lease", "restored")]
    assert engine.rows("SELECT address FROM lease") == [{"address": lease["address"]}]
