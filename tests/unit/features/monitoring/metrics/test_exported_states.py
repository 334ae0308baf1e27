"""`/metrics` has each VM and each alert once, also if all nodes are scraped."""

import re

import msgspec
import pytest

from girginosvm.core.errors import HostError
from girginosvm.features.monitoring.metrics.handlers import HANDLERS
from girginosvm.features.monitoring.metrics.requests import ExportMetrics
from girginosvm.features.vm.vm.power import StopVm
from tests.support.alert_watch import AlertWatch
from tests.support.feature_engine import ADMIN, NODE
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, report_vm, run_vm


def answering(value):
    async def answer():
        return value

    return answer


@pytest.fixture
def contexts(engine, tmp_path):
    """The engine's own node leads."""
    create_members(engine)
    nodes = (NODE, FIRST, SECOND, THIRD)
    found = {node: ReconcilerHarness(engine, tmp_path / node, node=node).context for node in nodes}
    for node, context in found.items():
        context.is_leader = answering(node == NODE)
    return found


async def scrape(*contexts) -> str:
    return "".join([part for each in contexts for part in await HANDLERS[ExportMetrics](each, ExportMetrics(), ADMIN)])


def vm_states(text):
    return sorted(re.findall(r'^girginosvm_vm_state\{.*name="(\w+)".*state="(\w+)",desired="(\w+)"', text, re.M))


@pytest.mark.parametrize("lost_node_has_leader", [False, True])
async def test_each_vm_and_alert_is_exported_once(engine, contexts, tmp_path, lost_node_has_leader):
    run_vm(engine, "web")
    run_vm(engine, "mail", node=SECOND)
    engine.run(StopVm(vm=(old := run_vm(engine, "old", node=SECOND))))
    report_vm(engine, old, "stopped")
    others = [("mail", "running", "on"), ("old", "stopped", "off")]
    assert vm_states(await scrape(*contexts.values())) == [*others, ("web", "running", "on")]
    watch = AlertWatch(engine, tmp_path)
    watch.set_away(FIRST)
    contexts[FIRST].has_leader = answering(lost_node_has_leader)
    await watch.wait(60)
    text = await scrape(*contexts.values())
    assert vm_states(text) == [*others, ("web", "unknown", "on")]
    assert len(re.findall(r'^girginosvm_alert\{.*rule="node-unreachable".*node="first".* 1$', text, re.M)) == 1
    for line in ('alerts{severity="critical"} 1', 'alerts{severity="warning"} 0', 'node_reachable{node="first"} 0'):
        assert text.splitlines().count(f"girginosvm_{line}") == 1


async def test_node_without_quorum_says_so_and_exports_no_old_state(engine, contexts):
    run_vm(engine, "web")
    contexts[FIRST].has_leader = answering(False)
    text = await scrape(contexts[FIRST])
    assert ('girginosvm_node_has_quorum{node="h1"} 0' in text, vm_states(text)) == (True, [])


@pytest.mark.parametrize("is_witness", [False, True])
async def test_leader_without_libvirt_still_exports_the_alerts(contexts, is_witness):
    async def fail():
        raise AssertionError if is_witness else HostError("libvirt-unreachable", "no answer")

    context = contexts[NODE]
    context.settings = msgspec.structs.replace(context.settings, witness=is_witness)
    context.host.usage.read = fail
    text = await scrape(context)
    assert 'girginosvm_node_has_counters{node="h1"} 0' in text
    assert 'girginosvm_alerts{severity="critical"} 0' in text
