"""What a node is told about the connections of its VMs, and what a user learns when they cannot be ended."""

from contextlib import suppress

import pytest

from girginosvm.core.errors import Conflict, HostError
from girginosvm.features.network.firewall.commands import ApplyFirewall
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.hypervisor.conntrack.table_sizes import needed_connections
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm

GIB = 1 << 30


@pytest.fixture
def node(engine, tmp_path):
    engine.furnish()
    return ReconcilerHarness(engine, tmp_path)


def test_connections_in_a_network_without_addresses_cannot_be_ended(node):
    network = node.run(AddNetwork(name="plain", bridge="br-plain"))["network"]
    vm = create_vm(node.engine, "web", network=network)["vm"]
    with pytest.raises(Conflict, match="network plain does not assign its addresses"):
        node.run(ApplyFirewall(vm=vm, end_connections=True))


async def test_only_the_request_to_end_connections_fails_when_the_host_refuses(node, monkeypatch):
    async def refuse(spec):
        raise HostError("netlink", "no memory")

    vms = [create_vm(node.engine, name, firewall="web")["vm"] for name in ("one", "two")]
    changes = [node.run(ApplyFirewall(vm=vm, end_connections=vm == vms[0])) for vm in vms]
    monkeypatch.setattr(node.host.connections, "apply", refuse)
    monkeypatch.setattr("tests.support.feature_reconciler._CollectingQueue.isolate", lambda *_: suppress(HostError))
    await run_round(FirewallReconciler(node.context))
    rows = [node.row("SELECT state FROM operation WHERE id = ?", change["operation"]) for change in changes]
    assert [row["state"] for row in rows] == ["failed", "done"]
    assert len(await node.host.filter.observe()) == 2


@pytest.mark.parametrize(
    ("interfaces", "memory_gib", "size"),
    [(0, 1, 1 << 20), (10, 256, 1 << 22), (100, 32, 1 << 22), (2000, 4096, 1 << 24)],
)
def test_table_has_room_for_all_limits_as_far_as_the_memory_allows(interfaces, memory_gib, size):
    assert needed_connections(interfaces, 65_536, memory_gib * GIB) == size


async def test_write_that_fails_after_the_filters_are_in_force_is_repeated(node, monkeypatch):
    """The copies for routed VMs are written last."""
    reconciler, apply, attempts = FirewallReconciler(node.context), node.host.filter.apply, []

    async def fail_late(rules):
        attempts.append(await apply(rules))
        raise HostError("firewall-failed", "no memory")

    await run_round(reconciler)
    create_vm(node.engine, "web")
    monkeypatch.setattr(node.host.filter, "apply", fail_late)
    for _ in range(2):
        with pytest.raises(HostError):
            await run_round(reconciler)
    assert len(attempts) == 2
