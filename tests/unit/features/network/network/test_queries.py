"""The REST answer for a network."""

from girginosvm.core.host.network_types import InterfaceFilter
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.queries import ListNetworks
from girginosvm.hypervisor.net.anti_spoofing import rules_of
from tests.support.feature_engine import ADMIN, NODE, Engine


def test_ipv6_is_dropped_where_the_filters_drop_it(engine: Engine) -> None:
    engine.run(AddNetwork(name="ours", bridge="br0", cidr="192.0.2.0/24", gateway="192.0.2.1"), actor=ADMIN, node=NODE)
    engine.run(AddNetwork(name="theirs", bridge="br1"), actor=ADMIN, node=NODE)
    ipv6_by_network = {network.name: network.ipv6 for network in ListNetworks().fetch(engine.reader).items}
    mac = "52:54:00:00:00:01"
    rules = {
        "ours": rules_of(InterfaceFilter("gvm1", mac, ("192.0.2.7",))),
        "theirs": rules_of(InterfaceFilter("gvm1", mac, ())),
    }
    passes = {name: "ether type ip6 accept" in text for name, text in rules.items()}
    assert ipv6_by_network == {name: "passes" if passes_filter else "dropped" for name, passes_filter in passes.items()}
    assert set(ipv6_by_network.values()) == {"dropped", "passes"}
