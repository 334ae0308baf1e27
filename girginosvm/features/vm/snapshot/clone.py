"""The command that clones a VM.

The source gets a task that copies the disks, and the clone gets a task that waits for the copies. A clone for
another node is made here too, and then moves while it is off.
"""

import contextlib
from collections import Counter
from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Problem, ResourceExhausted
from girginosvm.core.fields import Name, VmRef, field
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement_types import PlacementRequest, PlacementResult
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.network.network import service as networks
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.space import bytes_on_file_system, with_space
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.order.addresses import assign_missing
from girginosvm.features.vm.order.locations import within_location_of
from girginosvm.features.vm.passthrough.allocation import with_new_devices
from girginosvm.features.vm.passthrough.service import devices_of_plan, give_devices_of_plan
from girginosvm.features.vm.placement_rule.selection import NewVm
from girginosvm.features.vm.placement_rule.service import with_rules_for_new
from girginosvm.features.vm.snapshot import clone_targets, legacy, service, systems, volumes
from girginosvm.features.vm.snapshot.changed_disks import later_disks
from girginosvm.features.vm.snapshot.commands import supports_snapshots
from girginosvm.features.vm.snapshot.takeovers import DropSnapshotTask
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_space
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.options import VmOptions, get_options, options_of, store_options
from girginosvm.features.vm.vm.records import Disk, Nic, Vm, disks_of, nics_of
from girginosvm.features.vm.vm.requirements import require_uefi, with_platform, with_processor, with_requirements
from girginosvm.features.vm.vm.service import get_vm, save_placement
from girginosvm.state import row_copies
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class WaitForDisksTask(tasks.Task, frozen=True, kw_only=True):
    """Keeps a clone from starting until its disks are copied completely. If copying fails, the clone is deleted."""

    kind = "vm.clone"
    has_handler = False

    source: str

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        tx.event("vm.cloned", "vm", vm.id, event_text("vm.cloned", name=vm.name, source=self.source))
        if target := clone_targets.find_target(tx, vm.id):
            clone_targets.await_move(tx, vm, target)
        return target is None

    def cancel(self, tx: Tx, vm: Vm) -> None:
        rows.next_generation(tx, vm.id, doomed="purge")


class CopyDisksTask(tasks.Task, frozen=True, kw_only=True):
    """Copies the disks of a VM to its clone.

    ``snapshot`` is the snapshot to copy from; it is empty if the VM is off and its disks are copied directly.
    ``is_temporary`` says that the task creates and deletes that snapshot itself.
    """

    kind = "vm.copy"
    pauses_guest = True
    is_cancellable = True

    clone: str
    snapshot: str
    is_temporary: bool

    @property
    def waiting_vm(self) -> str:
        return self.clone

    def list_leftovers(self, tx: Tx, vm: Vm) -> None:
        if self.is_temporary:
            service.list_leftover(tx, vm, self.snapshot)
            volumes.discard_copies(tx, vm, self.snapshot, vm.node)

    def clean_up_elsewhere(self, tx: Tx, vm: Vm) -> tasks.Task | None:
        return DropSnapshotTask(id=self.snapshot) if self.is_temporary else None

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        tasks.complete_task(tx, self.clone, {})
        return False

    def fail(self, tx: Tx, vm: Vm, code: str, problem: str, message: Message | None) -> None:
        if self.is_temporary:  # a failover ends the task without the node that has made the copies
            volumes.discard_copies(tx, vm, self.snapshot, vm.node)
        tasks.cancel_task(tx, self.clone, code, problem, message)


@action(
    "POST /v1/vms/{vm}/clone",
    cli="vm clone",
    permission="vm.create",
    summary="Create a VM as a copy of another one",
    audit="clone VM {vm} as {name}",
    response=OperationStarted,
    status=202,
    levels=(2, 3, 4),
    positionals=("name",),
    examples=(
        "girginosvm vm clone web01 web02",
        "girginosvm vm clone web01 test --from-snapshot pre-upgrade",
        "girginosvm vm clone web01 web03 --node node2 --pool fast",
    ),
)
class CloneVm(Command, frozen=True, kw_only=True):
    """The clone has full copies of the disks, the same firewall and new addresses. cloud-init runs again in it. The
    source keeps running. Powering the source off, or deleting either VM, cancels the copy. A clone for another node is
    made on the source's node, and needs space there until it has moved. If the node of the source cannot take the
    clone, the cluster chooses another one."""

    vm: VmRef
    name: Annotated[Name, field("Name of the new VM.")]
    snapshot: Annotated[
        str,
        field(
            "Snapshot to copy; empty: the present state.", flag="from-snapshot", former_flag="snapshot", max_length=63
        ),
    ] = ""
    start: Annotated[bool, field("Start the clone.")] = True
    node: Annotated[
        str,
        field(
            "Node of the clone; empty: the source's node, if the clone fits there.",
            resource="node",
            max_length=253,
            since=2,
        ),
    ] = ""
    pool: Annotated[
        str, field("Storage pool for all disks; empty: each keeps its pool.", resource="pool", max_length=63, since=2)
    ] = ""
    other_customer: Annotated[
        bool, field("Allow a snapshot that was taken before the VM belonged to its current customer.", since=3)
    ] = False

    def apply(self, tx: Tx) -> OperationStarted:
        source = tasks.get_own_vm(tx, self.vm)
        rows.check_name_free(tx, source.project, self.name)
        runs = source.power == "on" or tasks.has_guest(tx, self.vm)
        # Raw disks are read directly if that is possible, since their file system may have no reflinks.
        keep_snapshots = all(disk.keeps_snapshots for disk in disks_of(tx, self.vm))
        is_temporary = not self.snapshot and (runs or keep_snapshots) and supports_snapshots(tx, self.vm)
        if not (self.snapshot or is_temporary) and runs:
            detail = phrase(
                "VM {source} can only be cloned while it is off: its disks cannot have snapshots", source=source.name
            )
            raise Conflict("vm-running", detail, hint=f"girginosvm vm stop {source.name}")
        snapshot = service.get_snapshot(tx, self.vm, self.snapshot).id if self.snapshot else ""
        if snapshot:
            if not self.other_customer:
                service.require_same_customer(tx, service.get_snapshot(tx, self.vm, snapshot))
            volumes.require_on_node(tx, source, service.get_snapshot(tx, self.vm, snapshot))
            source = systems.as_in_snapshot(tx, source, snapshot)
            require_uefi(source.firmware, get_options(tx, self.vm))
        clone = tx.new_id()
        later = later_disks(tx, self.vm, snapshot)
        disks = [disk for disk in disks_of(tx, self.vm) if disk.n not in later]
        placed = self._choose_node(tx, source, disks)
        node = placed.node
        save_placement(tx, clone, source.node, 1, placed.candidates)
        self._insert_clone(tx, source, clone, disks, node)
        systems.copy_platform(tx, self.vm, snapshot, clone, {disk.n: number for number, disk in enumerate(disks)})
        task = CopyDisksTask(clone=clone, snapshot=clone if is_temporary else snapshot, is_temporary=is_temporary)
        tasks.start_task(tx, source, task)
        started = tasks.start_task(tx, get_vm(tx, clone), WaitForDisksTask(source=source.name))
        if node != source.node:
            target = clone_targets.CloneTarget(
                vm=clone, target=node, pool=self.pool, starts=self.start, operation=started.operation
            )
            clone_targets.store_target(tx, target)
        return msgspec.structs.replace(started, node=node)

    def _choose_node(self, tx: Tx, source: Vm, disks: list[Disk]) -> PlacementResult:
        """Return the node that was asked for or that of the source, or else another one that can take the clone."""
        try:
            return self._place(tx, source, disks, self.node or source.node)
        except Conflict as refusal:
            # The node of the source makes the copy, so no other node helps while that one is unreachable.
            if self.node or refusal.code == "node-unheard" or not _may_choose_node(tx):
                raise
            try:
                return self._place(tx, source, disks, "")
            except Problem as everywhere:
                hint = refusal.hint_message or refusal.hint
                raise type(refusal)(refusal.code, everywhere.cause, hint=hint) from everywhere

    def _final_pools(self, tx: Tx, disks: list[Disk]) -> tuple[dict[int, str], Counter[str]]:
        """Return the pool of each copy on the clone's node, by its present number, and the bytes for each pool."""
        pools = {number: self.pool or pool for number, pool in _pools_of_copies(tx, disks).items()}
        needs = Counter[str]()
        for disk in disks:
            needs[pools[disk.n]] += disk.size_bytes
        return pools, needs

    def _place(self, tx: Tx, source: Vm, disks: list[Disk], node: str) -> PlacementResult:
        """Check that the clone fits a node. Without one, choose among those in the location of the source."""
        _, needs = self._final_pools(tx, disks)
        moves = node != source.node
        request = PlacementRequest(
            memory_bytes=source.memory_bytes,
            disk_bytes=needs.total(),
            pool=storage.get_pool(tx, disks[0].pool).name,
            firmware=source.firmware,
            node=node,
            excluded=networks.nodes_without(tx, (nic.network for nic in nics_of(tx, self.vm))) if moves else {},
        )
        request = with_requirements(tx, request, get_options(tx, self.vm), pinnings.demand_of(tx, source))
        request = with_new_devices(tx, request, devices_of_plan(tx, get_options(tx, self.vm).plan))
        labels = NewVm(source.project, msgspec.json.decode(source.tags), get_options(tx, self.vm).plan)
        request = with_rules_for_new(tx, request, labels)
        request = with_processor(tx, request, processors.get_settings(tx, self.vm))
        request = with_platform(tx, request, source.node)
        if not node:  # a clone that is still on its way does not count on its target yet
            awaited = frozenset(tx.column("SELECT target FROM clone_target ORDER BY vm"))
            request = within_location_of(tx, msgspec.structs.replace(request, avoided=awaited), self.vm)
        return nodes.place(tx, *with_space(tx, request, needs), {})

    def _first_pools(self, tx: Tx, source: Vm, disks: list[Disk], moves: bool) -> dict[int, str]:
        """Return the pool in which each disk is made on the node of the source, by its present number."""
        pools, needs = self._final_pools(tx, disks)
        if moves and self.pool:
            return dict.fromkeys(pools, _pool_before_move(tx, source.node, self.pool, needs.total()))
        for pool in needs if moves else ():
            require_space(tx, source.node, pool, bytes_on_file_system(tx, source.node, pool, needs))
        return pools

    def _insert_clone(self, tx: Tx, source: Vm, clone: str, disks: list[Disk], node: str) -> None:
        pools = self._first_pools(tx, source, disks, node != source.node)
        clear_text.note_copy(tx, source.id, clear_text.CLONE, pools.values())
        if node != source.node:
            clear_text.note_copy(tx, source.id, clear_text.CLONE, self._final_pools(tx, disks)[0].values(), node)
        options, demand = get_options(tx, self.vm), pinnings.demand_of(tx, source)
        copied = ("project", "node", "vcpu", "memory_bytes", "firmware", "image", "image_name", "user_data")
        rows.insert_vm(
            tx,
            clone,
            name=self.name,
            generation=1,
            power="on" if self.start and node == source.node else "off",
            ssh_keys=tuple(msgspec.json.decode(source.ssh_keys)),
            tags=tuple(msgspec.json.decode(source.tags)),
            created_at_ms=tx.log_time_ms,
            **{name: getattr(source, name) for name in copied},
        )
        for number, disk in enumerate(disks):
            pool = storage.get_pool(tx, pools[disk.n])
            disk_format = pool.kind.format
            copy = Disk(
                vm=clone,
                n=number,
                pool=pool.id,
                path=disk_path(pool.path, f"{clone}-{number}", disk_format),
                format=disk_format,
                size_bytes=disk.size_bytes,
                image="",
                image_format="",
                full_copy=True,
            )
            rows.insert_disk(tx, copy)
        for number, nic in enumerate(nics_of(tx, self.vm)):
            lease = networks.lease(tx, nic.network, vm=clone, nic=number, project=source.project)
            tap = tap_name(clone, number)
            rows.insert_nic(
                tx, Nic(vm=clone, n=number, network=nic.network, mac=lease.mac, address=lease.address, tap=tap)
            )
        kept = VmOptions().taking(options_of("vm", "firmware"), options)  # the platform comes with the disks
        down = tuple(number for number, nic in enumerate(nics_of(tx, self.vm)) if nic.n in kept.disconnected)
        store_options(tx, clone, msgspec.structs.replace(kept, disconnected=down, is_clone=bool(source.user_data)))
        pinnings.book(tx, clone, source.node, demand)
        row_copies.clone_rows(tx, self.vm, clone)
        assign_missing(tx, clone, options.plan)
        give_devices_of_plan(tx, clone, options.plan)


@since(level=5, before=legacy.may_choose_node)
def _may_choose_node(tx: Tx) -> bool:
    return len(tx.column("SELECT id FROM node ORDER BY id LIMIT 2")) > 1


def _pool_before_move(tx: Tx, node: str, final: str, size_bytes: int) -> str:
    """Return a pool on the node of the source for disks that go on to the pool ``final``, in the same format."""
    wanted = storage.get_pool(tx, final)
    for pool, path in tx.mapping("SELECT id, path FROM pool ORDER BY id <> ?, name", (final,)).items():
        if kind_of(path).format == wanted.kind.format:
            with contextlib.suppress(ResourceExhausted):
                require_space(tx, node, pool, size_bytes)
                return str(pool)
    detail = phrase(
        "the clone is made on node {node} first, where no pool of the same kind as {pool} has room for it",
        node=nodes.node_name(tx, node),
        pool=wanted.name,
    )
    raise ResourceExhausted("pool-full", detail, hint="girginosvm storage pool list")


@since(level=3, before=legacy.pools_of_copies)
def _pools_of_copies(tx: Tx, disks: list[Disk]) -> dict[int, str]:
    """Return the pool for the copy of each disk, by the number of the original."""
    return {disk.n: disk.pool for disk in disks}
