"""The preview of what the cluster loses when a node leaves or is removed."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.core.errors import InUse, NotFound, SafetyCheckFailed
from girginosvm.daemon.cluster.leave import check_can_leave
from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.cluster.membership import removal_preview, responses
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.commands import DrainMember
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND, VM_ADDRESS, add_member, import_vm

VOTERS = frozenset({"m1", "m2", "m3"})
VIEW = ClusterView(
    node="m1",
    rows=tuple(MemberRow(f"m{n}", f"host{n}", "", "", "member", witness=False) for n in (1, 2, 3)),
    voters=VOTERS,
    reachable=VOTERS,
)


@pytest.fixture
def two(engine: Engine) -> Engine:
    """m2 has a VM with an address and the only copy of an image, and is a center."""
    engine.furnish()
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    engine.run(import_vm(SECOND), node=SECOND)
    (row,) = engine.rows("SELECT id FROM vm")
    engine.run(ReportVm(vm=row["id"], node=SECOND, state="running", observed_generation=4), node=SECOND)
    image = RecordImage(
        name="own",
        node=SECOND,
        source="upload",
        sha256="1" * 64,
        size_bytes=1,
        virtual_bytes=1,
        format="qcow2",
        state="ready",
    )
    engine.run(image, node=SECOND)
    engine.run(PromoteCenter(node=SECOND, public_url="https://center.example.net:1997"))
    return engine


def test_removal_impact_lists_vms_addresses_images_and_center(two: Engine) -> None:
    impact = removal_preview.removal_impact(two.reader, SECOND)
    assert impact.machines == [responses.LostVm("shop", "running", [VM_ADDRESS])]
    assert (impact.images, impact.center, impact.disks) == (["own"], "https://center.example.net:1997", [])
    assert removal_preview.removal_impact(two.reader, FIRST) == removal_preview.RemovalImpact("", [], [], [])


def test_removal_impact_lists_retained_disks(two: Engine) -> None:
    vm = two.rows("SELECT id FROM vm")[0]["id"]
    two.run(DestroyVm(vm=vm, force=True))
    two.run(ReportVm(vm=vm, node=SECOND, state="gone", observed_generation=5), node=SECOND)
    assert removal_preview.removal_impact(two.reader, SECOND).disks == ["/srv/shop-0.qcow2"]


@pytest.mark.parametrize(
    ("node", "lost", "problem"),
    [(SECOND, False, InUse), (SECOND, True, None), (FIRST, False, None), ("x", True, NotFound)],
)
def test_preview_of_removal_agrees_with_removal(two: Engine, node: str, lost: bool, problem: Any) -> None:
    text = removal_preview.error_text(
        lambda: removal_preview.check_removable(two.reader, REGISTRY.holdings, node, lost=lost)
    )
    assert bool(text) == bool(problem)
    if problem is None:
        two.run(RemoveMember(member=node, lost=lost))
        assert two.rows("SELECT 1 FROM member WHERE id = ?", node) == []
    else:
        with pytest.raises(problem) as caught:
            two.run(RemoveMember(member=node, lost=lost))
        assert text.startswith(f"{caught.value.detail} ({caught.value.code})")


def test_check_removable_refuses_last_member(engine: Engine) -> None:
    engine.furnish()
    add_member(engine, FIRST, "m1")
    with pytest.raises(SafetyCheckFailed):
        removal_preview.check_removable(engine.reader, REGISTRY.holdings, FIRST, lost=True)


@pytest.mark.parametrize(
    ("reachable", "text"),
    [
        (VOTERS, "2 of 3 voting nodes remain, 2 of them reachable: the cluster keeps its quorum"),
        ({"m1", "m3"}, "2 of 3 voting nodes remain, 2 of them reachable: the cluster keeps its quorum"),
        (
            {"m1", "m2"},
            "2 of 3 voting nodes remain, 1 of them reachable: the cluster would lose its quorum, so the "
            "node keeps its vote until more of them are reachable",
        ),
    ],
)
def test_describe_vote_counts_remaining_voters(reachable: set[str], text: str) -> None:
    assert removal_preview.describe_vote(VIEW, "m2", reachable) == text


def test_describe_vote_of_observer() -> None:
    assert removal_preview.describe_vote(VIEW, "m4", VOTERS) == "no change: it is not a voting node"


def test_describe_key_change_names_unreachable_members() -> None:
    assert "waits" not in removal_preview.describe_key_change(VIEW, "m2", {"m1", "m3"})
    assert removal_preview.describe_key_change(VIEW, "m2", {"m1"}).endswith("waits for host3, unreachable now")


def test_assumed_reachable_follows_the_leader_for_unmonitored_members() -> None:
    """An observer has no connection to other observers; the leader reports whether they are reachable."""
    view = ClusterView(node="m1", reachable=frozenset({"m1", "m2"}), not_monitored=frozenset({"m3"}))
    assert view.assumed_reachable(frozenset()) == {"m1", "m2", "m3"}
    assert view.assumed_reachable({"m3"}) == {"m1", "m2"}


def test_check_can_leave_refuses_last_undrained_member(engine: Engine) -> None:
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    assert not check_can_leave(engine.reader, FIRST, removed=False)
    engine.run(DrainMember(node=SECOND))
    with pytest.raises(SafetyCheckFailed) as refused:
        check_can_leave(engine.reader, FIRST, removed=False)
    assert refused.value.code == "last-member"
    assert "are drained (m2)" in refused.value.detail
    assert not check_can_leave(engine.reader, SECOND, removed=False)
