"""Finds the VMs that have an address of a moving VM, and so cannot share a node with it."""

from __future__ import annotations

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.migration import legacy
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=3, before=legacy.vms_with_same_address)
def vms_with_same_address(db: Reader | Tx, vm: str) -> list[Row]:
    """Return name, node and address of the VMs that share one of a VM's addresses, also a secondary one.

    A VM that is migrating counts on both of its nodes.
    """
    present = db.all(
        "SELECT other_vm.name, other_vm.node, other.text AS address FROM lease mine JOIN lease other "
        "ON other.network = mine.network AND other.address = mine.address AND other.vm <> mine.vm "
        "JOIN vm other_vm ON other_vm.id = other.vm WHERE mine.vm = ? ORDER BY other.vm, other.nic, other.address",
        (vm,),
    )
    return [*present, *_arrivals_with_same_address(db, vm)]


@since(level=4, before=lambda db, vm: list[Row]())
def _arrivals_with_same_address(db: Reader | Tx, vm: str) -> list[Row]:
    return db.all(
        "SELECT other_vm.name, m.target AS node, other.text AS address FROM lease mine JOIN lease other "
        "ON other.network = mine.network AND other.address = mine.address AND other.vm <> mine.vm "
        "JOIN vm other_vm ON other_vm.id = other.vm JOIN vm_migration m ON m.vm = other.vm "
        "WHERE mine.vm = ? ORDER BY other.vm, other.nic, other.address",
        (vm,),
    )


def address_conflict(db: Reader | Tx, vm: str, node: str) -> Message | str:
    """Why a VM cannot be on a node because of its addresses, or an empty text. In NAT networks, VMs on different nodes
    may have the same address, since they may have joined the cluster with it."""
    others = [other for other in vms_with_same_address(db, vm) if other["node"] == node]
    return (
        phrase(
            "VM {vm} on that node has the same address, {address}", vm=others[0]["name"], address=others[0]["address"]
        )
        if others
        else ""
    )
