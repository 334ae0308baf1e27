"""Which ports `doctor` wants open in a firewall of the host."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.daemon.diagnostics import host_firewall_facts as module
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.monitoring.diagnostics.facts import Port
from girginosvm.features.network.encryption.commands import EnableEncryption
from girginosvm.features.replication.replication_network.commands import ReportReplicationAddress
from girginosvm.hypervisor.host_network import foreign_rules
from tests.architecture.test_ports import ALL_PORTS, numbers
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, SECOND
from tests.support.replica_records import create_members

LISTENING = [Port(number, "", True) for number in (1995, 1996, 1997, 1998)]
WITNESS = "44444444-4444-7444-8444-444444444444"


@pytest.fixture
def engine():
    engine = Engine()
    create_members(engine)
    yield engine
    engine.close()


@pytest.fixture
def dropped(engine, tmp_path, monkeypatch):
    """Returns the ports that `doctor` names if a firewall accepts nothing but packets in this state."""
    monkeypatch.setattr(module, "_NFTABLES_FILE", tmp_path / "nftables.conf")

    async def examine(state, node=FIRST):
        async def read_tables(*, is_ipv6):
            saved = f":INPUT DROP [0:0]\n-A INPUT -m conntrack --ctstate {state} -j ACCEPT\n"
            return [foreign_rules.parse_iptables(saved)]

        monkeypatch.setattr(foreign_rules, "read_tables", read_tables)
        context = ReconcilerHarness(engine, tmp_path, node=node).context
        context.settings = replace(context.settings, witness=node == WITNESS)
        found = await module.host_firewall_facts(context, LISTENING, is_alone=False, is_ipv6=False)
        return {each.text() for _, ranges in found.dropped_ports for each in ranges}

    return examine


def add_replication_network(engine):
    for number, node in enumerate((FIRST, SECOND), 1):
        engine.run(ReportReplicationAddress(node=node, address=f"10.9.0.{number}"), node=node)


async def test_ports_of_the_tunnels_are_needed_from_the_test_of_encryption_on_and_are_untracked(engine, dropped):
    without = await dropped("NEW")
    assert without == {"1995/tcp", "1995/udp", "1996/tcp", "4789/udp", "7789-7988/tcp", "49215/tcp"}
    engine.run(EnableEncryption())
    assert await dropped("NEW") - without == {"7789/udp"}
    add_replication_network(engine)
    assert await dropped("NEW") - without == {"7789/udp", "7790/udp"}
    assert await dropped("NEW,UNTRACKED") == set()


async def test_witness_tracks_all_ports_and_has_no_tunnel(engine, dropped):
    report = ReportMember(member=WITNESS, name="w", address="192.0.2.9:1995", api="192.0.2.9:1996", witness=True)
    engine.run(report, node=WITNESS)
    engine.run(EnableEncryption())
    assert await dropped("NEW", WITNESS) == set()
    assert {text for text in await dropped("UNTRACKED", WITNESS) if "udp" in text} == {"1995/udp"}


async def test_doctor_checks_the_ports_of_the_manual(engine, dropped):
    add_replication_network(engine)
    engine.run(EnableEncryption())
    checked = [text.split("/") for text in await dropped("ESTABLISHED")]
    checked.append(["80", "tcp"])  # a center listens there only during an order
    assert {name: numbers(*(ports for ports, kind in checked if kind == name)) for name in ALL_PORTS} == ALL_PORTS
