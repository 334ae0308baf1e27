"""Decides the next steps for the replicated disks of one VM on one node, from desired and observed state. Pure.

Two rules keep a VM from running twice, and from losing a write (``protection.py``). A node restricts itself before the
log calls the VM protected. And it lifts a restriction, or becomes the primary, only after an entry of its own.

A node that has a copy but not the VM keeps the VM's interfaces closed. After a takeover the VM starts at once, and they
open when the old guest can no longer have a lease.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.leases import LeaseRole, LeaseSpec, ObservedLease
from girginosvm.core.host.replica_types import ObservedReplica, ReplicaSpec
from girginosvm.features.replication.replica.failures import Failure

# After a power failure of both hosts, the one that boots first waits this long for the other one.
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


class ConfirmTakeover(msgspec.Struct, frozen=True):
    """Make sure by an entry of this node that the VM is still its own. That may be the one that has decided it."""


class Disconnect(msgspec.Struct, frozen=True):
    """Drop the connection to the old node without asking it. Its writes are suspended from then on."""


class Demote(msgspec.Struct, frozen=True):
    """Make this node a secondary, which only receives the writes of the other one."""


class Reconnect(msgspec.Struct, frozen=True):
    """Connect copies that have been separated. ``discard``: this one is overwritten where they differ."""

    discard: bool


class Remove(msgspec.Struct, frozen=True):
    """End the replication here, and delete this copy unless it is kept."""


class ConfirmKept(msgspec.Struct, frozen=True):
    """Record in the log whether the copy that is retained of a deleted VM has all its data."""

    is_current: bool


class SetFencing(msgspec.Struct, frozen=True):
    """Set whether DRBD suspends writes when the connection to the other copy is lost."""

    enabled: bool


class ResumeWrites(msgspec.Struct, frozen=True):
    """Complete suspended writes without the other copy."""


class SetLease(msgspec.Struct, frozen=True):
    """Change this node's part in the lease of the VM's interfaces, and close or open them."""

    role: LeaseRole
    closed: bool = False


class CloseInterfaces(msgspec.Struct, frozen=True):
    """Close all that is in the present lease. The old guest may still have interfaces that the VM has lost since."""

    lease: LeaseSpec


class BeginProtection(msgspec.Struct, frozen=True):
    """Record in the log that the standby node may take the VM over."""


class EndProtection(msgspec.Struct, frozen=True):
    """Record in the log that the standby node must not take the VM over. This fails if it has done so already."""

    connected: bool


class StopGuest(msgspec.Struct, frozen=True):
    """Power off a VM that another node has taken over."""


ProtectionStep = (
    SetFencing
    | ResumeWrites
    | SetLease
    | CloseInterfaces
    | BeginProtection
    | EndProtection
    | ConfirmTakeover
    | Disconnect
    | StopGuest
)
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
    | ProtectionStep
)


class DesiredReplica(msgspec.Struct, frozen=True, kw_only=True):
    """What the database says about one copy. ``pools`` has the path of each disk's storage pool.

    ``is_new``: the VM has never used the replicated disks. ``is_known``: this copy was complete before, so a missing
    volume is not replaced by an empty one. ``has_vm``: the VM is on this node. ``discarded_node``: its copy may be
    overwritten where the copies differ. ``lease`` has neither role nor secret. ``was_detached``: this copy has had an
    error, and has not caught up since. ``attach_requested`` is None below feature level 3, where only ``attempt`` shows
    a request. ``waits_for_other`` and ``other_waits``: this copy of a deleted VM, or the other one, may be deleted only
    if the one that is retained has all the data. ``other_is_behind``: the log knows that the other copy lacks writes.
    ``is_taken_over``: a failover has given the VM to this node, which has not reported itself as the primary yet.
    ``other_may_lack_write``: the other node has the VM, but is not known to have gone on alone as the primary. If its
    power has failed just when it got the VM, only this copy has the last write.
    ``stale_after_ms``: the longest wait of a lease that this node may have granted before its boot.
    ``is_replaced``: this copy no longer belongs to the others (``replacement.py``). ``is_restorable``: it is kept.
    """

    spec: ReplicaSpec
    pools: tuple[str, ...]
    name: str
    is_removed: bool
    is_kept: bool
    has_vm: bool
    has_two_primaries: bool
    is_new: bool
    is_known: bool
    was_detached: bool
    attempt: int
    discarded_node: str
    is_forced: bool
    wants_protection: bool
    is_protected: bool
    epoch: int
    lease: LeaseSpec
    is_handed_over: bool = False  # the VM is off and moves to the other node, so neither node may write
    is_stopping: bool = False
    attach_requested: bool | None = None
    waits_for_other: bool = False
    other_waits: bool = False
    other_is_behind: bool = False
    is_replaced: bool = False
    is_restorable: bool = False
    closes_interfaces: bool = False  # below feature level 3 the whole VM waits for the end of the last grant
    is_taken_over: bool = False
    other_may_lack_write: bool = False
    stale_after_ms: int = 0
    can_end_discarding: bool = False  # from feature level 4, the VM's node can end ``discarded_node``, too
    is_held: bool = False  # the VM has returned after a restore without a guest, so the other copy may be newer


class LocalState(msgspec.Struct):
    """What only this process knows about a copy. A restart loses it, and the steps that it records are repeated."""

    applied: ReplicaSpec | None = None
    applied_attempt: int = -1
    two_primaries: bool | None = None  # DRBD refuses to connect copies that differ in it
    attempt: int = -1
    reconnects: int = 0  # in this attempt
    next_reconnect_ms: int = 0
    may_discard: bool = False  # the log has confirmed that, and the copies have not been connected since
    planned: tuple[Step, ...] = ()
    waits_for_quorum: bool = False
    failure: Failure | None = None
    boot_wait_ends_ms: int = 0


def plan(
    desired: DesiredReplica, observed: ObservedReplica | None, lease: ObservedLease, state: LocalState, now_ms: int
) -> tuple[Step, ...]:
    """Return the steps that can be taken now, in order. The next round sees their effect and continues."""
    if observed is not None and observed.primary and observed.suspended and not desired.has_vm:
        # Its lease may still be running, and no client must learn of the writes that are completed now.
        return (*_plan_closing(desired, lease), StopGuest(), ResumeWrites())
    closed = must_be_closed(desired, observed, lease, now_ms)
    if desired.is_removed:
        return _plan_removal(desired, observed, lease, closed=closed)
    if observed is None:
        return (Ensure(),)
    if not desired.is_protected and _has_old_connection(desired, observed, state):
        desired = msgspec.structs.replace(desired, wants_protection=False)
    lease_steps = _plan_lease(desired, observed, lease, closed=closed)
    if steps := _plan_protection(desired, observed, lease, now_ms, closed=closed):
        # A protection may never begin, as with an unsafe DRBD. That must not keep the interfaces closed.
        return lease_steps if lease_steps and BeginProtection() in steps else steps
    if steps := (*lease_steps, *_plan_takeover(desired, observed, state, now_ms)):
        return steps
    if observed.primary and (desired.is_handed_over or not (desired.has_vm or desired.has_two_primaries)):
        return (Demote(),)
    # During a migration, the options of the resource are not those of its file.
    if not desired.has_two_primaries and (steps := _plan_resource(desired, observed, state)):
        return steps
    waits = waits_after_boot(desired, observed, state, now_ms)
    promotion = () if waits else _plan_promotion(desired, observed, lease, now_ms)
    return (*_plan_connection(desired, observed, state, now_ms), *promotion)


def plan_opening(desired: DesiredReplica, lease: ObservedLease, now_ms: int) -> SetLease | None:
    """Open the interfaces of this node's VM if the last grant has ended. This needs no look at DRBD, which is slow."""
    if lease.spec is None or not lease.spec.closed or not desired.has_vm or desired.is_removed:
        return None
    return None if must_be_closed(desired, None, lease, now_ms) else SetLease(lease.spec.role)


def changes_lease(steps: tuple[Step, ...]) -> bool:
    """Return whether one of these steps changes or removes the lease."""
    return any(isinstance(step, SetLease | CloseInterfaces | Remove) for step in steps)


def _has_old_connection(desired: DesiredReplica, observed: ObservedReplica, state: LocalState) -> bool:
    """Return whether the primary is about to connect to another node or address. No protection begins before that."""
    if not observed.primary:
        return False
    if {peer.node for peer in observed.peers} - {node.id for node in desired.spec.nodes}:
        return True
    return observed.disk != "missing" and (state.applied is None or state.applied.nodes != desired.spec.nodes)


def must_be_closed(
    desired: DesiredReplica, observed: ObservedReplica | None, lease: ObservedLease, now_ms: int
) -> bool:
    """Return whether the VM's interfaces on this node have to pass nothing, because another host may answer for it."""
    if not desired.closes_interfaces:
        return False
    if not desired.has_vm:
        return not desired.has_two_primaries
    is_in_use = desired.is_new or (observed is not None and observed.primary)
    if is_in_use and not (lease.spec and lease.spec.closed):  # a guest that has migrated here has left the other host
        return False
    return (lease.spec is not None and lease.spec.role == "grant") or granted_left_ms(desired, lease, now_ms) > 0


def granted_left_ms(desired: DesiredReplica, lease: ObservedLease, now_ms: int) -> int:
    """Return how long the other node may still have a lease from this one."""
    return lease.granted_left_ms(now_ms, max(desired.stale_after_ms, desired.lease.wait_ms))


def waits_after_boot(desired: DesiredReplica, observed: ObservedReplica, state: LocalState, now_ms: int) -> bool:
    """Return whether the VM has to wait until its copy is compared with the other one.

    This copy may have failed just before the host went off, so that no report says so and only the other one has the
    last writes.
    """
    if not desired.has_vm or desired.is_new or desired.other_is_behind or desired.is_forced:
        return False
    return observed.known_disk == "consistent" and not observed.is_connected and now_ms < state.boot_wait_ends_ms


def _plan_removal(
    desired: DesiredReplica, observed: ObservedReplica | None, lease: ObservedLease, *, closed: bool
) -> tuple[Step, ...]:
    if desired.has_vm and closed:  # the removal would open the interfaces
        return (SetLease("none", closed=True),) if lease.spec is None or lease.spec.role == "grant" else ()
    # The removal can take long. Meanwhile the VM may migrate here, or other VMs may get its addresses.
    has_old_guest = observed is not None and observed.primary and not desired.has_vm
    opens = (SetLease("none"),) if lease.spec is not None and lease.spec.closed and not has_old_guest else ()
    return (*opens, *_plan_deletion(desired, observed))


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

    The order of the two nodes does not matter: DRBD refuses a copy that lacks writes until the other one is attached.
    """
    if observed.is_connected and _must_keep_connection(desired, observed, state):
        return ()
    if observed.disk != "missing":
        return (Ensure(),) if state.applied != desired.spec else ()
    # A primary without a disk refuses the other copy if that has been the primary alone, as a migration's target can.
    refuses_other = observed.primary and desired.was_detached and any(p.connection == "off" for p in observed.peers)
    if (desired.is_forced and not observed.is_usable) or (refuses_other and desired.is_stopping):
        return (TakeDown(), Ensure())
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


def _plan_protection(
    desired: DesiredReplica, observed: ObservedReplica, lease: ObservedLease, now_ms: int, *, closed: bool
) -> tuple[Step, ...]:
    if not observed.primary:
        return (SetFencing(False),) if observed.fencing else ()
    if not desired.has_vm:
        return ()
    if observed.disk != "up-to-date" and observed.peers and not observed.is_connected:
        # This node cannot continue alone, so the standby node keeps its right to the VM. Writes are suspended only if
        # another disk still works. Completing them would leave no copy with all data, but QEMU cannot end before.
        return (EndProtection(False), ResumeWrites()) if observed.suspended and desired.is_stopping else ()
    if desired.wants_protection and observed.has_current_secondary and lease.is_fresh(now_ms):
        if not desired.is_protected:
            return (SetFencing(True), SetLease("enforce", closed), BeginProtection())
        if observed.fencing:
            return ()
    if desired.is_protected or observed.fencing or observed.suspended:
        # The guest waits, so its writes come first. If they are suspended again meanwhile, the next round sees it.
        # Then comes the lease, which may be about to end: changing DRBD's option takes seconds for hundreds of VMs.
        lifts = (SetLease("request", closed),) if lease.spec is not None and lease.spec.role == "enforce" else ()
        return (EndProtection(observed.is_connected), ResumeWrites(), *lifts, SetFencing(False))
    return ()


def _plan_closing(desired: DesiredReplica, lease: ObservedLease) -> tuple[Step, ...]:
    spec = lease.spec or desired.lease
    return (CloseInterfaces(spec),) if desired.closes_interfaces and not spec.closed else ()


def _plan_lease(
    desired: DesiredReplica, observed: ObservedReplica, lease: ObservedLease, *, closed: bool
) -> tuple[Step, ...]:
    if closed and observed.primary and not desired.has_vm:  # the old guest may still run here
        return _plan_closing(desired, lease)
    role: LeaseRole = "none"
    if observed.fencing:
        role = "enforce"
    elif observed.is_connected and (desired.wants_protection or desired.is_protected):
        role = "request" if desired.has_vm else "grant"
    is_set = (lease.spec or desired.lease) == msgspec.structs.replace(desired.lease, role=role, closed=closed)
    return () if is_set else (SetLease(role, closed),)


def _plan_takeover(
    desired: DesiredReplica, observed: ObservedReplica, state: LocalState, now_ms: int
) -> tuple[Step, ...]:
    """Take the disks from the old node, whether or not DRBD has noticed its failure.

    A copy that is not up to date stays connected, or connects again, and is taken when it has caught up.
    """
    if not desired.is_taken_over or observed.primary or observed.disk != "up-to-date" or desired.is_handed_over:
        return ()
    is_in_doubt = desired.was_detached and not observed.is_compared
    if is_in_doubt or state.applied is None or waits_after_boot(desired, observed, state, now_ms):
        return ()
    may_meet_primary = any(peer.primary or peer.connection == "connecting" for peer in observed.peers)
    return (ConfirmTakeover(), *([Disconnect()] if may_meet_primary else []), Promote(False))


def _plan_connection(
    desired: DesiredReplica, observed: ObservedReplica, state: LocalState, now_ms: int
) -> tuple[Step, ...]:
    steps: list[Step] = []
    others_write = observed.primary and any(peer.primary for peer in observed.peers)
    if desired.has_two_primaries != state.two_primaries and (desired.has_two_primaries or not others_write):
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
    # The other node may have got another lease between the decision and now.
    if not (desired.is_new or desired.closes_interfaces) and granted_left_ms(desired, lease, now_ms) > 0:
        return ()
    return (EndProtection(observed.is_connected), Promote(force))


def _is_empty_everywhere(desired: DesiredReplica, observed: ObservedReplica) -> bool:
    peers = [peer for peer in observed.peers if peer.connection == "connected" and peer.disk == "inconsistent"]
    return observed.disk == "inconsistent" and len(peers) == len(desired.spec.nodes) - 1 > 0
