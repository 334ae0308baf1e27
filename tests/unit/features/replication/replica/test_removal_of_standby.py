"""The standby node of a VM is not removed while it has a copy."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from girginosvm.core.errors import InUse
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.handlers import check_removal
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.vm.migration.reports import CompleteMigration
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_pool, create_cluster, create_vm


def replicate(engine):
    create_cluster(engine)
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    add_pool(engine, SECOND)
    vm = create_vm(engine, "web", node=NODE)["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    engine.run(CreateReplicas(vm=vm, target=SECOND, secret="sealed:1:x"))
    engine.run(CompleteMigration(vm=vm, node=NODE, generation=1))
    return vm


def test_standby_node_stays_whatever_the_last_report_says(engine):
    report = {"vm": replicate(engine), "node": NODE, "is_primary": True, "connection": "connected"}
    engine.run(ReportReplica(**report, disk="inconsistent"))
    with pytest.raises(InUse, match="it has the only up-to-date copy of the disks of these VMs: web"):
        engine.run(RemoveMember(member=SECOND))
    engine.run(ReportReplica(**report, disk="up-to-date"))
    with pytest.raises(InUse, match="it has copies of the disks of web"):
        engine.run(RemoveMember(member=SECOND))
    assert engine.run(RemoveMember(member=SECOND, lost=True))["name"] == "m2"


async def test_at_level_3_the_request_is_refused_but_an_entry_of_the_log_still_applies():
    async def read(fetch):
        return fetch(engine.reader)

    with closing(Engine(level=3)) as engine:
        replicate(engine)
        with pytest.raises(InUse, match="it has copies of the disks of web"):
            await check_removal(SimpleNamespace(read=read), RemoveMember(member=SECOND), None)
        assert engine.run(RemoveMember(member=SECOND))["name"] == "m2"
