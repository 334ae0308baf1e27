"""The standby node of a VM is not removed while the VM depends on its copy."""

import pytest

from girginosvm.core.errors import InUse
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.vm.migration.reports import CompleteMigration
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_pool, create_cluster, create_vm


def test_standby_node_stays_until_the_own_copy_has_caught_up(engine):
    create_cluster(engine)
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    add_pool(engine, SECOND)
    vm = create_vm(engine, "web", node=NODE)["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    engine.run(CreateReplicas(vm=vm, target=SECOND, secret="sealed:1:x"))
    engine.run(CompleteMigration(vm=vm, node=NODE, generation=1))
    report = {"vm": vm, "node": NODE, "is_primary": True, "connection": "connected"}
    engine.run(ReportReplica(**report, disk="inconsistent"))
    with pytest.raises(InUse, match="it has the only up-to-date copy of the disks of these VMs: web"):
        engine.run(RemoveMember(member=SECOND))
    engine.run(ReportReplica(**report, disk="up-to-date"))
    engine.run(RemoveMember(member=SECOND))
