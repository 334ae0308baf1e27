"""A takeover with ``--force`` uses a copy that may lack writes. That is allowed once, not for later starts."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from girginosvm.core.settings import Settings
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.failover.commands import CreateReplicas, PromoteReplica
from girginosvm.features.replication.replica import load_desired
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.vm.migration.reports import CompleteMigration
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster, create_vm


def is_forced(engine: Engine, node: str) -> bool:
    context: Any = SimpleNamespace(node=node, host_path=lambda path: path, settings=Settings())
    (desired,) = load_desired.load_replicas(engine.reader, context).desired
    return desired.is_forced


def test_forced_takeover_counts_once(engine: Engine) -> None:
    create_cluster(engine, "n2")
    vm = str(create_vm(engine, "web01", node="n2")["vm"])
    engine.run(ReportVm(vm=vm, node="n2", state="running", observed_generation=1), node="n2")
    engine.run(CreateReplicas(vm=vm, target=NODE, secret="sealed:1:x"))
    (row,) = engine.rows("SELECT generation FROM vm WHERE id = ?", vm)
    engine.run(CompleteMigration(vm=vm, node="n2", generation=row["generation"]), node="n2")
    engine.run(ReportReachability(node="n2", away=True))
    report = {"vm": vm, "node": NODE, "connection": "connecting"}
    engine.run(ReportReplica(**report, is_primary=False, disk="outdated"))
    engine.run(PromoteReplica(vm=vm, force=True))
    assert (is_forced(engine, NODE), is_forced(engine, "n2")) == (True, False)

    engine.run(ReportReplica(**report, is_primary=True, disk="up-to-date"))
    assert not is_forced(engine, NODE)
