"""Keys of removed nodes: they are reported until every member uses a newer CA."""

from __future__ import annotations

import pytest

from girginosvm.daemon.cluster.service import old_keys_problem
from girginosvm.features.cluster.membership.ca_rotation import AdvanceCaRotation, OfferCa, ReportCaTrust, StoreCa
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.membership.service import OldKeys, old_keys
from girginosvm.features.cluster.node.commands import ReportNode, ReportReachability
from tests.support.feature_engine import FACTS, Engine
from tests.support.member_records import FIRST, SECOND, THIRD, add_member


@pytest.fixture
def three(engine: Engine) -> Engine:
    engine.furnish()
    engine.run(StoreCa(certificate="PEM1", key="sealed:1:a"))
    for node, name in ((FIRST, "m1"), (SECOND, "m2"), (THIRD, "m3")):
        add_member(engine, node, name)
        engine.run(ReportCaTrust(member=node, trusts=1, shows=1), node=node)
    return engine


def test_old_keys_are_empty_without_removed_node(three: Engine) -> None:
    assert old_keys(three.reader) == OldKeys()


def test_old_keys_name_removed_node_until_every_member_uses_new_ca(three: Engine) -> None:
    three.run(RemoveMember(member=SECOND))
    assert old_keys(three.reader) == OldKeys(("m2",))
    three.run(OfferCa(certificate="PEM2", ca_key="sealed:1:b", cluster_key="sealed:1:c"))
    assert old_keys(three.reader) == OldKeys(("m2",), ("m1", "m3"))
    three.run(ReportCaTrust(member=FIRST, trusts=2, shows=1), node=FIRST)
    assert old_keys(three.reader) == OldKeys(("m2",), ("m3",))
    three.run(ReportCaTrust(member=THIRD, trusts=2, shows=1), node=THIRD)
    three.run(AdvanceCaRotation(generation=2, phase="used"))
    three.run(ReportCaTrust(member=FIRST, trusts=2, shows=2), node=FIRST)
    assert old_keys(three.reader) == OldKeys(("m2",), ("m3",))
    three.run(ReportCaTrust(member=THIRD, trusts=2, shows=2), node=THIRD)
    three.run(AdvanceCaRotation(generation=2, phase="alone"))
    assert old_keys(three.reader) == OldKeys()


def test_removal_names_unreachable_members_that_delay_the_rotation(three: Engine) -> None:
    three.run(ReportNode(node=THIRD, name="m3", facts=FACTS), node=THIRD)
    three.run(ReportReachability(node=THIRD, away=True), node=FIRST)
    assert three.run(RemoveMember(member=SECOND))["keys_wait"] == ["m3"]


def test_old_keys_problem_names_removed_node_and_delaying_member() -> None:
    (problem,) = old_keys_problem(OldKeys(("m2",), ("m3",)))
    assert "keys of the removed node m2" in problem
    assert "cluster remove m3 --lost" in problem
    assert old_keys_problem(OldKeys(("m2",))) == []
