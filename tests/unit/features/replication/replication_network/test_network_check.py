"""What `doctor` says about the replication network, and which of its addresses probes and filters get."""

import msgspec

from girginosvm.core.host.probes import ProbePath
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.monitoring.diagnostics.facts import Facts, Situation
from girginosvm.features.monitoring.diagnostics.replication_network_checks import check_replication_network
from girginosvm.features.network.network.node_addresses import all_node_addresses
from girginosvm.features.replication.liveness.watched_nodes import probe_paths
from girginosvm.features.replication.replication_network.commands import ReportReplicationAddress
from tests.support.feature_engine import FACTS
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members


def check(engine, address):
    situation = Situation(engine.reader, FIRST, engine.now_ms, Facts(replication_address=address))
    return [(result.state, result.says) for result in check_replication_network(situation)]


def test_missing_address_and_nodes_outside_the_network_are_named(engine):
    create_members(engine)
    assert check(engine, "") == []
    assert "is not an address of this host" in check(engine, "10.20.0.1")[0][1]
    facts = msgspec.structs.replace(FACTS, addresses=("10.20.0.1",))
    engine.run(ReportNode(node=FIRST, name="first", facts=facts), node=FIRST)
    for node, address in ((FIRST, "10.20.0.1"), (SECOND, "10.20.0.2"), (THIRD, "2001:db8::3")):
        engine.run(ReportReplicationAddress(node=node, address=address), node=node)
    assert check(engine, "10.20.0.1")[0][1].endswith(": third")
    paths = probe_paths(engine.reader, FIRST)
    assert (paths[SECOND][1:], paths[THIRD][1:]) == ((ProbePath("10.20.0.1", "10.20.0.2"),), ())
    engine.run(ReportReplicationAddress(node=THIRD, address="10.20.0.3"), node=THIRD)
    assert check(engine, "10.20.0.1")[0][0] == "ok"
    assert "10.20.0.3" in all_node_addresses(engine.reader)
