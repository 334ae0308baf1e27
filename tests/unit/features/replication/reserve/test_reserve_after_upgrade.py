"""An upgrade reserves no memory in a cluster that was filled without a reserve."""

from contextlib import closing

import pytest

from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.cluster.node.reserved_memory import reserved_by_node
from girginosvm.features.replication.reserve.commands import SetReserve
from girginosvm.features.replication.reserve.service import is_inherited, load_scope
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, protect, run_vm


@pytest.mark.parametrize("was_armed", [False, True])
def test_cluster_that_was_armed_reserves_memory_only_when_told_to(was_armed):
    with closing(Engine(level=2)) as engine:
        create_members(engine)
        if was_armed:
            protect(engine, run_vm(engine, "db", memory_mb=2048))
        members = (FIRST, SECOND, THIRD, NODE)
        for node in members:
            engine.run(ReportRelease(node=node, release="0.3.0", level=3), node=node)
        steps = engine.machine.pending_schema_steps(3)
        engine.run(RaiseFeatureLevel(level=3, voters=members[:3], reached=members, steps=steps))
        assert (load_scope(engine.reader), is_inherited(engine.reader)) == ("none" if was_armed else "node", was_armed)
        assert reserved_by_node(engine.reader) == {}
        engine.run(SetReserve(scope="node"))
        assert reserved_by_node(engine.reader) == ({SECOND: 2 * GIB} if was_armed else {})
        assert not is_inherited(engine.reader)
