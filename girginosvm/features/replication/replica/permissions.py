"""The permissions to destroy data of a copy: to overwrite it, to use it although it is older, and to delete it. Pure.

A node's database may be old, above all after a power failure. So before such a step the node adds an entry to the log,
which it applies after all earlier ones, and reads its permission again. A permission ends with a report as soon as it
is no longer needed.
"""

from __future__ import annotations

from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.features.replication.protection.plan import EndProtection
from girginosvm.features.replication.replica.plan import (
    DesiredReplica,
    Promote,
    Reconnect,
    Remove,
    SkipFirstSync,
    Step,
)


def needs_entry(step: Step) -> bool:
    """Return whether a step destroys data, and has no entry of the log among the steps before it."""
    return isinstance(step, Remove | SkipFirstSync) or step == Reconnect(discard=True)


def needs_check(step: Step, steps: tuple[Step, ...]) -> bool:
    """Return whether the permission for one of these steps has to be read again just before it.

    ``EndProtection`` is the entry for a promotion. It confirms only that the VM is still on this node.
    """
    return needs_entry(step) or (isinstance(step, Promote) and any(isinstance(s, EndProtection) for s in steps))


def is_unchanged(before: DesiredReplica, now: DesiredReplica) -> bool:
    """Return whether the database still permits what it did when the steps were planned."""
    return _permissions(before) == _permissions(now)


def _permissions(desired: DesiredReplica) -> tuple[object, ...]:
    return (
        (desired.has_vm, desired.spec.secret, desired.spec.disks, desired.is_new),
        (desired.discarded_node, desired.discarded_node == desired.spec.node and desired.other_may_lack_write),
        (desired.is_forced, desired.was_detached, desired.is_held),
        (desired.is_removed, desired.is_kept, desired.is_restorable, desired.waits_for_other),
    )


def has_needless_permission(desired: DesiredReplica, observed: ObservedReplica) -> bool:
    """Return whether a report would end a permission. Ask only while no step is running or due."""
    if observed.primary:
        return desired.is_forced or bool(equal_in_attempt(desired, observed))
    return desired.discarded_node == desired.spec.node and observed.is_connected and observed.disk == "up-to-date"


def equal_in_attempt(desired: DesiredReplica, observed: ObservedReplica) -> int:
    """Return the attempt in which this node has found equal copies, if the log waits for that news, or else 0."""
    is_only_writer = desired.has_vm and observed.primary and not desired.has_two_primaries
    are_equal = observed.is_in_sync and observed.has_current_secondary
    can_end = desired.can_end_discarding and desired.discarded_node in {peer.node for peer in observed.peers}
    return desired.attempt if (can_end or desired.may_lack_last_write) and is_only_writer and are_equal else 0
