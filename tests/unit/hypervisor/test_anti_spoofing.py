"""The ruleset as text: golden, and never more than one word per value."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import FirewallSpec, InterfaceFilter, ManagementEndpoints, PacketRule
from girginosvm.hypervisor.net import filter_table
from girginosvm.hypervisor.net.management_ports import host_rules, management_rules
from girginosvm.hypervisor.net.shared_rules import SharedRules

GOLDEN = Path(__file__).parents[2] / "golden" / "nft"
RULES = (
    PacketRule("in", "accept", "tcp", ((80, 80), (8000, 8100)), ("10.0.0.0/8", "fd00::/8")),
    PacketRule("in", "drop"),
)
FIREWALL = FirewallSpec(RULES, "br0", 7)
ONE = InterfaceFilter("gvm0a1b2c3d4e5", "52:54:00:00:00:01", ("192.0.2.10", "2001:db8:0:1::/64"), FIREWALL)
TWO = InterfaceFilter("gvmffffffffff0", "52:54:00:00:00:02", ())


def ruleset(filters: tuple[InterfaceFilter, ...]) -> str:
    table = filter_table.build(filters, filters, "nf_conntrack_bridge", SharedRules(filter_table.TABLE))
    return filter_table.script(filter_table.FilterTable(), table)


def matches_golden(text: str, name: str) -> bool:
    if os.environ.get("GOLDEN") == "write":
        (GOLDEN / f"{name}.nft").write_text(text, encoding="utf-8")
    return text == (GOLDEN / f"{name}.nft").read_text(encoding="utf-8")


@pytest.mark.parametrize(("name", "guards"), [("none", ()), ("two", (ONE, TWO))])
def test_ruleset_matches_golden(name: str, guards: tuple[InterfaceFilter, ...]) -> None:
    assert matches_golden(ruleset(guards), name)


def test_management_rules_match_golden() -> None:
    nodes = ManagementEndpoints(
        ("2001:db8::1", "192.0.2.20", "192.0.2.3", "192.0.2.3"), (1995, 4996), ("vnet7", "vnet0"), raft_port=1995
    )
    assert matches_golden(management_rules(nodes) + host_rules(nodes), "nodes")


@pytest.mark.parametrize(
    "nodes",
    [
        ManagementEndpoints(("n1",)),
        ManagementEndpoints(("192.0.2.1 }",)),
        ManagementEndpoints(taps=('vnet0" }',)),
        ManagementEndpoints(taps=("",)),
    ],
)
def test_management_rules_refuse_invalid_tokens(nodes: ManagementEndpoints) -> None:
    with pytest.raises(HostError) as refused:
        management_rules(nodes)
    assert refused.value.code == "guard-invalid"


@pytest.mark.parametrize(
    "guard",
    [
        InterfaceFilter("eth0", ONE.mac, ()),
        InterfaceFilter('gvm"; flush ruleset', ONE.mac, ()),
        InterfaceFilter("gvm1", "52:54", ()),
        InterfaceFilter("gvm1", ONE.mac, ("fe80::1%a; flush ruleset",)),
        InterfaceFilter("gvm1", ONE.mac, ("0/0 } accept",)),
        InterfaceFilter("gvm1\n", ONE.mac, ()),
    ],
)
def test_ruleset_refuses_invalid_tokens(guard: InterfaceFilter) -> None:
    with pytest.raises(HostError) as refused:
        ruleset((guard,))
    assert refused.value.code == "guard-invalid"


def test_rule_refuses_an_address_that_is_no_single_token() -> None:
    firewall = FirewallSpec((PacketRule("in", "accept", remote=("10.0.0.1 accept; flush ruleset",)),), "br0", 7)
    with pytest.raises(HostError) as refused:
        ruleset((InterfaceFilter("gvm1", ONE.mac, (), firewall),))
    assert refused.value.code == "guard-invalid"
