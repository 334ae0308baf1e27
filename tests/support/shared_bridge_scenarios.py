"""Real packets through two subnets on one bridge. As a program, it tries a VLAN, which needs Debian's kernel."""

from contextlib import ExitStack

from girginosvm.features.network.firewall.commands import SetPreset
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from tests.support.network_lab import OUTSIDE, NetworkLab


def two_subnets_share_a_bridge(lab, vlan):
    """The router has a gateway in each subnet. Without a VLAN, a second card connects it to a bridge of the host."""
    node, router = lab.nodes[0], lab.outside
    if vlan:
        router.ip(f"link add link switch name lan type vlan id {vlan}")
    else:
        node.ip(
            "link add br-lan up type bridge", f"link add eth1 up master br-lan type veth peer lan netns {router.pid}"
        )
    router.ip("link set lan up", *(f"address add 203.0.113.{n}/29 dev lan" for n in (161, 193)), "link show lan")
    router.set("ipv4/ip_forward", 1)
    networks = [
        lab.run(
            AddNetwork(
                name=f"net{n}", bridge="br-lan", vlan=vlan, cidr=f"203.0.113.{n}/29", gateway=f"203.0.113.{n + 1}"
            )
        )
        for n in (160, 192)
    ]
    first, second = (lab.create_guest(network, firewall="web") for network in networks)
    assert [guest.seen_as(router, OUTSIDE) for guest in (first, second)] == ["203.0.113.162", "203.0.113.194"]
    for client, server in ((first, second), (second, first), (router, second)):
        assert client.connect(server, server.address, 80)
        assert client.is_blocked(server, server.address, 22)

    # An address of the other subnet is as foreign as any other.
    lab.run(SetPreset(vm=second.id, name="open"))
    second.ip("address add 203.0.113.163/29 dev eth0", f"route add {OUTSIDE} via 203.0.113.193 src 203.0.113.163")
    assert second.is_blocked(router, OUTSIDE, 81)
    second.ip(f"route delete {OUTSIDE}", "address delete 203.0.113.163/29 dev eth0")

    lab.delete_guest(first)
    lab.run(RemoveNetwork(network=networks[0]["network"]))
    assert second.seen_as(router, OUTSIDE, 82) == "203.0.113.194"


if __name__ == "__main__":
    with ExitStack() as stack:
        two_subnets_share_a_bridge(NetworkLab(stack, 1, has_services=False), 4001)
    print("passed")
