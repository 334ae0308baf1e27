"""The guest's network configuration."""

import json

import msgspec

from girginosvm.features.vm.vm.desired_state import DesiredNic
from girginosvm.features.vm.vm.on_host.cloud_init import fragile_routes, network_config

FIRST = DesiredNic(
    *("52:54:00:00:00:01", "gvm1", "br0", 1500), address="192.0.2.9", prefix=24, gateway="192.0.2.1", dns=("192.0.2.2",)
)
SECOND = DesiredNic("52:54:00:00:00:02", "gvm2", "br1", 9000, address="198.51.100.9", prefix=25, gateway="198.51.100.1")
FOREIGN = DesiredNic("52:54:00:00:00:03", "gvm3", "br2", 1500)
SINGLE = msgspec.structs.replace(SECOND, address="203.0.113.9", prefix=32, gateway="169.254.0.1")
IPV6 = {"assigned6": "2001:db8:1::/64", "address6": "2001:db8:1::1/64", "gateway6": "fe80::1"}
IPV6_ONLY = msgspec.structs.replace(FOREIGN, **IPV6)


def entries(*nics: DesiredNic, host_servers: tuple[str, ...] = ()) -> list[dict]:
    return list(json.loads(network_config(nics, host_servers))["ethernets"].values())


def test_interfaces_match_by_mac_and_first_has_the_main_route() -> None:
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
            "routes": [
                {"to": "0.0.0.0/0", "via": "198.51.100.1", "metric": 2001},
                {"to": "0.0.0.0/0", "via": "198.51.100.1", "metric": 2001, "table": 101},
            ],
            "routing-policy": [
                {"from": "198.51.100.9", "to": "198.51.100.0/25", "table": 254, "priority": 30000},
                {"from": "198.51.100.9", "table": 101, "priority": 30001},
            ],
            "mtu": 9000,
        },
        "eth2": {
            "match": {"macaddress": "52:54:00:00:00:03"},
            "set-name": "eth2",
            "dhcp4": True,
            "dhcp-identifier": "mac",
            "dhcp4-overrides": {"route-metric": 2002},
        },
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


def test_main_route_of_each_ip_version_is_on_the_first_interface_that_has_a_gateway() -> None:
    private, second, third = entries(msgspec.structs.replace(FIRST, gateway=""), SECOND, IPV6_ONLY)
    assert "routes" not in private
    assert second["routes"] == [{"to": "0.0.0.0/0", "via": "198.51.100.1"}]
    assert third["routes"] == [{"to": "::/0", "via": "fe80::1"}]


def test_single_address_reaches_its_gateway_without_the_key_on_link() -> None:
    (entry,) = entries(SINGLE)
    assert entry["gateway4"] == "169.254.0.1"
    assert entry["routes"] == [{"to": "169.254.0.1/32", "via": "0.0.0.0", "scope": "link"}]


def test_later_interface_has_only_routes_that_all_converters_accept() -> None:
    _, entry = entries(msgspec.structs.replace(FIRST, **IPV6), msgspec.structs.replace(SINGLE, **IPV6))
    assert "gateway4" not in entry
    assert all(route["via"] and route["metric"] == 2001 for route in entry["routes"])
    assert next(route["to"] for route in entry["routes"] if ":" in route["to"]) != "::/0"
    assert {"from": "2001:db8:1::/64", "table": 101, "priority": 30001} in entry["routing-policy"]


def test_routes_that_a_converter_can_lose_are_checked_at_boot() -> None:
    assert fragile_routes((FIRST,)) == ()
    routes = fragile_routes((FIRST, SINGLE, FOREIGN, IPV6_ONLY))
    assert [(route.family, route.source, route.gateway, route.table) for route in routes] == [
        (4, "192.0.2.9", "192.0.2.1", 0),
        (4, "203.0.113.9", "169.254.0.1", 101),
        (4, "", "", 102),
        (6, "2001:db8:1::/64", "fe80::1", 0),
    ]


def test_interface_gets_name_servers_of_its_own_ip_versions() -> None:
    four, six = "10.0.0.53", "2001:db8::53"
    plain = msgspec.structs.replace(FIRST, dns=())
    for nic, expected in (
        (plain, [four]),
        (IPV6_ONLY, [six]),
        (msgspec.structs.replace(IPV6_ONLY, dns=("192.0.2.2",)), [six]),
        (msgspec.structs.replace(plain, **IPV6), [four, six]),
    ):
        assert entries(nic, host_servers=(four, six))[0]["nameservers"]["addresses"] == expected
    assert "nameservers" not in entries(IPV6_ONLY, host_servers=(four,))[0]
