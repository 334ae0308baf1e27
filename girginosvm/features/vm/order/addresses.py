"""Gives a VM the IPv4 addresses that it includes. They are those of its first interface outside a VPC."""

from __future__ import annotations

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.leases.changes import add_secondary
from girginosvm.features.network.network.records import MAX_SECONDARY_ADDRESSES, Interface, interfaces_of
from girginosvm.features.vm.order.service import contents_of, extras_of
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def sold_interface(db: Database, vm: str) -> Interface | None:
    """Return the first interface of a VM that has an IPv4 address outside a VPC, or None."""
    nics = [nic for nic in interfaces_of(db, vm) if nic.address and nic.network.kind != "vpc"]
    return min(nics, key=lambda nic: nic.n, default=None)


def sold_addresses(db: Database, vm: str) -> list[str]:
    """Return the IPv4 addresses of that interface: the primary one, then the others from the oldest on."""
    nic = sold_interface(db, vm)
    return [text for text in nic.assigned if ":" not in text] if nic else []


def require_sold_interface(db: Database, vm: str) -> None:
    """Raise Conflict if a VM has no interface that could get further addresses."""
    if sold_interface(db, vm) is None:
        detail = phrase("cannot add addresses: the VM has no IPv4 address outside a VPC")
        raise Conflict("addresses-exhausted", detail, hint=phrase("connect it to a network that assigns addresses"))


def assign_missing(tx: Tx, vm: str, plan: str) -> None:
    """Assign the addresses that a VM lacks with this plan and its order. The caller raises its generation."""
    wanted = contents_of(tx, plan).addresses + extras_of(tx, vm).addresses
    if wanted == 1 or (nic := sold_interface(tx, vm)) is None:
        return
    missing = wanted - len(sold_addresses(tx, vm))
    if len(nic.secondary) + missing > MAX_SECONDARY_ADDRESSES:
        detail = phrase(
            "an interface can have {limit} secondary addresses; use another interface", limit=MAX_SECONDARY_ADDRESSES
        )
        raise Conflict("too-many-devices", detail)
    name = tx.value("SELECT name FROM vm WHERE id = ?", (vm,))
    for _ in range(missing):
        tx.event(
            "vm.address-added", "vm", vm, event_text("vm.address-added", name=name, address=add_secondary(tx, nic))
        )
