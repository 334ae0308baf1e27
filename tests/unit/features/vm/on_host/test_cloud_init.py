"""The guest's network configuration."""

import json

import msgspec

from girginosvm.features.vm.desired_state import DesiredNic
from girginosvm.features.vm.on_host.cloud_init import network_config

FIRST = DesiredNic(
    *("52:54:00:00:00:01", "gvm1", "br0", 1500), address="192.0.2.9", prefix=24, gateway="192.0.2.1", dns=("192.0.2.2",)
)
SECOND = DesiredNic("52:54:00:00:00:02", "gvm2", "br1", 9000, address="198.51.100.9", prefix=25, gateway="198.51.100.1")
FOREIGN = DesiredNic("52:54:00:00:00:03", "gvm3", "br2", 1500)


def test_interfaces_match_by_mac_and_first_has_the_route() -> None:
    config = json.loads(network_config((FIRST, SECOND, FOREIGN)))
    assert config["version"] == 2
    assert config["ethernets"] == {
        "eth0": {
            "match": {"macaddress": "52:54:00:00:00:01"},
            "set-name": "eth0",
            "addresses": ["192.0.2.9/24"],
            "accept-ra": False,
            "routes": [{"to": "0.0.0.0/0", "via": "192.0.2.1"}],
            "nameservers": {"addresses": ["192.0.2.2"]},
        },
        "eth1": {
            "match": {"macaddress": "52:54:00:00:00:02"},
            "set-name": "eth1",
            "addresses": ["198.51.100.9/25"],
            "accept-ra": False,
            "mtu": 9000,
        },
        "eth2": {"match": {"macaddress": "52:54:00:00:00:03"}, "set-name": "eth2", "dhcp4": True},
    }


def test_network_dns_servers_are_used_with_dhcp() -> None:
    config = json.loads(network_config((msgspec.structs.replace(FOREIGN, dns=("192.0.2.2",)),), ("10.0.0.53",)))
    assert config["ethernets"]["eth0"]["nameservers"] == {"addresses": ["192.0.2.2"]}
    assert config["ethernets"]["eth0"]["dhcp4"] is True


def test_static_address_always_has_a_dns_server() -> None:
    plain = msgspec.structs.replace(FIRST, dns=())
    for nic, host_servers, expected in (
        (FIRST, ("10.0.0.53",), list(FIRST.dns)),
        (plain, ("10.0.0.53",), ["10.0.0.53"]),
        (plain, (), [plain.gateway]),
    ):
        (config,) = json.loads(network_config((nic,), host_servers))["ethernets"].values()
        assert config["nameservers"]["addresses"] == expected
