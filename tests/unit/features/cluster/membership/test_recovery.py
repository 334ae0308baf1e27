"""After a recovery: lost members, the data of their hosts, and hosts that return."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from girginosvm.core.errors import Conflict, Forbidden, InUse, NotFound
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.parsing.units import GIB
from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.access.center.queries import ShowCenters
from girginosvm.features.access.center.service import list_centers
from girginosvm.features.administration.cluster.commands import RecordRecovery
from girginosvm.features.administration.cluster.responses import LostMember
from girginosvm.features.administration.join.admission import AdmitMember
from girginosvm.features.cluster.membership import service
from girginosvm.features.cluster.membership.commands import ReportMember, SetLeaderPreference
from girginosvm.features.cluster.membership.join_tokens import RecordJoinToken
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.membership.responses import ImportedVm, NodeInventory
from girginosvm.features.cluster.node.commands import BeginMaintenance, CordonNode, ReportNode, SetFailureDomain
from girginosvm.features.cluster.node.queries import ListNodes, ShowNode
from girginosvm.features.storage.image.commands import RecordImage
from tests.support.feature_engine import FACTS, Engine
from tests.support.member_records import FIRST, SECOND, THIRD, VM_ADDRESS, VM_ID, VM_MAC, add_member, import_vm

CENTER_URL = "https://center.example.net:1997"
RECOVERY = RecordRecovery(
    member=FIRST,
    recovery="44444444-2222-7333-8444-555555555555",
    gone=(LostMember(SECOND, "m2"),),
    last_index=9,
    last_term=2,
    proof="burnt",
)


@pytest.fixture
def recovered(engine: Engine) -> Engine:
    """m1 was recovered without m2, which has a VM, is a center, and leads last."""
    engine.furnish()
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    engine.run(PromoteCenter(node=SECOND, public_url=CENTER_URL))
    engine.run(SetLeaderPreference(node=SECOND, order="last"))
    engine.run(import_vm(SECOND), node=SECOND)
    engine.run(RECOVERY, node=FIRST)
    return engine


def admit(engine: Engine, name: str, *vms: str, member: str = THIRD, token_hash: str = "e" * 64) -> Any:
    """Admit the host of m2 under another member id, with these VMs."""
    engine.run(RecordJoinToken(token_hash=token_hash))
    inventory = NodeInventory(
        vms=tuple(ImportedVm(vm, "shop", "default", (VM_MAC,), (("default", VM_ADDRESS),)) for vm in vms)
    )
    return engine.run(
        AdmitMember(
            token_hash=token_hash,
            member=member,
            name=name,
            address="192.0.2.2:1995",
            api="192.0.2.2:1996",
            brought=inventory,
            level=HIGHEST_SUPPORTED,
        )
    )


def list_vms(engine: Engine) -> list[tuple[str, str]]:
    return [(row["name"], row["node"]) for row in engine.rows("SELECT name, node FROM vm ORDER BY name")]


def test_lost_member_is_removed_and_its_vms_stay(recovered: Engine) -> None:
    assert [row.id for row in service.members(recovered.reader)] == [FIRST]
    assert service.membership_of(recovered.reader, SECOND) == "gone"
    assert service.removal_reason(recovered.reader, SECOND) == service.LOST_IN_RECOVERY
    assert list_vms(recovered) == [("shop", SECOND)]
    states = {row.name: row.state for row in ListNodes().fetch(recovered.reader).items}
    assert (states["m1"], states["m2"]) == ("ready", "silent")
    assert service.needs_ca_rotation(recovered.reader)
    with pytest.raises(Forbidden, match="was removed from this cluster"):
        add_member(recovered, SECOND, "m2")


def test_data_of_lost_member_is_deleted_by_its_removal(recovered: Engine) -> None:
    assert service.resolve(recovered.reader, "m2") == SECOND
    with pytest.raises(InUse, match="node m2: it has these VMs: shop"):
        recovered.run(RemoveMember(member=SECOND))
    assert recovered.run(RemoveMember(member=SECOND, lost=True)) == {"member": SECOND, "name": "m2", "lost": ["shop"]}
    assert list_vms(recovered) == []
    assert service.resolve(recovered.reader, "m2") is None
    with pytest.raises(NotFound):
        recovered.run(RemoveMember(member=SECOND, lost=True))


def test_returning_host_with_all_vms_replaces_lost_node(recovered: Engine) -> None:
    admit(recovered, "m2", VM_ID)
    assert list_vms(recovered) == []  # until the node imports them
    add_member(recovered, THIRD, "m2")
    recovered.run(import_vm(THIRD), node=THIRD)
    assert list_vms(recovered) == [("shop", THIRD)]
    assert service.resolve(recovered.reader, "m2") == THIRD


def test_returning_host_keeps_settings_after_interrupted_join(recovered: Engine) -> None:
    """It was admitted twice, each time under another id. Whether it votes again is up to the leader."""
    recovered.run(SetFailureDomain(node=SECOND, domain="rack2"))
    recovered.run(CordonNode(node=SECOND))
    recovered.run(BeginMaintenance(node=SECOND))
    admit(recovered, "m2", VM_ID)
    final_id = THIRD.replace("3", "4")
    admit(recovered, "m2", member=final_id, token_hash="f" * 64)
    recovered.run(
        ReportMember(member=final_id, name="m2", address="192.0.2.2:1995", api="192.0.2.2:1996"), node=final_id
    )
    recovered.run(ReportNode(node=final_id, name="m2", facts=FACTS), node=final_id)
    node = ShowNode(node=final_id).fetch(recovered.reader)
    assert (node.domain, [cordon.holder for cordon in node.cordons]) == ("rack2", ["maintenance", "person"])
    assert recovered.rows("SELECT node FROM node_domain") == [{"node": final_id}]
    assert [(row.id, row.lead) for row in service.members(recovered.reader) if row.name == "m2"] == [(final_id, "last")]
    (center,) = ShowCenters().fetch(recovered.reader).items
    assert (center.node, center.state, center.public_url) == (final_id, "opening", CENTER_URL)


def test_recovery_event_names_lost_center(engine: Engine) -> None:
    engine.furnish()
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    engine.run(PromoteCenter(node=SECOND, public_url=CENTER_URL))
    engine.run(RECOVERY, node=FIRST)
    (text,) = engine.event_texts("cluster.recovered")
    assert "Centers that are closed until their hosts return: m2." in text
    assert ShowCenters().fetch(engine.reader).items == []
    assert [center.node for center in list_centers(engine.reader)] == [SECOND]


def test_settings_of_lost_host_are_deleted_by_its_removal(recovered: Engine) -> None:
    recovered.run(RemoveMember(member=SECOND, lost=True))
    admit(recovered, "m2")
    assert ShowCenters().fetch(recovered.reader).items == []
    assert list_centers(recovered.reader) == ()
    assert [row.lead for row in service.members(recovered.reader) if row.name == "m2"] == [""]


def test_returning_host_without_its_vms_is_refused_with_next_step(recovered: Engine) -> None:
    with pytest.raises(Conflict, match=r"VMs on the lost node m2.*: shop;.*cluster remove m2 --lost"):
        admit(recovered, "m2")
    assert list_vms(recovered) == [("shop", SECOND)]


def test_other_host_does_not_replace_lost_node(recovered: Engine) -> None:
    with pytest.raises(Conflict, match="already has a VM named shop") as caught:
        admit(recovered, "m3", VM_ID)
    assert VM_MAC in caught.value.detail
    assert VM_ADDRESS in caught.value.detail


def test_present_node_is_not_replaced(recovered: Engine) -> None:
    with pytest.raises(Conflict, match="already has a node named m1"):
        admit(recovered, "m1", VM_ID)


def test_imported_image_with_known_id_adds_a_copy(recovered: Engine) -> None:
    (tiny,) = recovered.rows("SELECT * FROM image")
    record = RecordImage(
        name="tiny",
        node=THIRD,
        source="upload",
        sha256="0" * 64,
        size_bytes=1,
        virtual_bytes=GIB,
        format="qcow2",
        state="ready",
        id=tiny["id"],
    )
    for _ in range(2):
        assert recovered.run(record, node=THIRD) == {"image": tiny["id"]}
    copies = recovered.rows("SELECT node, state FROM image_copy WHERE image = ? ORDER BY node", tiny["id"])
    assert (THIRD, "ready") in [(row["node"], row["state"]) for row in copies]
    with pytest.raises(Conflict, match="an image named tiny already exists"):
        recovered.run(msgspec.structs.replace(record, sha256="1" * 64), node=THIRD)
