"""The self-test of a node whose host is not ready for its VM. ``tests/e2e/test_selftest.py`` starts the VM."""

import asyncio

import msgspec
import pytest

from girginosvm.core.parsing.units import MIB
from girginosvm.daemon.agent.controllers import ControllerManager
from girginosvm.features.administration.selftest import handlers, trial_vm
from girginosvm.features.administration.selftest.requests import RunSelftest
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from tests.support.feature_engine import ADMIN
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm


@pytest.fixture
def node(engine, tmp_path):
    engine.furnish()
    return ReconcilerHarness(engine, tmp_path)


async def run(node):
    return {step.name: step for step in (await handlers.run_selftest(node.context, RunSelftest(), ADMIN)).steps}


async def test_no_vm_is_started_with_little_memory(node, monkeypatch):
    counters = handlers.read_host_counters()
    full = msgspec.structs.replace(counters, memory_used_bytes=counters.memory_bytes - 300 * MIB)
    monkeypatch.setattr(handlers, "read_host_counters", lambda: full)
    steps = await run(node)
    assert list(steps) == ["libvirt", "resources", "delete"]
    assert steps["resources"].state == "postponed"
    assert steps["resources"].says == "300 MiB of memory are free, 512 MiB are needed"


async def test_refused_filter_fails_with_the_message_of_the_host_and_other_filters_stay(node, monkeypatch):
    monkeypatch.setattr(trial_vm, "_FILTER_TIMEOUT_S", 1)
    create_vm(node.engine, "web")
    await run_round(FirewallReconciler(node.context))
    before = await node.host.filter.observe()
    node.host.state.fail("filter.apply", "program-failed", "nft failed: Operation not supported", times=99)
    controllers = ControllerManager(node.context.log)
    node.context.trigger, node.context.reconciler_errors = controllers.trigger, controllers.current_errors
    async with asyncio.TaskGroup() as group:
        controllers.start(group, [FirewallReconciler(node.context)])
        steps = await run(node)
        controllers.stop()
    assert (steps["filter"].state, steps["filter"].says) == ("fail", "nft failed: Operation not supported")
    assert (list(steps)[-2:], steps["delete"].state) == (["filter", "delete"], "ok")
    assert len(before) == 1
    assert await node.host.filter.observe() == before


@pytest.mark.parametrize("setting", ["witness", "fake_host"])
async def test_node_without_real_vms_is_skipped(node, setting):
    node.context.settings = msgspec.structs.replace(node.context.settings, **{setting: True})
    assert [step.state for step in (await run(node)).values()] == ["skipped"]


@pytest.mark.parametrize(
    ("netdev", "is_used"),
    [
        ("""-netdev '{"type":"tap","fd":"34","vhost":true,"vhostfd":"36","id":"hostnet0"}' \\\n""", True),
        ("""-netdev '{"type":"tap","fd":"34","id":"hostnet0"}' \\\n""", False),
        ("", None),
    ],
)
def test_vhost_is_read_from_the_command_line_of_qemu(netdev, is_used):
    assert trial_vm.uses_vhost(f"/usr/libexec/qemu-kvm \\\n{netdev}-msg timestamp=on\n") is is_used
