"""DHCP in a VLAN. This is a program for a host with Debian's kernel, which has VLANs. It prints the leases."""

from contextlib import ExitStack

from girginosvm.features.network.network.commands import AddNetwork
from tests.support.dhcp_lab import Clients, has_received_dhcp, start_servers
from tests.support.network_lab import OUTSIDE, NetworkLab

if __name__ == "__main__":
    with ExitStack() as stack:
        lab = NetworkLab(stack, 1, has_services=False)
        start_servers(lab)
        lab.outside.ip("link add link switch name vlan up type vlan id 4001", "address add 192.0.2.1/24 dev vlan")
        network = AddNetwork(
            name="pub", bridge="br-pub", cidr="192.0.2.0/24", gateway="192.0.2.1", vlan=4001, dhcp=True
        )
        guest = lab.create_guest(lab.engine.run(network), firewall="locked")
        clients, in_vlan = Clients(lab, guest), lab.outside.frames("vlan", 0x800)
        addresses = clients.udhcpc()["address"], clients.dhclient()["address"]
        assert not has_received_dhcp(in_vlan)
        print(*addresses, guest.seen_as(lab.outside, OUTSIDE))
