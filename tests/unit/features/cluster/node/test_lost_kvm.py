"""A node that has had KVM never emulates by itself: the real reconcilers on a fake host that loses it."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict
from girginosvm.core.host.host_types import Acceleration
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.cluster.node.kvm import kvm_status, remember_reported_kvm
from girginosvm.features.cluster.node.reconciler import NodeReconciler
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.support.feature_engine import FACTS, NODE
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm


def set_host(node, acceleration, **more):
    with node.host.state.edit("facts") as facts:
        facts.clear()
        facts.update(acceleration=acceleration, **more)


@pytest.fixture
def node(engine, tmp_path):
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    set_host(harness, "kvm")
    return harness


def found(node):
    """The state of the only VM, its acceleration and its problem."""
    return tuple((node.row("SELECT state, acceleration, problem_code FROM vm_found") or {}).values())


async def run_agent_until(node, *expected):
    """Start a new agent, which knows nothing but the files of the host and the database."""
    node.on_report = node.trigger
    reconcilers = (NetworkReconciler, FirewallReconciler, VmReconciler)
    async with node.run_reconcilers(*(kind(node.context) for kind in reconcilers)):
        await node.wait_for(lambda: found(node) == expected, "the VM")


@pytest.fixture
async def vm(node):
    """A VM that does not start, since its host has booted without KVM."""
    vm = create_vm(node.engine, "web")["vm"]
    await run_agent_until(node, "running", "kvm", "")
    node.kill_vm(vm)
    set_host(node, "tcg")
    await run_agent_until(node, "stopped", "kvm", "kvm-lost")
    return vm


async def test_waiting_vm_can_be_stopped_is_not_started_emulated_and_gets_kvm_again(node, vm):
    """Fails if the VM does not reach each of these states."""
    node.run(StopVm(vm=vm))
    await run_agent_until(node, "stopped", "tcg", "")
    node.run(StartVm(vm=vm))
    await run_agent_until(node, "stopped", "tcg", "kvm-lost")
    set_host(node, "kvm")
    await run_agent_until(node, "running", "kvm", "")


async def test_setting_allows_emulation_until_kvm_is_back(node, vm):
    """Fails if the VM does not run emulated first, and with KVM after its next start."""
    node.context.settings = replace(node.context.settings, allow_emulation=True)
    await run_agent_until(node, "running", "tcg", "")
    set_host(node, "kvm")
    node.kill_vm(vm)
    await run_agent_until(node, "running", "kvm", "")


async def test_host_that_never_had_kvm_emulates(node):
    set_host(node, "tcg")
    create_vm(node.engine, "web")
    await run_round(NodeReconciler(node.context, "h1"))
    await run_agent_until(node, "running", "tcg", "")
    assert node.engine.rows("SELECT * FROM node_without_kvm") == []


async def test_slow_test_after_an_upgrade_changes_nothing(node):
    node.engine.run(ReportNode(node=NODE, name="h1", facts=replace(FACTS, acceleration=Acceleration.KVM)))
    set_host(node, "tcg", kvm_is_retested=True)
    await remember_reported_kvm(node.context)
    await run_round(NodeReconciler(node.context, "h1"))
    assert node.row("SELECT acceleration FROM node") == {"acceleration": "kvm"}
    create_vm(node.engine, "web")
    await run_agent_until(node, "running", "kvm", "")


async def test_node_gets_no_vms_while_it_has_lost_kvm(node):
    reconciler = NodeReconciler(node.context, "h1")
    await run_round(reconciler)
    set_host(node, "tcg")
    await run_round(reconciler)
    assert (await kvm_status(node.context)).is_lost
    with pytest.raises(Conflict, match="node h1 has lost KVM"):
        create_vm(node.engine, "web")
    set_host(node, "kvm")
    await run_round(reconciler)
    create_vm(node.engine, "web")
    assert [len(node.engine.event_texts(kind)) for kind in ("node.kvm-lost", "node.kvm-back")] == [1, 1]
