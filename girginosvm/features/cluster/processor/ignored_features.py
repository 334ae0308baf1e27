"""Lets an administrator override the comparison of CPU features: for one migration, or for some features everywhere.

Vendor, acceleration, CPU model and machine type are always compared. QEMU cannot continue a guest without them.
"""

from __future__ import annotations

from girginosvm.core.access import Role
from girginosvm.core.errors import Forbidden
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.cluster.processor.compatibility import missing_features, name_features, really_given
from girginosvm.features.cluster.processor.service import guest_processor
from girginosvm.features.shared.vm_view import VmView
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def ignored_features(db: Reader | Tx) -> list[str]:
    """Return the features that no guest needs on another node."""
    return db.column("SELECT name FROM ignored_cpu_feature ORDER BY name")


def to_compare(db: Reader | Tx, guest: GuestProcessor, node: str) -> GuestProcessor:
    """Return what another node has to offer to a guest that runs, or was saved, on ``node``."""
    return really_given(guest, host_processor(db, node)).without(ignored_features(db))


def needed_processor(db: Reader | Tx, vm: VmView, *, ignores_features: bool = False) -> GuestProcessor | None:
    """Return what another node has to offer to the guest of a VM, or None if nothing is known."""
    guest = guest_processor(db, vm)
    if guest is None:
        return None
    return guest.without(guest.features.split()) if ignores_features else to_compare(db, guest, vm.node)


def require_administrator(tx: Tx) -> None:
    """Raise Forbidden unless an administrator has sent the command."""
    if tx.actor.role is not Role.ADMIN:
        raise Forbidden("permission-missing", phrase("only an administrator can ignore CPU features"))


@since(level=5)
def record_missing_features(tx: Tx, vm: VmView, target: str) -> None:
    """Write an event if the guest of a VM begins to move to a node that lacks features of it."""
    guest, host = guest_processor(tx, vm), host_processor(tx, target)
    if guest and host and (missing := missing_features(host, really_given(guest, host_processor(tx, vm.node)))):
        values = {"name": vm.name, "node": node_name(tx, target), "features": name_features(missing)}
        tx.event("vm.cpu-features-ignored", "vm", vm.id, event_text("vm.cpu-features-ignored", **values))
