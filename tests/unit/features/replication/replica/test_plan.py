"""The steps for the replicated disks of one VM on one node."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from girginosvm.core.host.leases import LeaseSpec, ObservedLease
from girginosvm.core.host.replica_types import ObservedPeer, ObservedReplica, ReplicaNode, ReplicaSpec
from girginosvm.features.replication.protection.plan import (
    ConfirmTakeover,
    CutOffOldNode,
    EndProtection,
    ResumeWrites,
    SetFencing,
    SetLease,
)
from girginosvm.features.replication.replica.failures import Failure
from girginosvm.features.replication.replica.plan import (
    AllowTwoPrimaries,
    ConfirmKept,
    Demote,
    DesiredReplica,
    Ensure,
    LocalState,
    Promote,
    Reconnect,
    Remove,
    SkipFirstSync,
    TakeDown,
    plan,
)

SPEC = ReplicaSpec(
    vm="v",
    node="n1",
    nodes=(ReplicaNode("n1", 0, "192.0.2.1"), ReplicaNode("n2", 1, "192.0.2.2")),
    port=7789,
    secret="s",
    disks=(),
)
DESIRED = DesiredReplica(
    spec=SPEC,
    pools=(),
    name="web01",
    is_removed=False,
    is_kept=False,
    has_vm=True,
    secret="s",
    is_new=False,
    is_known=True,
    was_detached=False,
    attempt=0,
    discarded_node="",
    wants_protection=False,
    is_protected=False,
    epoch=0,
    lease=LeaseSpec(vm="v", role="none", address="", peer_address="", secret="", taps=(), wait_ms=20_000),
    is_forced=False,
)
NOW_MS = 60_000
IN_SYNC = ObservedPeer(node="n2", connection="connected", disk="up-to-date")


def steps(peer: ObservedPeer = IN_SYNC, *, primary: bool = False, disk: str = "up-to-date", **desired: Any) -> Any:
    """The steps of a resource that is up and has the present specification."""
    observed = ObservedReplica(vm="v", primary=primary, disk=disk, peers=(peer,), has_failed=disk == "missing")
    state = LocalState(applied=SPEC, two_primaries=desired.pop("allowed", False), attempt=0, applied_attempt=0)
    return plan(msgspec.structs.replace(DESIRED, **desired), observed, ObservedLease(), state, NOW_MS)


def peer(**fields: Any) -> ObservedPeer:
    return msgspec.structs.replace(IN_SYNC, **fields)


def test_resource_that_is_down_or_changed_is_brought_up() -> None:
    assert plan(DESIRED, None, ObservedLease(), LocalState(), NOW_MS) == (Ensure(),)
    running = ObservedReplica(vm="v", primary=True, disk="up-to-date", peers=(IN_SYNC,))
    assert plan(DESIRED, running, ObservedLease(), LocalState(), NOW_MS) == (Ensure(),)
    moving = msgspec.structs.replace(DESIRED, is_moving=True)
    assert plan(moving, running, ObservedLease(), LocalState(attempt=0), NOW_MS) == (AllowTwoPrimaries(True),)


def test_node_of_vm_becomes_primary_with_current_data_only() -> None:
    assert steps() == (EndProtection(True), Promote(False))
    assert steps(primary=True) == ()
    for disk in ("inconsistent", "outdated", "missing"):
        assert steps(disk=disk) == ()
        assert steps(disk=disk, is_forced=True) == (EndProtection(True), Promote(True))


def test_first_sync_is_skipped_for_new_disks_only() -> None:
    empty = peer(disk="inconsistent")
    assert steps(empty, disk="inconsistent", is_new=True) == (SkipFirstSync(),)
    assert steps(empty, disk="inconsistent") == ()
    assert steps(peer(disk="up-to-date"), disk="inconsistent", is_new=True) == ()
    assert steps(peer(disk="inconsistent", connection="connecting"), disk="inconsistent", is_new=True) == ()


def test_migration_takes_new_addresses_only_while_nothing_depends_on_the_connection() -> None:
    spec = msgspec.structs.replace(SPEC, nodes=(ReplicaNode("n1", 0, "10.20.0.1"), ReplicaNode("n2", 1, "10.20.0.2")))
    moving: dict[str, Any] = {"spec": spec, "is_moving": True}
    assert steps(primary=True, **moving) == (Ensure(),)
    assert steps(peer(primary=True), primary=True, allowed=True, **moving) == ()
    for disk in ("missing", "inconsistent"):
        assert Ensure() not in steps(primary=True, disk=disk, **moving)
        assert Ensure() not in steps(peer(primary=True, disk=disk), has_vm=False, **moving)


def test_two_primaries_end_after_one_of_them_was_demoted() -> None:
    both = peer(primary=True)
    assert steps(both, primary=True, has_vm=False, allowed=True) == (Demote(),)
    assert steps(both, primary=True, allowed=True) == ()
    assert steps(primary=True, allowed=True) == (AllowTwoPrimaries(False),)


@pytest.mark.parametrize("discards", [True, False])
def test_separated_copies_are_connected_once_for_each_request(discards: bool) -> None:
    off = peer(connection="off", disk="unknown")
    assert steps(off, primary=True) == ()
    assert steps(off, has_vm=False, attempt=1, discarded_node="n1" if discards else "") == (Reconnect(discards),)
    assert steps(has_vm=False, attempt=1) == ()


def test_removal_comes_before_everything_else() -> None:
    assert steps(is_removed=True, has_vm=False, primary=True) == (Remove(),)


def test_promotion_waits_until_no_lease_of_the_other_node_can_be_left() -> None:
    observed, state = (
        ObservedReplica(vm="v", primary=False, disk="up-to-date"),
        LocalState(applied=SPEC, two_primaries=False),
    )
    granting = ObservedLease(spec=msgspec.structs.replace(DESIRED.lease, role="grant"))
    assert plan(DESIRED, observed, granting, state, NOW_MS) == (SetLease("none"),)
    assert plan(DESIRED, observed, ObservedLease(granted_until_ms=NOW_MS + 1), state, NOW_MS) == ()
    assert plan(DESIRED, observed, ObservedLease(), state, 19_999) == ()  # one from before the boot
    assert plan(DESIRED, observed, ObservedLease(), state, 20_000) == (EndProtection(False), Promote(False))


def test_rebooted_node_continues_alone_unless_its_disk_has_missed_writes() -> None:
    away = peer(connection="connecting", disk="unknown")
    assert steps(away, disk="consistent") == (EndProtection(False), Promote(True))
    assert steps(away, disk="consistent", was_detached=True) == steps(away, was_detached=True) == ()


def test_lease_is_lifted_after_the_entry_and_before_the_slow_change_of_drbd() -> None:
    desired = msgspec.structs.replace(DESIRED, wants_protection=True, is_protected=True)
    observed = ObservedReplica(vm="v", primary=True, disk="up-to-date", peers=(IN_SYNC,), fencing=True)
    old = ObservedLease(spec=msgspec.structs.replace(DESIRED.lease, role="enforce"), renewed_ms=NOW_MS - 8000)
    expected = (EndProtection(True), ResumeWrites(), SetLease("request"), SetFencing(False))
    assert plan(desired, observed, old, LocalState(applied=SPEC), NOW_MS) == expected


@pytest.mark.parametrize(
    ("requested", "attempt", "failure", "attaches"),
    [
        (False, 1, Failure.ERROR, False),  # a failover or a migration has raised the attempt
        (True, 1, Failure.ERROR, True),
        (True, 0, Failure.ERROR, False),  # it has failed again
        (None, 1, Failure.ERROR, True),  # below feature level 3
        (None, 0, Failure.ERROR, False),
        (False, 0, Failure.FULL, False),
        (False, 0, Failure.WAS_FULL, True),
    ],
)
def test_failed_copy_is_attached_once_for_each_request_or_when_there_is_space(
    requested: bool | None, attempt: int, failure: Failure, attaches: bool
) -> None:
    desired = msgspec.structs.replace(DESIRED, attach_requested=requested, attempt=attempt)
    observed = ObservedReplica(vm="v", primary=True, disk="missing", peers=(IN_SYNC,), has_failed=True)
    state = LocalState(two_primaries=False, applied_attempt=0, failure=failure)
    assert plan(desired, observed, ObservedLease(), state, NOW_MS) == ((Ensure(),) if attaches else ())


def test_vm_with_one_failed_disk_writes_alone_to_the_others_only_in_order_to_stop() -> None:
    away = (peer(connection="connecting", disk="unknown"),)
    observed = ObservedReplica(
        vm="v", primary=True, disk="missing", peers=away, fencing=True, suspended=True, has_failed=True
    )
    lease = ObservedLease(spec=msgspec.structs.replace(DESIRED.lease, role="enforce"))
    state = LocalState(applied=SPEC, two_primaries=False, attempt=0, applied_attempt=0)
    for is_stopping, expected in ((False, ()), (True, (EndProtection(False), ResumeWrites()))):
        desired = msgspec.structs.replace(DESIRED, is_protected=True, is_stopping=is_stopping)
        assert plan(desired, observed, lease, state, NOW_MS) == expected


def test_copy_that_has_had_an_error_is_not_confirmed_by_a_secondary_without_a_disk() -> None:
    assert steps(peer(disk="missing"), was_detached=True) == ()
    assert steps(was_detached=True) == (EndProtection(True), Promote(False))


def test_other_copy_of_deleted_vm_is_released_only_by_a_copy_that_has_all_data() -> None:
    deleted = {"is_removed": True, "has_vm": False, "other_waits": True}
    away, split = peer(connection="connecting", disk="unknown"), peer(connection="off", disk="unknown")
    assert steps(**deleted) == steps(away, primary=True, **deleted) == (ConfirmKept(True), Remove())
    for doubtful in (steps(away, **deleted), steps(split, primary=True, **deleted), steps(disk="missing", **deleted)):
        assert doubtful == (ConfirmKept(False), Remove())
    assert steps(is_removed=True, has_vm=False, waits_for_other=True) == ()


def takeover_steps(role: Any = "none", until_ms: int = 0, other: ObservedPeer = IN_SYNC, **fields: Any) -> Any:
    """The steps of a node at feature level 3 whose interfaces are closed, and whose last grant ends at ``until_ms``."""
    primary, disk = fields.pop("primary", False), fields.pop("disk", "up-to-date")
    observed = ObservedReplica(vm="v", primary=primary, disk=disk, peers=(other,), was_connected=True)
    lease = ObservedLease(
        spec=msgspec.structs.replace(DESIRED.lease, role=role, closed=True), granted_until_ms=until_ms
    )
    desired = msgspec.structs.replace(DESIRED, closes_interfaces=True, **fields)
    return plan(desired, observed, lease, LocalState(applied=SPEC, two_primaries=False, applied_attempt=0), NOW_MS)


def test_takeover_is_one_task_that_disconnects_only_a_current_copy_from_a_primary() -> None:
    taken = {"is_taken_over": True, "discarded_node": "n2"}
    expected = (SetLease("none", closed=True), ConfirmTakeover(), CutOffOldNode(), Promote(False))
    assert takeover_steps("grant", other=peer(primary=True), **taken) == expected
    assert takeover_steps(until_ms=NOW_MS + 1, **taken) == (ConfirmTakeover(), Promote(False))
    off = peer(connection="off", disk="unknown")
    assert takeover_steps(until_ms=NOW_MS + 1, other=off, disk="inconsistent", **taken) == (Reconnect(False),)
    assert CutOffOldNode() not in takeover_steps(until_ms=NOW_MS + 1, other=peer(primary=True))  # by a user


def test_interfaces_open_when_the_node_has_stopped_granting_and_its_last_grant_has_ended() -> None:
    assert takeover_steps("grant", primary=True) == (SetLease("none", closed=True),)
    assert takeover_steps(until_ms=NOW_MS + 1, primary=True) == ()
    assert takeover_steps(primary=True, stale_after_ms=NOW_MS + 1) == ()  # just after a boot
    assert takeover_steps(until_ms=NOW_MS, primary=True) == (SetLease("none"),)


def test_removal_opens_first_unless_an_old_guest_may_be_left() -> None:
    """DRBD may fail to go down, and the VM can then migrate to this node, or its addresses go to other VMs."""
    assert takeover_steps(is_removed=True, has_vm=False) == (SetLease("none"), Remove())
    assert takeover_steps(is_removed=True, has_vm=False, primary=True) == (Remove(),)
    assert takeover_steps(until_ms=NOW_MS + 1, is_removed=True, primary=True) == ()


def with_peer(node: ReplicaNode) -> ReplicaSpec:
    return msgspec.structs.replace(SPEC, nodes=(SPEC.nodes[0], node))


@pytest.mark.parametrize(("is_restorable", "step"), [(True, TakeDown()), (False, Remove())])
def test_replaced_copy_stays_up_while_it_is_connected(is_restorable: bool, step: Any) -> None:
    replaced = {"has_vm": False, "is_removed": True, "is_replaced": True, "is_restorable": is_restorable}
    assert steps(**replaced) == ()
    assert steps(ObservedPeer(node="n2", connection="connecting"), **replaced) == (step,)


def test_primary_leaves_a_replaced_copy_only_while_its_own_is_up_to_date() -> None:
    spec = with_peer(ReplicaNode("n3", 1, "192.0.2.3"))
    assert steps(primary=True, spec=spec) == (Ensure(),)
    assert steps(primary=True, spec=spec, disk="inconsistent") == ()
    assert steps(primary=True, spec=spec, disk="missing", attempt=1) == ()


@pytest.mark.parametrize(("disk", "expected"), [("up-to-date", (Ensure(),)), ("missing", ())])
def test_secondary_keeps_its_address_while_the_primary_depends_on_it(disk: str, expected: Any) -> None:
    peer = ObservedPeer(node="n2", connection="connected", primary=True, disk=disk)
    assert steps(peer, has_vm=False, spec=with_peer(ReplicaNode("n2", 1, "10.20.0.2"))) == expected
