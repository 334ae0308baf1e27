"""The choice of the network over which VMs leave a node."""

from types import SimpleNamespace

import pytest

from girginosvm.features.cluster.node.queries import ListNodes
from girginosvm.features.replication.replication_network.migration_network import (
    SetMigrationNetwork,
    migration_network_of,
)
from tests.support.member_records import FIRST, SECOND
from tests.support.replica_records import create_members


@pytest.mark.parametrize("setting", ["cluster", "replication"])
def test_choice_goes_before_the_setting_of_its_node_until_it_is_removed(engine, setting):
    def used_by(node):
        context = SimpleNamespace(node=node, settings=SimpleNamespace(migration_network=setting))
        return migration_network_of(engine.reader, context)

    def listed():
        return {node.id: node.migration_network for node in ListNodes().fetch(engine.reader).items}[FIRST]

    create_members(engine)
    for network in ("replication", "cluster"):
        engine.run(SetMigrationNetwork(node=FIRST, network=network))
        assert (listed(), used_by(FIRST), used_by(SECOND)) == (network, network, setting)
    engine.run(SetMigrationNetwork(node=FIRST, network="default"))
    assert (listed(), used_by(FIRST)) == ("", setting)
