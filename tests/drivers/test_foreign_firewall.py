"""`doctor` names exactly the ports that a table of the administrator closes. With real packets and the node's rules."""

from __future__ import annotations

import errno
import socket
from pathlib import Path

import pytest

from girginosvm.daemon.diagnostics import host_firewall_facts
from girginosvm.features.monitoring.diagnostics.facts import Port

pytestmark = pytest.mark.host
RAFT, API, PORTAL, DRBD, MIGRATION, PROBE = PORTS = (1995, 1996, 1998, 7789, 49152, 49215)
OURS = "tcp dport { 1995-1998, 7789-7988, 49152-49215 }"


@pytest.fixture
def lab(new_lab, monkeypatch):
    monkeypatch.setattr(host_firewall_facts, "_NFTABLES_FILE", Path("/dev/null"))
    lab = new_lab(2, has_services=False)
    lab.reconcile()
    return lab


def load_table(node, name, rule):
    rules = f"type filter hook input priority 0; policy drop; ct state established,related accept; {rule};"
    node.run("nft", "-f", "-", stdin=f"table inet {name} {{\n chain input {{ {rules} }}\n}}\n")


def is_closed(client, server, port):
    """Nothing listens for probes: the kernel answers them with a reset."""
    if port != PROBE:
        return client.is_blocked(server, server.address, port)
    probe = client.socket(socket.AF_INET)
    probe.settimeout(0.2)
    return probe.connect_ex((server.address, port)) != errno.ECONNREFUSED


def named_by_doctor(node):
    """Returns the first port of each range of TCP ports, by table."""
    listening = [Port(number, "", True) for number in (RAFT, API, PORTAL)]
    examine = host_firewall_facts.host_firewall_facts
    found = node.call(examine, node.context, listening, is_alone=False, is_ipv6=False)
    return {table: sorted(p.first for p in ranges if p.protocol == "tcp") for table, ranges in found.dropped_ports}


@pytest.mark.parametrize(
    ("rule", "closed"),
    [
        (f"{OURS} accept", []),
        (f"ct state new {OURS} accept", [RAFT, API, DRBD, PROBE]),
        ("ct state untracked accept", [PORTAL, MIGRATION]),
        (f"ct state {{ new, untracked }} {OURS} accept", []),
        ("ct state vmap { new : accept, invalid : drop }", [RAFT, API, DRBD, PROBE]),
    ],
)
def test_state_in_a_rule_is_judged_as_the_kernel_does(lab, rule, closed):
    first, second = lab.nodes
    load_table(first, "own", rule)
    assert [port for port in PORTS if is_closed(second, first, port)] == closed
    assert named_by_doctor(first).get("table inet own", []) == closed


@pytest.mark.parametrize("rule", ["tcp dport vmap { 22 : accept, * : accept }", "tcp dport 1024/6 accept"])
def test_rule_of_an_unknown_form_may_accept_and_other_tables_are_still_judged(lab, rule):
    load_table(lab.nodes[0], "unknown", rule)
    load_table(lab.nodes[0], "closed", "tcp dport 22 accept")
    assert named_by_doctor(lab.nodes[0]) == {"table inet closed": list(PORTS)}
