"""Which tracked connections end when a VM is taken over, and when an address is released on another node."""

from ipaddress import ip_address

from msgspec.structs import replace

from girginosvm.core.host.connection_types import ReleasedAddress, TrackedInterface, TrackingSpec
from girginosvm.hypervisor.conntrack.entries import Entry, Side
from girginosvm.hypervisor.conntrack.owners import Cleanup, record_of

NETWORK = {"bridge": "br0", "kind": "nat", "zone": 7}
NIC = TrackedInterface(tap="gvm1", mac="52:54:00:00:00:01", addresses=("192.0.2.5",), **NETWORK)
ENTRY = Entry(Side(0, ip_address("192.0.2.5").packed), Side(0, ip_address("198.51.100.1").packed), True, b"")
RELEASE = ReleasedAddress(address="192.0.2.5", at_ms=1000, **NETWORK)


def fates(*specs):
    """What becomes of the entry at each of these states after the first."""
    record, found = record_of(specs[0], None), []
    for spec in specs[1:]:
        found.append(Cleanup(record, spec).fate(ENTRY))
        record = record_of(spec, record)
    return found


def test_failover_deletes_entries_on_both_nodes_although_the_standby_keeps_the_interface():
    active, standby = TrackingSpec(interfaces=(NIC,)), TrackingSpec(interfaces=(replace(NIC, is_here=False),))
    assert fates(standby, active, active, standby, standby) == ["delete", "keep", "delete", "keep"]


def test_release_is_carried_out_once_also_if_another_has_the_same_time():
    other = replace(RELEASE, address="192.0.2.6")
    first, both = TrackingSpec(released=(other,)), TrackingSpec(released=(other, RELEASE))
    assert fates(TrackingSpec(), first, both, both, TrackingSpec(), both) == ["keep", "delete", "keep", "keep", "keep"]


def test_release_on_another_node_spares_a_vm_that_has_the_same_address_behind_nat():
    assert fates(TrackingSpec(interfaces=(NIC,)), TrackingSpec(interfaces=(NIC,), released=(RELEASE,))) == ["keep"]
