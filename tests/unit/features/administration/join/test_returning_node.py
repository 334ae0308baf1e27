"""A node that has lost its cluster joins with a database that may be out of date, and with unfinished work."""

from __future__ import annotations

import io
from contextlib import closing
from types import SimpleNamespace

import msgspec
import pytest

from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.cluster.import_preparation import prepare_import
from girginosvm.daemon.cluster.node_import import build_import_plan, import_node
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import import_vm
from tests.support.node_records import create_cluster, create_vm


@pytest.fixture
def vm(engine):
    create_cluster(engine)
    vm = create_vm(engine, "web")["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    return vm


async def rows_after_join(engine, tmp_path, sql, *, generations=(), level=0):
    """``generations``: the domains of the host, each with its generation."""

    async def observe():
        return [SimpleNamespace(id=vm, generation=generation) for vm, generation in generations]

    async def no_leases():
        return {}

    async def read(fetch):
        return fetch(cluster.reader)

    async def propose(command):
        return cluster.run(command)

    with closing(Engine(level=level)) as cluster:
        cluster.ahead_ms = 1000  # so that it makes other IDs
        create_cluster(cluster)
        (plan := tmp_path / "bring").write_bytes(build_import_plan(engine.reader, NODE, str, archive=""))
        host = SimpleNamespace(domains=SimpleNamespace(observe=observe), leases=SimpleNamespace(observe=no_leases))
        await prepare_import(plan, SimpleNamespace(node=NODE, host=host, read=read, settings=Settings()))
        await import_node(plan, NODE, "h1", read, propose, Logger(io.StringIO()))
        return [tuple(row.values()) for row in cluster.rows(sql)]


@pytest.mark.parametrize(("generation", "tasks"), [(1, [("vm.rebuild",)]), (2, [])])
async def test_rebuild_is_repeated_unless_the_host_shows_that_it_has_ended(engine, vm, tmp_path, generation, tasks):
    engine.run(RebuildVm(vm=vm, confirm=True))
    assert await rows_after_join(engine, tmp_path, "SELECT kind FROM vm_task", generations=[(vm, generation)]) == tasks


async def test_disks_are_not_copied_again_over_a_clone_that_has_run(engine, vm, tmp_path):
    clone = engine.run(CloneVm(vm=vm, name="copy"))["vm"]
    generations = [(vm, 1), (clone, 2)]
    assert await rows_after_join(engine, tmp_path, "SELECT kind FROM vm_task", generations=generations) == []


async def test_unfinished_clone_does_not_join_a_cluster_that_would_start_it(engine, vm, tmp_path):
    engine.run(CloneVm(vm=vm, name="copy"))
    assert await rows_after_join(engine, tmp_path, "SELECT name FROM vm", level=2) == [("web",)]


async def test_deletion_continues_but_keeps_the_disks(engine, vm, tmp_path):
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    assert await rows_after_join(engine, tmp_path, "SELECT doomed FROM vm") == [("keep",)]


def test_event_names_the_data_that_was_too_large(engine):
    create_cluster(engine)
    engine.run(msgspec.structs.replace(import_vm(NODE), left_out="user_data_draft"))
    assert engine.event_texts("vm.brought") == [
        "VM shop joined the cluster with its node, but this data was too large: user_data_draft"
    ]
