"""The place of a node sets its failure domain, unless a user has chosen one."""

import pytest

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.features.administration.dcim.device_commands import AddDevice, ChangeDevice, RemoveDevice
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.names import find_site_id
from girginosvm.features.administration.dcim.queries import ShowDevice
from girginosvm.features.administration.dcim.rack_commands import ChangeRack
from girginosvm.features.administration.dcim.site_commands import ChangeSite
from girginosvm.features.administration.dcim.votes import next_voter
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.cluster.node.commands import ReportNode, SetFailureDomain
from girginosvm.features.registry import REGISTRY
from tests.support.feature_engine import ADMIN, FACTS, NODE
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, SECOND, THIRD, add_member

FOURTH = FIRST.replace(FIRST[0], "4")


def test_domain_follows_the_device_the_rack_and_the_site(engine, racks):
    added = engine.run(AddDevice(rack=racks.rack("R1"), node="first"))
    assert added["failure_domains"] == racks.domains() == {"first": "dc1/R1"}
    for command, domains in (
        (ChangeDevice(device=added["id"], rack=racks.rack("R2")), {"first": "dc1/R2"}),
        (ChangeRack(rack=racks.rack("R2"), name="R3"), {"first": "dc1/R3"}),
        (ChangeSite(site=find_site_id(engine.reader, "dc1"), name="İst 1"), {"first": "İst 1/R3"}),
        (ChangeRack(rack=racks.rack("R2"), site="dc2"), {"first": "dc2/R3"}),
        (ChangeDevice(device=added["id"], node="second"), {"second": "dc2/R3"}),
        (RemoveDevice(device=added["id"]), {}),
    ):
        engine.run(command)
        assert racks.domains() == domains, command


def test_chosen_domain_stays_until_it_is_cleared(engine, racks):
    racks.place(first="R1")
    engine.run(SetFailureDomain(node=FIRST, domain="dc1/R1"))
    engine.run(SetFailureDomain(node=SECOND, domain="feed-a"))
    racks.place(second="R1")
    engine.run(ChangeRack(rack=racks.rack("R1"), name="R2"))
    assert racks.domains() == {"first": "dc1/R1", "second": "feed-a"}
    assert engine.run(SetFailureDomain(node=SECOND, domain=""))["domain"] == "dc1/R2"
    engine.run(RemoveDevice(device=racks.device("second")))
    assert racks.domains() == {"first": "dc1/R1"}


def test_renamed_node_keeps_its_place(engine, racks):
    racks.place(h1="R1")
    engine.run(ReportNode(node=NODE, name="renamed", facts=FACTS))
    engine.run(ChangeRack(rack=racks.rack("R1"), name="R2"))
    assert racks.domains() == {"renamed": "dc1/R2"}


def test_device_outlasts_its_node_and_gives_its_place_to_the_next_of_that_name(engine, racks):
    racks.place(third="R1")
    engine.run(RemoveMember(member=THIRD))
    assert ShowDevice(device=racks.device("third")).fetch(engine.reader).state == "absent"
    engine.run(ChangeDevice(device=racks.device("third"), rack=racks.rack("R2"), node="third"))
    add_member(engine, FOURTH, "third")
    assert racks.domains() == {"third": "dc1/R2"}


def test_change_that_would_move_a_vote_is_known_beforehand(engine, racks):
    def voter_after(command):
        layout = Layout(engine.reader)
        command.change(layout)
        return next_voter(layout)

    add_member(engine, FOURTH, "fourth")
    engine.run(ReportVoters(voters=(FIRST, SECOND, THIRD)))
    racks.place(first="R1")
    assert voter_after(AddDevice(rack=racks.rack("R2"), node="second")) == ""
    assert voter_after(AddDevice(rack=racks.rack("R1"), node="fourth")) == ""
    assert voter_after(AddDevice(rack=racks.rack("R1"), node="second")) == "fourth"
    assert racks.domains() == {"first": "dc1/R1"}
    engine.run(SetFailureDomain(node=SECOND, domain="own"))
    assert voter_after(AddDevice(rack=racks.rack("R1"), node="second")) == ""


async def test_change_that_moves_a_vote_needs_consent(engine, racks, tmp_path):
    add_member(engine, FOURTH, "fourth")
    engine.run(ReportVoters(voters=(FIRST, SECOND, THIRD)))
    racks.place(first="R1", second="R2")
    context, check = ReconcilerHarness(engine, tmp_path).context, REGISTRY.handlers(ChangeDevice)[ChangeDevice]
    move = {"device": racks.device("second"), "rack": racks.rack("R1")}
    with pytest.raises(SafetyCheckFailed, match="a vote to fourth"):
        await check(context, ChangeDevice(**move), ADMIN)
    engine.run(await check(context, ChangeDevice(**move, move_votes=True), ADMIN))
    assert racks.domains() == {"first": "dc1/R1", "second": "dc1/R1"}
