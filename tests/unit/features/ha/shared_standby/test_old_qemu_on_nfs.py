"""The safeguard ``nfs-qemu``: a QEMU that locks the disks of a migrated guest too late rules a failover out."""

import pytest

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.features.cluster.node.commands import CordonNode, ReportReachability
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.ha.failover.queries import protection_of
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.storage.shared_pool.reports import ReportSharedPool
from girginosvm.features.storage.shared_pool.service import get_shared_pool
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND
from tests.support.replica_records import create_members, run_vm
from tests.support.shared_failover import ask_for_failover, protect_shared
from tests.support.shared_pools import NFS, add_shared_pool


@pytest.fixture
def pool(engine):
    create_members(engine)
    engine.run(CordonNode(node=NODE))
    return add_shared_pool(engine, "nas", NFS)


def report_old_qemu(engine, pool, node):
    revision = get_shared_pool(engine.reader, pool).revision
    engine.run(ReportSharedPool(pool=pool, node=node, revision=revision, has_old_qemu=True), node=node)


def test_vm_on_a_node_with_an_old_qemu_is_not_prepared(engine, pool):
    report_old_qemu(engine, pool, FIRST)
    with pytest.raises(SafetyCheckFailed, match=r"QEMU of node first .* install QEMU 10"):
        protect_shared(engine, run_vm(engine, "web", pool=pool), SECOND)


@pytest.mark.parametrize(
    ("is_on", "node", "state", "warnings", "action"),
    [
        (True, FIRST, "unprotected", [], "hold"),
        (True, SECOND, "protected", [], "failover"),
        (False, FIRST, "protected", ["ha.old-qemu"], "failover"),
    ],
)
def test_old_qemu_on_the_node_of_a_vm_holds_its_failover_or_causes_a_warning(
    engine, pool, is_on, node, state, warnings, action
):
    protect_shared(engine, vm := run_vm(engine, "web", pool=pool), SECOND)
    engine.run(SetSafeguard(safeguard="nfs-qemu", enabled=is_on))
    report_old_qemu(engine, pool, node)
    shown = protection_of(engine.reader, vm)
    assert (shown.state, [each.code for each in shown.warnings]) == (state, warnings)
    assert ask_for_failover(engine, vm) == action


def test_user_who_has_switched_the_host_off_can_still_promote_its_vm(engine, pool):
    protect_shared(engine, vm := run_vm(engine, "web", pool=pool), SECOND)
    report_old_qemu(engine, pool, FIRST)
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.run(PromoteVm(vm=vm))
    assert get_vm(engine.reader, vm).node == SECOND
