"""Decides the next steps for the replicated disks of one VM on one node, from desired and observed state. Pure.

The steps of ``protection/plan.py`` come first. This module adds those that concern the copies of DRBD.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.leases import ObservedLease
from girginosvm.core.host.replica_types import ObservedReplica, ReplicaSpec
from girginosvm.features.replication.protection import plan as protection
from girginosvm.features.replication.replica.failures import Failure
from girginosvm.features.replication.replica.fence import as_fence

# After a power failure of both hosts, the one that boots first waits this long for the other one, unless it
# waits without a limit (``waits_for_last_write``).
BOOT_WAIT_S: Final = 120


class Ensure(msgspec.Struct, frozen=True):
    """Create the volumes of a new copy, and bring the resource up or change it."""


class TakeDown(msgspec.Struct, frozen=True):
    """Take the resource down, so that DRBD forgets which data it has last used."""


class AllowTwoPrimaries(msgspec.Struct, frozen=True):
    """Allow or forbid two primaries. They are needed at the end of a migration, when both QEMUs have the disks open."""

    allowed: bool


class SkipFirstSync(msgspec.Struct, frozen=True):
    """Declare the new, empty copies equal."""


class Promote(msgspec.Struct, frozen=True):
    """Make this node the primary, so that it may write. With ``force`` it may do so even to an outdated copy."""

    force: bool


class Demote(msgspec.Struct, frozen=True):
    """Make this node a secondary, which only receives the writes of the other one."""


class Reconnect(msgspec.Struct, frozen=True):
    """Connect copies that have been separated. ``discard``: this one is overwritten where they differ."""

    discard: bool


class Remove(msgspec.Struct, frozen=True):
    """End the replication here, and delete this copy unless it is kept."""


class ConfirmKept(msgspec.Struct, frozen=True):
    """Record in the log whether this copy, which its VM no longer uses, has all its data."""

    is_current: bool


Step = (
    Ensure
    | TakeDown
    | AllowTwoPrimaries
    | SkipFirstSync
    | Promote
    | Demote
    | Reconnect
    | ConfirmKept
    | Remove
    | protection.Step
)


class DesiredReplica(protection.DesiredProtection, frozen=True, kw_only=True):
    """What the database says about one copy. ``pools`` has the path of each disk's storage pool.

    ``is_known``: this copy was complete before, so a missing volume is not replaced by an empty one.
    ``discarded_node``: its copy may be overwritten where the copies differ. ``was_detached``: this copy has had an
    error, and has not caught up since. ``attach_requested`` is None below feature level 3, where only ``attempt`` shows
    a request. ``waits_for_other`` and ``other_waits``: this unused copy, or the other one, may be deleted only if
    the one on the VM's node has all the data. ``other_is_behind``: the log knows that the other copy lacks writes.
    ``other_may_lack_write``: the other node has the VM, but is not known to have gone on alone as the primary. If its
    power has failed just when it got the VM, only this copy has the last write.
    ``is_replaced``: this copy no longer belongs to the others (``replacement.py``). ``is_restorable``: it is kept.
    """

    spec: ReplicaSpec
    pools: tuple[str, ...]
    is_kept: bool
    is_known: bool
    was_detached: bool
    attempt: int
    discarded_node: str
    is_forced: bool
    attach_requested: bool | None = None
    waits_for_other: bool = False
    other_waits: bool = False
    other_is_behind: bool = False
    is_replaced: bool = False
    is_restorable: bool = False
    other_may_lack_write: bool = False
    can_end_discarding: bool = False  # from feature level 4, the VM's node can end ``discarded_node``, too
    is_promoted_by_user: bool = (
        False  # `vm recover --from-replica` has chosen this copy as it is, and it is not the primary yet
    )
    is_held: bool = False  # the VM has returned after a restore without a guest, so the other copy may be newer
    has_abandoned_guest: bool = False  # the VM waits for the removal of that guest, which makes this node a secondary
    may_lack_last_write: bool = False  # this node has just got the VM, and may have had that write only in a cache
    waits_for_last_write: bool = False  # the safeguard ``last-write`` forbids a start before the comparison

    @property
    def has_two_primaries(self) -> bool:
        """Whether DRBD has to allow two primaries."""
        return self.is_moving


class LocalState(msgspec.Struct):
    """What only this process knows about a copy. A restart loses it, and the steps that it records are repeated."""

    applied: ReplicaSpec | None = None
    applied_attempt: int = -1
    two_primaries: bool | None = None  # DRBD refuses to connect copies that differ in it
    has_untried_addresses: bool = False  # they have changed, and the copies have not been connected since
    attempt: int = -1
    reconnects: int = 0  # in this attempt
    next_reconnect_ms: int = 0
    has_reconnected: bool = False  # since the copies were last connected
    may_discard: bool = False  # the log has confirmed that, and the copies have not been connected since
    planned: tuple[Step, ...] = ()
    waits_for_quorum: bool = False
    failure: Failure | None = None
    boot_wait_ends_ms: int = 0


def plan(
    desired: DesiredReplica, observed: ObservedReplica | None, lease: ObservedLease, state: LocalState, now_ms: int
) -> tuple[Step, ...]:
    """Return the steps that can be taken now, in order. The next round sees their effect and continues."""
    fence = None if observed is None else as_fence(observed)
    if ending := protection.plan_old_guest(desired, fence, lease):
        return ending
    if desired.is_removed:
        first, may_remove = protection.plan_removal(desired, fence, lease, now_ms)
        return (*first, *(_plan_deletion(desired, observed) if may_remove else ()))
    if observed is None or fence is None:
        return (Ensure(),)
    if desired.has_abandoned_guest or (not desired.is_protected and _has_old_connection(desired, observed, state)):
        desired = msgspec.structs.replace(desired, wants_protection=False)
    can_take_over = not desired.has_abandoned_guest and _can_take_over(desired, observed, state, now_ms)
    if first := protection.plan(desired, fence, lease, now_ms, can_take_over=can_take_over):
        return (*first, Promote(False)) if protection.ConfirmTakeover() in first else first
    if observed.primary and (desired.is_handed_over or not (desired.has_vm or desired.has_two_primaries)):
        return (Demote(),)
    # During a migration, the options of the resource are not those of its file.
    if not desired.has_two_primaries and (steps := _plan_resource(desired, observed, state)):
        return steps
    if desired.has_two_primaries and _must_change_addresses_first(desired, observed, state):
        return (Ensure(),)
    waits = desired.has_abandoned_guest or waits_after_boot(desired, observed, state, now_ms)
    promotion = () if waits else _plan_promotion(desired, observed, lease, now_ms)
    return (*_plan_connection(desired, observed, state, now_ms), *promotion)


def changes_lease(steps: tuple[Step, ...]) -> bool:
    """Return whether one of these steps changes or removes the lease."""
    return any(isinstance(step, protection.SetLease | protection.CloseInterfaces | Remove) for step in steps)


def as_reported(observed: ObservedReplica | None, steps: tuple[Step, ...]) -> ObservedReplica | None:
    """Return a copy as the log is to see it. The log takes a connection that is off for copies that differ, which a
    primary without a disk knows only when it has tried again."""
    if observed is None or not (observed.primary and observed.disk == "missing" and Reconnect(False) in steps):
        return observed
    return observed.with_pending_connections()


def _has_old_connection(desired: DesiredReplica, observed: ObservedReplica, state: LocalState) -> bool:
    """Return whether the primary is about to connect to another node or address. No protection begins before that."""
    if not observed.primary:
        return False
    if {peer.node for peer in observed.peers} - {node.id for node in desired.spec.nodes}:
        return True
    return observed.disk != "missing" and (state.applied is None or state.applied.nodes != desired.spec.nodes)


def _must_change_addresses_first(desired: DesiredReplica, observed: ObservedReplica, state: LocalState) -> bool:
    """Return whether a migration has begun just after a change of addresses, which the other node may have made.

    The connection stays once two primaries are allowed, and while one copy depends on the other.
    """
    if state.two_primaries or state.applied is None or state.applied.nodes == desired.spec.nodes:
        return False
    return observed.is_in_sync or (observed.disk != "missing" and not observed.is_connected)


def waits_after_boot(desired: DesiredReplica, observed: ObservedReplica, state: LocalState, now_ms: int) -> bool:
    """Return whether the VM has to wait until its copy is compared with the other one.

    This copy may have failed just before the host went off, so that no report says so and only the other one has the
    last writes. A refused connection does not end the wait: DRBD's state does not tell a split brain, after which this
    copy is the right one, from other refusals.
    """
    if not desired.has_vm or desired.is_new or desired.other_is_behind or desired.is_forced:
        return False
    is_in_doubt = observed.known_disk == "consistent" and not observed.is_connected
    return is_in_doubt and (desired.waits_for_last_write or now_ms < state.boot_wait_ends_ms)


def _plan_deletion(desired: DesiredReplica, observed: ObservedReplica | None) -> tuple[Step, ...]:
    if desired.is_replaced and observed is not None:
        if observed.is_connected:  # only the VM's node knows whether it still needs this copy
            return ()
        if desired.is_restorable:
            return (TakeDown(),)
    if desired.waits_for_other or desired.is_restorable:
        return ()
    if not desired.other_waits:
        return (Remove(),)
    is_current = (
        observed is not None
        and observed.disk == "up-to-date"
        and (observed.is_compared or (observed.primary and all(peer.connection != "off" for peer in observed.peers)))
    )
    return (ConfirmKept(is_current), Remove())


def _plan_resource(desired: DesiredReplica, observed: ObservedReplica, state: LocalState) -> tuple[Step, ...]:
    """Change the resource, or attach a disk. A disk that has failed stays detached until there is a reason to try it.

    The order of the two nodes does not matter: DRBD uses no copy that lacks writes until the other one is attached.
    """
    if observed.is_connected and _must_keep_connection(desired, observed, state):
        return ()
    if observed.disk != "missing":
        return (Ensure(),) if state.applied != desired.spec else ()
    # A primary without a disk refuses the other copy if that has been the primary alone, as a migration's target can.
    refuses_other = observed.primary and desired.was_detached and any(p.connection == "off" for p in observed.peers)
    if (desired.is_forced and not observed.is_usable) or (refuses_other and desired.is_stopping):
        return (TakeDown(), Ensure())
    # DRBD 9 also gives up when the other copy fails too. This host then has no way to the last writes.
    is_cut_off = observed.primary and desired.has_vm and observed.connection == "off"
    if is_cut_off and (not state.has_reconnected or desired.attempt != state.attempt):
        return (Reconnect(False),)
    is_requested = desired.attempt != state.applied_attempt and desired.attach_requested is not False
    return (Ensure(),) if is_requested or not observed.has_failed or state.failure is Failure.WAS_FULL else ()


def _must_keep_connection(desired: DesiredReplica, observed: ObservedReplica, state: LocalState) -> bool:
    """Return whether a change would cut the primary off from the only current copy. The log may not know that yet.

    If that copy was replaced, the next report restores it. A new address waits for the repair of the primary's disk.
    """
    peer = observed.peers[0]
    if observed.primary:
        is_replaced = peer.node not in {node.id for node in desired.spec.nodes}
        return is_replaced and observed.disk != "up-to-date" and not desired.is_forced
    has_new_address = state.applied is not None and state.applied.nodes != desired.spec.nodes
    return has_new_address and observed.disk == "up-to-date" and peer.primary and peer.disk != "up-to-date"


def _can_take_over(desired: DesiredReplica, observed: ObservedReplica, state: LocalState, now_ms: int) -> bool:
    """A copy that is not up to date stays connected, or connects again, and is taken when it has caught up."""
    is_in_doubt = desired.was_detached and not observed.is_compared
    if observed.disk != "up-to-date" or is_in_doubt or state.applied is None:
        return False
    return not waits_after_boot(desired, observed, state, now_ms)


def _plan_connection(
    desired: DesiredReplica, observed: ObservedReplica, state: LocalState, now_ms: int
) -> tuple[Step, ...]:
    steps: list[Step] = []
    others_write = observed.primary and any(peer.primary for peer in observed.peers)
    may_allow = observed.is_connected or not state.has_untried_addresses  # the other node first connects without it
    may_change = may_allow if desired.has_two_primaries else not others_write
    if desired.has_two_primaries != state.two_primaries and may_change:
        steps.append(AllowTwoPrimaries(desired.has_two_primaries))
    discards = desired.discarded_node == desired.spec.node and not (observed.primary or desired.other_may_lack_write)
    is_requested = desired.attempt != state.attempt
    has_given_up = any(peer.connection == "off" for peer in observed.peers)
    # DRBD does not always give up on both sides. So once a copy is chosen, both try until they are connected.
    is_repeated = bool(desired.discarded_node) and now_ms >= state.next_reconnect_ms
    begins_discarding = discards and not observed.is_connected and (is_requested or not observed.discards)
    if observed.discards and not observed.is_connected and not (discards and state.may_discard):
        steps.append(Reconnect(False))  # this needs no quorum, unlike the renewal of the permission
    elif (has_given_up or begins_discarding) and (is_requested or is_repeated):
        steps.append(Reconnect(discards))
    return tuple(steps)


def _plan_promotion(
    desired: DesiredReplica, observed: ObservedReplica, lease: ObservedLease, now_ms: int
) -> tuple[Step, ...]:
    if observed.primary or desired.is_handed_over or (desired.is_held and not observed.is_connected):
        return ()
    if not desired.has_vm:
        is_ready = observed.is_in_sync or (observed.is_compared and observed.peer_disk == "missing")
        return (Promote(False),) if desired.has_two_primaries and is_ready else ()
    if desired.was_detached and not (observed.is_compared or desired.is_forced):
        return ()
    # After a boot with fencing, DRBD 9 cannot know whether the other node has taken over. The log does.
    force = desired.is_forced or (observed.disk == "consistent" and not observed.is_connected)
    if observed.disk != "up-to-date" and not force:
        return (SkipFirstSync(),) if desired.is_new and _is_empty_everywhere(desired, observed) else ()
    if protection.must_wait_for_lease(desired, lease, now_ms):
        return ()
    return (protection.EndProtection(observed.is_connected), Promote(force))


def _is_empty_everywhere(desired: DesiredReplica, observed: ObservedReplica) -> bool:
    peers = [peer for peer in observed.peers if peer.connection == "connected" and peer.disk == "inconsistent"]
    return observed.disk == "inconsistent" and len(peers) == len(desired.spec.nodes) - 1 > 0
