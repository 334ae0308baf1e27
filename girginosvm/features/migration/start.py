"""Starts the migration of a VM, for users and for the evacuation of a node."""

from __future__ import annotations

from girginosvm.core.errors import Conflict, Unavailable
from girginosvm.core.host.pool_paths import default_format
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.image import service as images
from girginosvm.features.network import service as networks
from girginosvm.features.network.records import interfaces_of
from girginosvm.features.node import service as nodes
from girginosvm.features.node.placement_types import PlacementRequest, PlacementResult
from girginosvm.features.operation import service as operations
from girginosvm.features.pinning import service as pinnings
from girginosvm.features.processor import service as processors
from girginosvm.features.replica import service as replicas
from girginosvm.features.replica.records import ObservedCopy
from girginosvm.features.snapshot.service import require_no_snapshots, snapshot_bytes
from girginosvm.features.storage import service as storage
from girginosvm.features.vm.capacity import require_space
from girginosvm.features.vm.options import get_options
from girginosvm.features.vm.records import Vm, disks_of, find_observed
from girginosvm.features.vm.requirements import with_processor, with_requirements
from girginosvm.features.vm.service import (
    OperationStarted,
    get_vm,
    group_members_by_node,
    require_not_migrating,
    save_placement,
)
from girginosvm.features.vm.tasks import require_no_task
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def placement_request(
    db: Reader | Tx, row: Vm, *, target: str = "", pool: str = "", live: bool = True
) -> PlacementRequest:
    """Return what a VM needs on another node.

    Raises Conflict ``migration-unsupported`` if it cannot move. ``live`` says that its guest has to continue there, and
    does not only boot.
    """
    disks = disks_of(db, row.id)
    if row.adopted or any(not disk.pool for disk in disks):
        raise Conflict(
            "migration-unsupported",
            phrase(
                "cannot migrate VM {name}: it was adopted, and its disks are outside all storage pools", name=row.name
            ),
        )
    if pool and default_format(storage.get_pool(db, pool).path) != "qcow2":
        require_no_snapshots(db, row, phrase("move to LVM"))
    if db.one("SELECT 1 FROM vm_restart WHERE vm = ? AND lacks = 'devices'", (row.id,)):
        detail = phrase("cannot move VM {name}: it has new devices that need a restart", name=row.name)
        raise Conflict("migration-unsupported", detail, hint=f"girginosvm vm reboot {row.name}")
    request = PlacementRequest(
        memory_bytes=row.memory_bytes,
        disk_bytes=sum(disk.size_bytes for disk in disks) + snapshot_bytes(db, row),
        pool=pool or disks[0].pool,
        firmware=row.firmware,
        node=target,
        group=row.anti_affinity,
        required=not row.anti_affinity_soft,
        leaves=row.node,
        excluded=networks.nodes_without(db, (nic.network.id for nic in interfaces_of(db, row.id))),
    )
    request = with_requirements(db, request, get_options(db, row.id), pinnings.demand_of(db, row), row.id)
    guest = processors.guest_processor(db, row) if live else None
    return with_processor(db, request, processors.get_settings(db, row.id), guest)


def standby_of(db: Reader | Tx, row: Vm) -> str:
    """Return the other node with a copy of a VM's disks, or an empty text. The VM can move to no other node."""
    return next((node for node in replicas.replica_nodes(db, row.id) if node != row.node), "")


def has_target(reader: Reader, row: Vm, *, target: str = "") -> bool:
    """Whether ``target``, or else any other node, could take the VM now."""
    try:
        request = placement_request(reader, row, target=target or standby_of(reader, row))
    except Conflict:
        return False
    members = group_members_by_node(reader, row.project, row.anti_affinity)
    pools = storage.pool_capacity(reader, request.pool).nodes
    return bool(nodes.preview_placement(reader, request, pools, members).node)


def choose_node(tx: Tx, row: Vm, *, target: str = "", pool: str = "", live: bool = True) -> PlacementResult:
    """Choose another node that can take the VM with its disks, and book its dedicated cores there. Raises the reason
    when there is none."""
    request = placement_request(tx, row, target=target, pool=pool, live=live)
    members = group_members_by_node(tx, row.project, row.anti_affinity)
    result = nodes.place(tx, request, storage.pool_capacity(tx, request.pool).nodes, members)
    pinnings.book(tx, row.id, result.node, pinnings.demand_of(tx, row))
    return result


def start_migration(
    tx: Tx, vm: str, *, target: str = "", pool: str = "", detect_zeroes: bool = False, bandwidth_mib_s: int = 0
) -> OperationStarted:
    """Start the migration of a running VM, after all checks.

    Without ``target`` the cluster chooses the node. Memory and space are reserved there.
    """
    row = get_vm(tx, vm, allow_deleting=False)
    require_not_migrating(tx, row)
    _require_running(tx, row)
    if target == row.node:
        name = nodes.node_name(tx, row.node)
        raise Conflict(
            "same-node", phrase("VM {name} already runs on node {other_name}", name=row.name, other_name=name)
        )
    is_replicated = replicas.uses_replicas(tx, vm)
    if is_replicated:
        target = _other_replica(tx, row, target=target, pool=pool)
    placement = choose_node(tx, row, target=target, pool=pool)
    target = placement.node
    _require_no_leftover(tx, row, row.node, target)
    if reason := address_conflict(tx, vm, target):
        raise Conflict("address-taken", phrase("cannot migrate VM {name}: {reason}", name=row.name, reason=reason))
    save_placement(tx, vm, row.node, row.generation + 1, placement.candidates)
    disks = disks_of(tx, vm)
    pool = pool or disks[0].pool
    needs_images = default_format(storage.get_pool(tx, pool).path) == "qcow2"  # elsewhere it gets full copies
    for disk in disks:
        if disk.image and not disk.full_copy and needs_images:
            images.request_copy(tx, disk.image, target)
    if iso := get_options(tx, vm).iso:
        images.request_copy(tx, iso, target)
    _insert_migration(
        tx,
        row,
        target=target,
        state="preparing",
        pool=pool,
        detect_zeroes=int(detect_zeroes),
        bandwidth_mib_s=bandwidth_mib_s,
        memory_bytes=row.memory_bytes,
        vcpu=row.vcpu,
        disk_bytes=0 if is_replicated else sum(disk.size_bytes for disk in disks) + snapshot_bytes(tx, row),
    )
    names = {"source": nodes.node_name(tx, row.node), "target": nodes.node_name(tx, target)}
    step = message("step.target-prepares", node=names["target"])
    operation = _start_operation(tx, row, "vm.migrate", step)
    tx.event("vm.migration-asked", "vm", vm, event_text("vm.migration-asked", name=row.name, **names))
    return OperationStarted(vm, operation, target)


def start_disk_copy(
    tx: Tx, row: Vm, *, kind: str, pool: str, detect_zeroes: bool = False, bandwidth_mib_s: int = 0
) -> OperationStarted:
    """Let the VM's node copy its disks to other volumes there, and use those afterwards.

    ``kind`` is the kind of the operation. The VM is running, or off. It can't be started or stopped meanwhile.
    """
    require_no_snapshots(
        tx, row, phrase("be replicated") if kind == "vm.replicate" else phrase("change its pool on the same node")
    )
    if kind == "vm.replicate" and get_options(tx, row.id).iso:
        hint = f'girginosvm vm set {row.name} --iso ""'
        raise Conflict(
            "migration-unsupported", phrase("cannot replicate VM {name}: it has an ISO image", name=row.name), hint=hint
        )
    if row.power == "on":
        _require_running(tx, row)
    _require_no_leftover(tx, row, row.node)
    disk_bytes = placement_request(tx, row).disk_bytes
    require_space(tx, row.node, pool, disk_bytes)
    _insert_migration(
        tx,
        row,
        target=row.node,
        state="copying",
        pool=pool,
        detect_zeroes=int(detect_zeroes),
        bandwidth_mib_s=bandwidth_mib_s,
        memory_bytes=0,
        vcpu=0,
        disk_bytes=disk_bytes,
    )
    return OperationStarted(row.id, _start_operation(tx, row, kind, message("step.copying-disks")), row.node)


def _other_replica(tx: Tx, row: Vm, *, target: str, pool: str) -> str:
    """Return the standby node, to which alone a VM with replicated disks can move.

    Raises an error if the request names another node or a pool, or if the copy there is not up to date.
    """
    others = [node for node in replicas.replica_nodes(tx, row.id) if node != row.node]
    found = (
        tx.load_one(ObservedCopy, "SELECT * FROM replica_found WHERE vm = ? AND node = ?", (row.id, others[0]))
        if others
        else None
    )
    names = replicas.replica_names(tx, row.id)
    if pool or target not in ("", *others):
        raise Conflict(
            "replica-elsewhere",
            phrase("cannot migrate VM {name} there: its disks are replicated on {names}", name=row.name, names=names),
            hint=phrase("end the replication first: girginosvm ha unprepare {name}", name=row.name),
        )
    if found is None or (found.disk, found.connection) != ("up-to-date", "connected"):
        state = found.disk if found else "missing"
        detail = phrase(
            "cannot migrate VM {name} now: the other copy of its disks is {state}", name=row.name, state=state
        )
        raise Unavailable(
            "replica-outdated", detail, hint=phrase("girginosvm drbd status shows the progress"), retry_after_s=10
        )
    return others[0]


def _require_no_leftover(tx: Tx, row: Vm, *node_ids: str) -> None:
    for node in node_ids:
        if tx.one("SELECT 1 FROM vm_leftover WHERE node = ? AND vm = ?", (node, row.id)):
            detail = phrase(
                "node {node} is still deleting what VM {name} left there earlier",
                node=nodes.node_name(tx, node),
                name=row.name,
            )
            raise Unavailable("leftover-exists", detail, retry_after_s=5)


def _insert_migration(tx: Tx, row: Vm, **columns: str | int) -> None:
    require_no_task(tx, row)
    replicas.end_protection(tx, row.id)
    tx.insert(
        "vm_migration",
        vm=row.id,
        created_index=tx.index,
        source=row.node,
        port=0,
        root="",
        cancelled=0,
        at_ms=tx.log_time_ms,
        **columns,
    )


def _start_operation(tx: Tx, row: Vm, kind: str, step: Message) -> str:
    """Start the operation of a migration. It ends when the VM reaches the next generation on its new node or disks."""
    return operations.start(
        tx,
        kind=kind,
        resource="vm",
        subject_id=row.id,
        name=row.name,
        node=row.node,
        generation=row.generation + 1,
        step=step,
    )


def address_conflict(db: Reader | Tx, vm: str, node: str) -> Message | str:
    """Why a VM cannot be on a node because of its addresses, or an empty text. In NAT networks, VMs on different nodes
    may have the same address, since they may have joined the cluster with it."""
    rows = db.all(
        "SELECT other_vm.name, other.address FROM vm_nic mine JOIN vm_nic other ON other.network = mine.network "
        "AND other.address = mine.address AND other.vm <> mine.vm JOIN vm other_vm ON other_vm.id = other.vm "
        "WHERE mine.vm = ? AND mine.address <> '' AND other_vm.node = ? ORDER BY other.vm, other.n LIMIT 1",
        (vm, node),
    )
    return (
        phrase("VM {vm} on that node has the same address, {address}", vm=rows[0]["name"], address=rows[0]["address"])
        if rows
        else ""
    )


def _require_running(tx: Tx, row: Vm) -> None:
    found = find_observed(tx, row.id)
    if row.power != "on" or found is None or found.state != "running":
        raise Conflict(
            "vm-off",
            phrase("cannot migrate VM {name}: it is not running", name=row.name),
            hint=phrase("start it first: girginosvm vm start {name}", name=row.name),
        )
    if found.generation < row.generation:
        detail = phrase("cannot migrate VM {name} yet: its last request has not been carried out", name=row.name)
        raise Unavailable("vm-busy", detail, retry_after_s=2)
    if node := nodes.unreachable_name(tx, row.node):
        raise Conflict(
            "node-unheard", phrase("cannot migrate VM {name}: its node {node} is unreachable", name=row.name, node=node)
        )
