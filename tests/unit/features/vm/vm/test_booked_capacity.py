"""Provisioned memory and space follow the rows, and two pools never provide the same space twice."""

import contextlib
from typing import Any

import apsw
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from girginosvm.core.errors import Conflict, ResourceExhausted
from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.cluster.node.queries import ListNodes
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.pool.commands import AddPool, ForgetDisk, ReportPool
from girginosvm.features.storage.pool.queries import ListPools
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import FACTS, NODE, Engine

NODE_LOADS = """
SELECT node, memory_bytes, vcpus, vms FROM node_load WHERE vms > 0 ORDER BY node"""
NODE_SUMS = """
SELECT node, sum(memory_bytes) AS memory_bytes, sum(vcpu) AS vcpus, count(*) AS vms FROM vm
GROUP BY node ORDER BY node"""
POOL_LOADS = "SELECT pool, node, booked_bytes FROM pool_load WHERE booked_bytes > 0 ORDER BY pool, node"
POOL_SUMS = """
SELECT pool, node, sum(size_bytes) AS booked_bytes FROM (
  SELECT vm_disk.pool, vm.node, size_bytes FROM vm_disk JOIN vm ON vm.id = vm_disk.vm
  UNION ALL SELECT pool, node, size_bytes FROM disk_kept) GROUP BY pool, node ORDER BY pool, node"""


def create(engine: Engine, image: str, name: str, pool: str = "default", **fields: Any) -> str:
    network = engine.rows("SELECT id FROM network")[0]["id"]
    pool_row = engine.rows("SELECT id FROM pool WHERE name = ?", pool)[0]["id"]
    return str(engine.run(CreateVm(name=name, image=image, network=network, pool=pool_row, **fields))["vm"])


def second_pool(engine: Engine, filesystem: str, first: str = "f1") -> None:
    """The pool ``fast`` with 200 GiB like the first one's, which is on ``first``."""
    pools = {"default": first, "fast": filesystem}
    engine.run(AddPool(name="fast", path="/srv/fast"))
    for row in engine.rows("SELECT id, name FROM pool"):
        engine.run(
            ReportPool(
                pool=row["id"],
                node=NODE,
                capacity_bytes=200 * GIB,
                free_bytes=200 * GIB,
                allocated_bytes=0,
                filesystem=pools[row["name"]],
            )
        )


def test_pools_on_one_file_system_share_its_space(engine: Engine) -> None:
    image = engine.furnish()
    second_pool(engine, "f1")
    create(engine, image, "a", disk_gb=120)
    with pytest.raises(ResourceExhausted, match="70 GiB free"):
        create(engine, image, "b", pool="fast", disk_gb=71)
    create(engine, image, "b", pool="fast", disk_gb=70)


def test_pools_on_separate_file_systems_have_separate_space(engine: Engine) -> None:
    image = engine.furnish()
    second_pool(engine, "f2")
    create(engine, image, "a", disk_gb=120)
    create(engine, image, "b", pool="fast", disk_gb=190)
    assert sorted(row["booked_bytes"] // GIB for row in engine.rows(POOL_LOADS)) == [120, 190]


STEPS = st.lists(
    st.tuples(st.sampled_from(["create", "keep", "purge", "gone", "forget", "node"]), st.integers(0, 5)), max_size=30
)


@settings(max_examples=40, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(steps=STEPS)
def test_loads_are_the_sums_of_the_rows(steps: list[tuple[str, int]]) -> None:
    engine = Engine()
    try:
        image = engine.furnish()
        for step, number in steps:
            with contextlib.suppress(Conflict):
                run_step(engine, image, step, number)
        assert engine.rows(NODE_LOADS) == engine.rows(NODE_SUMS)
        assert engine.rows(POOL_LOADS) == engine.rows(POOL_SUMS)
        (node,) = ListNodes().fetch(engine.reader).items
        assert node.vms == len(engine.rows("SELECT 1 FROM vm"))
        (pool,) = ListPools().fetch(engine.reader).items
        assert pool.booked_bytes == sum(row["booked_bytes"] for row in engine.rows(POOL_SUMS))
    finally:
        engine.close()


# The first migration of each feature that counts what is provisioned.
FIRST_COUNTING_MIGRATIONS = {"node": 2, "storage": 3, "vm": 2}


def test_migration_counts_existing_rows() -> None:
    db = apsw.Connection(":memory:")
    db.execute("CREATE TABLE machine_state (at_ms INTEGER); CREATE TABLE event (kind TEXT, subject_id TEXT)")
    steps = [(feature.name, step) for feature in REGISTRY.features for step in feature.schema]
    before = [
        (feature, step)
        for feature, step in steps
        if step.number < FIRST_COUNTING_MIGRATIONS.get(feature, 100) and step.level == 1
    ]
    for _, step in before:
        db.execute(step.sql)
    filler = {"power": "on", "doomed": "", "state": "ready"}
    for table, rows in {
        "vm": [
            {"id": "a", "node": "n1", "memory_bytes": 7, "vcpu": 2, "name": "a"},
            {"id": "b", "node": "n1", "memory_bytes": 5, "vcpu": 1, "name": "b"},
        ],
        "vm_disk": [{"vm": "a", "n": 0, "pool": "p", "path": "/1", "size_bytes": 100}],
        "disk_kept": [{"id": "k", "pool": "p", "node": "n1", "path": "/2", "size_bytes": 11}],
    }.items():
        kinds = {name: kind for _, name, kind, *_ in db.execute(f"PRAGMA table_info({table})")}
        for row in rows:
            full = {
                name: row.get(name, filler.get(name, 0 if kind == "INTEGER" else "")) for name, kind in kinds.items()
            }
            marks = ", ".join("?" * len(full))
            db.execute(f"INSERT INTO {table} VALUES ({marks})", tuple(full.values()))
    for feature, step in steps:
        if (feature, step) not in before:
            db.execute(step.sql)
    assert list(db.execute(NODE_LOADS)) == list(db.execute(NODE_SUMS)) == [("n1", 12, 3, 2)]
    assert list(db.execute(POOL_LOADS)) == list(db.execute(POOL_SUMS)) == [("p", "n1", 111)]


def run_step(engine: Engine, image: str, step: str, number: int) -> None:
    vms = engine.rows("SELECT id, generation FROM vm ORDER BY id")
    retained = engine.rows("SELECT id FROM disk_kept ORDER BY id")
    if step == "create":
        create(engine, image, f"m{number}", disk_gb=1 + number, memory_mb=64 << number, vcpu=1 + number)
    elif step == "node":
        engine.run(ReportNode(node=NODE, name="h1", facts=FACTS, reserve_bytes=number))
    elif step == "forget" and retained:
        engine.run(ForgetDisk(disk=retained[number % len(retained)]["id"]))
    elif vms:
        vm = vms[number % len(vms)]
        if step == "gone":
            engine.run(ReportVm(vm=vm["id"], node=NODE, state="gone", observed_generation=vm["generation"]))
        elif step in ("keep", "purge"):
            engine.run(DestroyVm(vm=vm["id"], purge=step == "purge", force=True))
