"""The ports between nodes are closed only when all nodes report all their addresses."""

from contextlib import closing

import pytest

from girginosvm.features.network.network.load_desired import load_management
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import SECOND, add_member


@pytest.mark.parametrize(("level", "raft_port"), [(2, 0), (3, 1995)])
def test_ports_between_nodes_stay_open_during_an_upgrade(tmp_path, level, raft_port):
    with closing(Engine(level=level)) as engine:
        add_member(engine, SECOND, "n2")
        management, _ = load_management(engine.reader, ReconcilerHarness(engine, tmp_path).context)
        assert management.raft_port == raft_port
