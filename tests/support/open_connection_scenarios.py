"""Real packets that show that a connection is filtered also after it has been opened.

``connection_scenarios.open_connections_end_on_request`` shows the same for the rules of a firewall.
"""

from __future__ import annotations

from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.vm.interface.commands import ChangeInterface
from girginosvm.hypervisor.lease.frame_filter import NftFrameFilter
from tests.support.isolation_scenarios import received
from tests.support.lab.namespaces import wait_until
from tests.support.network_scenarios import DUAL_STACK, assert_carries, change

HOUR_MS = 3_600_000


def connected_guests(lab):
    """Yield a guest with the ends of its connections to a neighbour, one for each IP version: first on a node without a
    firewall, then with one. Another connection of that neighbour has to continue."""
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", firewall="open", **DUAL_STACK))
    peer, third = lab.create_guest(network), lab.create_guest(network)
    for port, preset in enumerate(("open", "locked"), 80):
        guest = lab.create_guest(network, firewall=preset)
        connections = [guest.connect(peer, address, port) for address in (peer.address, peer.address6)]
        kept = third.connect(peer, peer.address, port)
        for own, other in connections:
            assert_carries(own, other)
            assert_carries(other, own)
        yield guest, connections
        assert_carries(*kept)


def assert_silent(connections):
    for own, other in connections:
        for end in (own, other):
            end.sendall(b"late")
        assert (received(own), received(other)) == (b"", b"")


def disconnected_interface_stops_its_open_connections(lab):
    for guest, connections in connected_guests(lab):
        change(lab, guest, ChangeInterface, connected=False)
        lab.reconcile()
        assert_silent(connections)
        change(lab, guest, ChangeInterface, connected=True)


def released_address_stops_its_open_connections(lab):
    """The guest keeps its old addresses. Without a firewall, it may still receive at them."""
    for guest, connections in connected_guests(lab):
        change(lab, guest, ChangeInterface, address="auto", address6="auto")
        lab.reconcile()
        for own, other in connections:
            own.sendall(b"late")
            assert received(other) == b""


def ended_lease_stops_open_connections(lab):
    leases = NftFrameFilter()
    for number, (guest, connections) in enumerate(connected_guests(lab), 1):
        node, tap = guest.node, guest.nic.tap
        node.call(leases.enforce, [tap])
        assert node.call(leases.begin_renewal, 10 * number, HOUR_MS)
        assert node.call(leases.renew, 10 * number, {tap: HOUR_MS})
        assert_carries(*connections[0])
        assert node.call(leases.renew, 10 * number + 1, {tap: 100})
        wait_until(lambda: not _is_leased(node, tap), 20, "the end of the lease")  # noqa: B023
        assert_silent(connections)


def _is_leased(node, tap):
    return tap in node.run("nft", "list set bridge girginosvm_ha leased")


SCENARIOS = (
    disconnected_interface_stops_its_open_connections,
    released_address_stops_its_open_connections,
    ended_lease_stops_open_connections,
)
