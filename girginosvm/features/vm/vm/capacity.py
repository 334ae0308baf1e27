"""Books the memory and processors of a VM, and checks that its node has enough of them, and space, to enlarge it."""

from __future__ import annotations

from collections.abc import Iterable

from girginosvm.core.errors import Conflict, Invalid, ResourceExhausted, field_error
from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.capabilities import idle_huge_bytes
from girginosvm.features.cluster.node.overcommitted_memory import overcommit_bytes
from girginosvm.features.cluster.node.reserved_memory import RESERVE_HINT, reserved_bytes
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.vm.desired_state import VmSize
from girginosvm.features.vm.vm.records import Vm, has_only_shared_disks
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def booked_size(db: Reader | Tx, vm: Vm) -> VmSize:
    """Return what a VM takes on its node: its own size, or that of its guest while that is larger."""
    surplus = db.one("SELECT * FROM vm_surplus WHERE vm = ?", (vm.id,)) or {"vcpu": 0, "memory_bytes": 0}
    return VmSize(vm.vcpu + surplus["vcpu"], vm.memory_bytes + surplus["memory_bytes"])


@since(level=3)
def book_guest(tx: Tx, vm: Vm, guest: VmSize) -> None:
    """Book what a guest has beyond the size of its VM, in place of what was booked for that before."""
    tx.execute("DELETE FROM vm_surplus WHERE vm = ?", (vm.id,))
    vcpu, memory_bytes = max(0, guest.vcpu - vm.vcpu), max(0, guest.memory_bytes - vm.memory_bytes)
    if vcpu or memory_bytes:
        tx.insert("vm_surplus", vm=vm.id, node=vm.node, vcpu=vcpu, memory_bytes=memory_bytes)


def require_space(db: Reader | Tx, node: str, pool: str, size_bytes: int) -> int:
    """Check that a pool has ``size_bytes`` available on a node, and return how much is available beyond that.

    Raises ResourceExhausted ``pool-full`` otherwise.
    """
    capacity = storage.pool_capacity(db, pool)
    space = capacity.nodes.get(node)
    if space is None or space.problem or space.available_bytes < size_bytes:
        free = format_size(max(0, space.available_bytes if space else 0))
        why = (space.problem if space else "") or phrase(
            "{size_bytes} are needed, {free} are free", size_bytes=format_size(size_bytes), free=free
        )
        name = nodes.node_name(db, node)
        raise ResourceExhausted(
            "pool-full",
            phrase("storage pool {pool} on {name} can't take the disks: {why}", pool=capacity.name, name=name, why=why),
        )
    return space.available_bytes - size_bytes


def require_capacity(tx: Tx, vm: Vm, *, memory_bytes: int, firmware: str) -> None:
    """Raise an error unless the VM's node has ``memory_bytes`` of free memory and supports ``firmware``."""
    node = nodes.get_node(tx, vm.node)
    load = tx.one("SELECT memory_bytes FROM node_load WHERE node = ?", (vm.node,)) or {"memory_bytes": 0}
    taken_bytes = node.reserve_bytes + load["memory_bytes"] + idle_huge_bytes(tx).get(vm.node, 0)
    free_bytes = max(0, node.memory_bytes + overcommit_bytes(tx, vm.node) - taken_bytes)
    if memory_bytes > free_bytes:
        detail = phrase(
            "node {node} has {free_bytes} of free memory, not {memory_bytes}",
            node=node.name,
            free_bytes=format_size(free_bytes),
            memory_bytes=format_size(memory_bytes),
        )
        hint = phrase("move the VM to another node first: girginosvm vm migrate {vm}", vm=vm.name)
        raise ResourceExhausted("memory-short", detail, hint=hint)
    reserved = reserved_bytes(tx, vm.node)
    if memory_bytes > max(0, free_bytes - reserved):
        detail = phrase(
            "node {node} has {free} of free memory beside {reserved} reserved for failovers, not {asked}",
            node=node.name,
            free=format_size(max(0, free_bytes - reserved)),
            reserved=format_size(reserved),
            asked=format_size(memory_bytes),
        )
        raise ResourceExhausted("memory-short", detail, hint=RESERVE_HINT)
    if firmware and node.firmwares not in ("", "[]") and firmware not in node.firmwares:
        raise Conflict(
            "firmware-missing",
            phrase("node {node} does not have the firmware {firmware}", node=node.name, firmware=firmware),
        )


def require_cpus(tx: Tx, vm: Vm, vcpu: int) -> None:
    """Refuse to give a VM more vCPUs than its host has processors: such a guest is slower, or does not boot."""
    node = nodes.get_node(tx, vm.node)
    if vcpu > max(vm.vcpu, node.cpus):
        detail = phrase(
            "node {node} has {cpus} processors, too few for a VM with {vcpu} vCPUs",
            node=node.name,
            cpus=node.cpus,
            vcpu=vcpu,
        )
        hint = phrase("move the VM to another node first: girginosvm vm migrate {vm}", vm=vm.name)
        raise Invalid("body-invalid", detail, errors=(field_error("/vcpu", detail),), hint=hint)


def require_pools_for_standby(db: Database, vm: Vm, pools: Iterable[str]) -> None:
    """Raise Conflict ``disk-unsupported`` if a VM on shared disks is prepared, and one of these pools is local."""
    if has_only_shared_disks(db, vm.id) and protections.nodes_of(db, vm.id):
        for pool in (storage.get_pool(db, each) for each in pools):
            if pool.kind.reach == "node":
                raise outside_fence(vm, pool.name)


def outside_fence(vm: Vm, pool: str) -> Conflict:
    """Return the error for a prepared VM that cannot have a disk in the pool with this name."""
    return Conflict(
        "disk-unsupported",
        phrase("VM {name} is prepared for a failover, which would not cover a disk in {pool}", name=vm.name, pool=pool),
        hint=phrase("girginosvm ha unprotect {name} ends that", name=vm.name),
    )
