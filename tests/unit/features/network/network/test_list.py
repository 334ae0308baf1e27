"""What the list of networks counts."""

from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.queries import ListNetworks
from tests.support.node_records import create_vm


def test_network_with_ipv6_only_counts_its_addresses(engine):
    engine.furnish()
    fields = {"name": "six", "bridge": "br-v6", "cidr6": "2001:db8:5::/64", "gateway6": "fe80::1"}
    create_vm(engine, "web", network=engine.run(AddNetwork(**fields, dns=("2001:db8::53",)))["network"])
    assert [network.leased for network in ListNetworks(filter="name=six").fetch(engine.reader).items] == [1]
