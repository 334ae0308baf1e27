"""Decides the next steps for the protection and the lease of one VM on one node, on any kind of storage. Pure.

Two rules keep a VM from running twice, and from losing a write (``commands.py``). A node restricts itself before the
log calls the VM protected. And it lifts a restriction, or begins to write, only after an entry of its own.

The standby node keeps the VM's interfaces closed. After a takeover the VM starts at once, and they open when the old
guest can no longer have a lease. After a live migration they open at once, since the old guest has ended.

The plan of the storage asks ``plan_old_guest`` first, and then ``plan_removal`` or ``plan``. It has its own steps only
when these have none.
"""

from __future__ import annotations

import msgspec

from girginosvm.core.host.leases import LeaseRole, LeaseSpec, ObservedLease
from girginosvm.features.replication.protection.fence import ObservedFence


class SetFencing(msgspec.Struct, frozen=True):
    """Set whether writes are suspended when the standby node would lack them."""

    enabled: bool


class ResumeWrites(msgspec.Struct, frozen=True):
    """Complete suspended writes without the other node."""


class CutOffOldNode(msgspec.Struct, frozen=True):
    """Make the old node unable to write, without asking it."""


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


class ConfirmTakeover(msgspec.Struct, frozen=True):
    """Make sure by an entry of this node that the VM is still its own. That may be the one that has decided it."""


class StopGuest(msgspec.Struct, frozen=True):
    """Power off a VM that another node has taken over."""


Step = (
    SetFencing
    | ResumeWrites
    | CutOffOldNode
    | SetLease
    | CloseInterfaces
    | BeginProtection
    | EndProtection
    | ConfirmTakeover
    | StopGuest
)


class DesiredProtection(msgspec.Struct, frozen=True, kw_only=True):
    """What the database says about one node's part in the protection of a VM."""

    name: str
    lease: LeaseSpec  # without role and secret
    secret: str  # encrypted
    has_vm: bool  # the VM is on this node
    is_new: bool  # it does not use the prepared disks yet
    is_removed: bool  # this node's part ends
    wants_protection: bool
    is_protected: bool
    epoch: int
    is_moving: bool = False  # a live migration needs both nodes to write
    moves_protected: bool = False  # from feature level 5, the standby node keeps its part during that migration
    has_arrived: bool = False  # the last change of the VM was a migration to this node, which has ended the old guest
    is_handed_over: bool = False  # the VM is off and moves to the other node, so neither node may write
    is_stopping: bool = False
    # A failover has given the VM to this node, or to the other one, which has not reported yet that it may write.
    is_taken_over: bool = False
    is_taken_away: bool = False
    closes_interfaces: bool = False  # below feature level 3 the whole VM waits for the end of the last grant
    stale_after_ms: int = 0  # the longest wait of a lease that this node may have granted before its boot
    other_may_grant: bool = False  # a third node may still grant the old guest a lease
    pair: str = ""  # it is added to the secret, so that the requests of a former node count for nothing

    @property
    def vm(self) -> str:
        """The ID of the VM."""
        return self.lease.vm


def plan_old_guest(desired: DesiredProtection, fence: ObservedFence | None, lease: ObservedLease) -> tuple[Step, ...]:
    """Return the steps that end a guest which waits for its writes, and whose VM another node has taken over."""
    if fence is None or not (fence.may_write and fence.is_suspended) or desired.has_vm:
        return ()
    # Its lease may still be running, and no client must learn of the writes that are completed now.
    return (*plan_closing(desired, lease), StopGuest(), ResumeWrites())


def plan_removal(
    desired: DesiredProtection, fence: ObservedFence | None, lease: ObservedLease, now_ms: int
) -> tuple[tuple[Step, ...], bool]:
    """Return the first steps of a node whose part ends, and whether it may remove its lease after them."""
    if desired.has_vm and must_be_closed(desired, fence, lease, now_ms):  # the removal would open the interfaces
        return (SetLease("none", closed=True),) if lease.spec is None or lease.spec.role == "grant" else (), False
    # The removal can take long. Meanwhile the VM may migrate here, or other VMs may get its addresses.
    has_old_guest = fence is not None and fence.may_write and not desired.has_vm
    return (SetLease("none"),) if lease.spec is not None and lease.spec.closed and not has_old_guest else (), True


def plan(
    desired: DesiredProtection, fence: ObservedFence, lease: ObservedLease, now_ms: int, *, can_take_over: bool
) -> tuple[Step, ...]:
    """Return the steps that can be taken now, in order. The next round sees their effect and continues.

    ``can_take_over``: the disks are ready for that on this node. It may write after steps with ``ConfirmTakeover``.
    """
    closed = must_be_closed(desired, fence, lease, now_ms)
    lease_steps = _plan_lease(desired, fence, lease, closed=closed)
    if steps := _plan_protection(desired, fence, lease, now_ms, closed=closed):
        # A protection may never begin, as with an unsafe DRBD. That must not keep the interfaces closed.
        return lease_steps if lease_steps and BeginProtection() in steps else steps
    return (*lease_steps, *(_plan_takeover(desired, fence) if can_take_over else ()))


def plan_opening(desired: DesiredProtection, lease: ObservedLease, now_ms: int) -> SetLease | None:
    """Open the interfaces of this node's VM if the last grant has ended. This needs no slow look at the disks."""
    if lease.spec is None or not lease.spec.closed or not desired.has_vm or desired.is_removed:
        return None
    return None if must_be_closed(desired, None, lease, now_ms) else SetLease(lease.spec.role)


def must_be_closed(desired: DesiredProtection, fence: ObservedFence | None, lease: ObservedLease, now_ms: int) -> bool:
    """Return whether the VM's interfaces on this node have to pass nothing, because another host may answer for it."""
    if not desired.closes_interfaces:
        return False
    if not desired.has_vm:
        return desired.moves_protected or not desired.is_moving
    if desired.other_may_grant:
        return True
    if desired.has_arrived:
        return False
    is_in_use = desired.is_new or (fence is not None and fence.may_write)
    if is_in_use and not (lease.spec and lease.spec.closed):  # a guest that has migrated here has left the other host
        return False
    return (lease.spec is not None and lease.spec.role == "grant") or granted_left_ms(desired, lease, now_ms) > 0


def has_current_standby(desired: DesiredProtection, fence: ObservedFence) -> bool:
    """Return whether the standby node has every write. During a migration and just after it, it may write, too."""
    return fence.is_standby_current or (fence.is_mirrored and (desired.is_protected or desired.moves_protected))


def must_wait_for_lease(desired: DesiredProtection, lease: ObservedLease, now_ms: int) -> bool:
    """Return whether the VM must not start here yet, since nothing would keep it off the network.

    The other node may have got another lease between the decision and now.
    """
    return not (desired.is_new or desired.closes_interfaces) and granted_left_ms(desired, lease, now_ms) > 0


def granted_left_ms(desired: DesiredProtection, lease: ObservedLease, now_ms: int) -> int:
    """Return how long the other node may still have a lease from this one."""
    return lease.granted_left_ms(now_ms, max(desired.stale_after_ms, desired.lease.wait_ms))


def _plan_protection(
    desired: DesiredProtection, fence: ObservedFence, lease: ObservedLease, now_ms: int, *, closed: bool
) -> tuple[Step, ...]:
    if not fence.may_write:
        return (SetFencing(False),) if fence.is_armed else ()
    if not desired.has_vm:
        return ()
    if fence.needs_standby:
        # This node cannot continue alone, so the standby node keeps its right to the VM. Writes are suspended only if
        # another disk still works. Completing them would leave no node with all data, but QEMU cannot end before.
        return (EndProtection(False), ResumeWrites()) if fence.is_suspended and desired.is_stopping else ()
    if desired.wants_protection and has_current_standby(desired, fence) and lease.is_fresh(now_ms):
        if not desired.is_protected:
            return (SetFencing(True), SetLease("enforce", closed), BeginProtection())
        if fence.is_armed:
            return ()
    if desired.is_protected or fence.is_armed or fence.is_suspended:
        # The guest waits, so its writes come first. If they are suspended again meanwhile, the next round sees it.
        # Then comes the lease, which may be about to end: disarming the fences of hundreds of VMs takes seconds.
        lifts = (SetLease("request", closed),) if lease.spec is not None and lease.spec.role == "enforce" else ()
        return (EndProtection(fence.is_connected), ResumeWrites(), *lifts, SetFencing(False))
    return ()


def plan_closing(desired: DesiredProtection, lease: ObservedLease) -> tuple[Step, ...]:
    """Return the step that takes an old guest off the network, unless that is done."""
    spec = lease.spec or desired.lease
    return (CloseInterfaces(spec),) if desired.closes_interfaces and not spec.closed else ()


def _plan_lease(
    desired: DesiredProtection, fence: ObservedFence, lease: ObservedLease, *, closed: bool
) -> tuple[Step, ...]:
    if closed and fence.may_write and not (desired.has_vm or desired.is_moving):  # the old guest may still run here
        return plan_closing(desired, lease)
    role: LeaseRole = "none"
    if fence.is_armed:
        role = "enforce"
    elif fence.is_connected and (desired.wants_protection or desired.is_protected):
        role = "request" if desired.has_vm else "grant"
    is_set = (lease.spec or desired.lease) == msgspec.structs.replace(desired.lease, role=role, closed=closed)
    return () if is_set else (SetLease(role, closed),)


def _plan_takeover(desired: DesiredProtection, fence: ObservedFence) -> tuple[Step, ...]:
    """Take the disks from the old node, whether or not the storage has noticed its failure."""
    if not desired.is_taken_over or fence.may_write or desired.is_handed_over:
        return ()
    return (ConfirmTakeover(), CutOffOldNode()) if fence.other_may_write else (ConfirmTakeover(),)
