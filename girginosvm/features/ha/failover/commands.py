"""Commands with which users protect a VM against the failure of its host: a copy of its disks on another node."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, SafetyCheckFailed, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.ha.failover import legacy
from girginosvm.features.ha.failover.failover import (
    may_take_from_connected_host,
    stays_online,
    take_from_connected_host,
    take_over,
)
from girginosvm.features.ha.failover.standby import choose_standby, standby_of_companions
from girginosvm.features.ha.shared_standby import service as shared
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.replica import creation, replacement
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.shared_disks.records import pools_of
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.migration.disks import target_path
from girginosvm.features.vm.migration.start import start_disk_copy
from girginosvm.features.vm.vm.records import Vm, disks_of, find_observed
from girginosvm.features.vm.vm.service import get_vm, require_not_migrating
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Target = Annotated[
    str,
    field(
        "Standby node, which has the second copy; empty: the cluster chooses one.",
        flag="node",
        former_flag="target",
        resource="node",
        max_length=253,
    ),
]
FailoverOnly = Annotated[
    bool, field("Accept a node on which the VM can boot, but whose processor allows no live migration.", since=2)
]


@action(
    "POST /v1/vms/{vm}/replicas",
    cli="ha prepare",
    permission="ha.prepare",
    summary="Replicate the disks of a VM to a second node",
    audit="replicate the disks of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2, 3),
    examples=("girginosvm ha protect web01", "girginosvm ha protect web01 --node node2"),
)
class PrepareVm(Command, frozen=True, kw_only=True):
    """Both nodes then have every write (DRBD, protocol C). If the VM's host fails, the VM starts on the second node:
    automatically after `ha arm`, otherwise with `vm recover --from-replica`. A running VM keeps running meanwhile, and
    pauses for a moment at the end.

    For a VM that is replicated already, the command makes a new second copy: on the node that --node names, or on any
    suitable node if the standby node is unreachable or was removed. The VM is not protected until that copy is up to
    date. The old copy is deleted only then.

    A VM on Ceph, NFS or a LUN needs no copy. It gets a standby node at once, and gets another one if the standby node
    fails. A failover takes a LUN from the whole node. So after a false alarm, the node's other VMs on that LUN pause
    until the node reaches the cluster again.

    The command is refused if no node fits now. `vm set VM --protect` waits for a node instead."""

    vm: VmRef
    target: Target = ""
    failover_only: FailoverOnly = False

    def apply(self, tx: Tx) -> OperationStarted:
        raise Conflict(
            "not-looked-up", phrase("the secret of the connection was not created before the command was proposed")
        )


@action(
    "POST /v1/vms/{vm}/replicas/store",
    permission="ha.report",
    summary="Replicate the disks of a VM to a second node, with a given secret",
    audit="replicate the disks of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2, 3),
)
class CreateReplicas(Command, frozen=True, kw_only=True):
    """Sent by the node that received the request of a user."""

    vm: VmRef
    target: Target = ""
    secret: Annotated[str, field("Both nodes prove to each other that they know it.", max_length=400, secret="seal")]
    failover_only: FailoverOnly = False

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        require_not_migrating(tx, row)
        wishes.set_wish(tx, self.vm, is_on=True)
        if pools_of(tx, self.vm):
            if not protections.is_without_copies(tx, self.vm):
                replicas.require_no_replicas(tx, row)
            shared.require_preparable(tx, row, self.target)
            return shared.prepare(
                tx, row, self._choose_standby(tx, row), secret=self.secret, is_named=bool(self.target)
            )
        if self._replaces_copy(tx, row):
            return start_new_copy(tx, row, self._choose_standby(tx, row), secret=self.secret, event="vm.replicas-asked")
        replicas.require_no_replicas(tx, row)
        _allow_tpm(tx, row)
        if self.target == row.node:
            name = nodes.node_name(tx, row.node)
            raise Conflict(
                "same-node",
                phrase(
                    "VM {name} is on node {other_name}; the second copy needs another node",
                    name=row.name,
                    other_name=name,
                ),
            )
        second = self._choose_standby(tx, row)
        disks = disks_of(tx, self.vm)
        creation.insert_set(tx, row, second, secret=self.secret)
        for disk in disks:
            backing = target_path(storage.get_pool(tx, disk.pool).path, self.vm, disk.n, row.generation + 1, "raw")
            creation.insert_disk(tx, self.vm, disk.n, pool=disk.pool, backing=backing, size_bytes=disk.size_bytes)
        creation.insert_copies(tx, self.vm, row.node, second)
        names = replicas.replica_names(tx, self.vm)
        tx.event("vm.replicas-asked", "vm", self.vm, event_text("vm.replicas-asked", name=row.name, nodes=names))
        return start_disk_copy(tx, row, kind="vm.replicate")

    def _choose_standby(self, tx: Tx, row: Vm) -> str:
        """Choose the node for the second copy.

        A failover only boots the VM there, but the standby node is also the only target of a migration. So its
        processor must allow a live migration, unless ``failover_only`` is set.
        """
        avoid, target = replacement.replaced_nodes(tx, self.vm), standby_of_companions(tx, row, self.target)
        try:
            return choose_standby(tx, row, target=target, live=not self.failover_only, avoid=avoid)
        except Conflict as conflict:
            if conflict.code != "cpu-incompatible" or self.failover_only:
                raise
            hint = phrase(
                "{hint}; or add --failover-only, if the VM need not migrate while it runs",
                hint=conflict.hint_message or conflict.hint,
            )
            raise Conflict("cpu-incompatible", conflict.cause, hint=hint) from conflict

    def _replaces_copy(self, tx: Tx, row: Vm) -> bool:
        """Return whether the VM has replicated disks, and is to get a new second copy."""
        return replicas.replica_nodes(tx, self.vm) == (row.node,) or self._leaves_standby(tx, row)

    @since(level=3, before=lambda command, tx, row: False)
    def _leaves_standby(self, tx: Tx, row: Vm) -> bool:
        """Return whether the standby node gives its copy up. Raises the reason if the VM's own one is not enough."""
        standby = replicas.other_node(tx, self.vm, row.node)
        if not replicas.uses_replicas(tx, self.vm) or self.target in (row.node, standby):
            return False
        if not (self.target or tx.one("SELECT 1 FROM node_away WHERE node = ?", (standby,))):
            return False
        replacement.require_usable_source(tx, row)
        return True


@since(level=3, before=legacy.refuse_tpm)
def _allow_tpm(tx: Tx, row: Vm) -> None:
    """Accept a VM with a TPM, since its node puts the state into the log."""


def start_new_copy(tx: Tx, row: Vm, second: str, *, secret: str, event: str) -> OperationStarted:
    """Give a VM with replicated disks a new second copy on the node ``second``. Its own node sends all data there."""
    replacement.replace_standby(tx, row, second, secret=secret)
    tx.event(event, "vm", row.id, event_text(event, name=row.name, nodes=replicas.replica_names(tx, row.id)))
    operation = operations.start(
        tx, kind="vm.replicate", resource="vm", subject_id=f"{row.id} copy", name=row.name, node=second, generation=1
    )
    return OperationStarted(row.id, operation, row.node)


@action(
    "DELETE /v1/vms/{vm}/replicas",
    cli="ha unprepare",
    permission="ha.prepare",
    summary="End the protection of a VM, and delete its second copy",
    audit="end the replication of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
)
class UnprepareVm(Command, frozen=True, kw_only=True):
    """The disks become ordinary ones in their storage pool again, and the copy on the other node is deleted. A running
    VM keeps running meanwhile, and pauses for a moment at the end. A VM in a shared pool only loses its standby
    node."""

    vm: VmRef

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        waits = wishes.is_wanted(tx, self.vm) and not protections.nodes_of(tx, self.vm)
        wishes.forget_wish(tx, self.vm)
        if waits:
            tx.event("vm.protection-withdrawn", "vm", self.vm, event_text("vm.protection-withdrawn", name=row.name))
            return shared.finished_operation(tx, row, "vm.unprepare")
        require_not_migrating(tx, row)
        if protections.has_shared_standby(tx, self.vm):
            return shared.unprepare(tx, row)
        replicas.require_replicas(tx, row)
        replicas.require_current_own_copy(tx, row)
        return start_disk_copy(tx, row, kind="vm.unreplicate")


@action(
    "POST /v1/vms/{vm}/replicas/promote",
    cli="drbd promote",
    permission="ha.promote",
    summary="Start a VM on its standby node after its own node has failed",
    audit="take VM {vm} over from its failed node",
    response=OperationStarted,
    status=202,
    levels=(2,),
    destructive=True,
    preview_path="/v1/vms/{vm}",
    examples=("girginosvm vm recover --from-replica web01",),
)
class PromoteReplica(Command, frozen=True, kw_only=True):
    """MAKE SURE THAT THE FAILED HOST IS OFF, or cut off from its network and the other node. Otherwise the VM can run
    twice. The VM starts from the other copy, which has every write that was confirmed to the guest while both copies
    were connected. A VM that was stopped stays off. When the failed host is back, its copy is brought up to date."""

    vm: VmRef
    force: Annotated[
        bool,
        field(
            "Use the copy even if it is outdated or incomplete; later writes of the VM are then lost. This "
            "option also takes over a protected VM, without losing writes, from an unreachable node whose host "
            "is still on."
        ),
    ] = False

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm(tx, self.vm, allow_deleting=False)
        replicas.require_replicas(tx, row)
        old = nodes.node_name(tx, row.node)
        fallback = replacement.fallback_node(tx, row)
        has_failed = _has_lost_its_copy(tx, row) or (fallback and _is_off_with_failed_copy(tx, row))
        if not nodes.unreachable_name(tx, row.node) and not has_failed:
            raise stays_online(tx, row)
        if self.force and not fallback and may_take_from_connected_host(tx, self.vm):
            return take_from_connected_host(tx, self.vm)
        standby = replicas.other_node(tx, self.vm, row.node)
        other = fallback or standby
        if not (fallback and has_failed):
            require_separated(tx, row, standby, force=self.force)
        state = "outdated" if fallback else state_of_copy(tx, self.vm, other)
        if not other or (not self.force and state not in ("up-to-date", "consistent")):
            where = nodes.node_name(tx, other) if other else phrase("another node")
            raise SafetyCheckFailed(
                "replica-outdated",
                phrase(
                    "cannot start VM {name} on {where}: the state of the copy there is {state}",
                    name=row.name,
                    where=where,
                    state=state,
                ),
                hint=phrase(
                    "repair {old} if possible; --force uses this copy as it is, without the VM's later writes", old=old
                ),
            )
        if fallback:
            replacement.restore(tx, row, fallback)
        result = take_over(tx, row, other, kind="vm.promote", force=self.force)
        replacement.mark_diverged(tx, self.vm, row.node)
        names = {"name": row.name, "node": nodes.node_name(tx, other), "old": old}
        tx.event("vm.promoted", "vm", self.vm, event_text("vm.promoted", **names))
        return result


@since(level=3, before=legacy.has_lost_its_copy)
def _has_lost_its_copy(tx: Tx, row: Vm) -> bool:
    """Return whether a VM's node cannot bring its copy up, for example because DRBD does not fit a new kernel.

    No guest can run there, and the node needs an entry of the log before one does.
    """
    return replicas.is_copy_down(tx, row.id, row.node)


def _is_off_with_failed_copy(tx: Tx, row: Vm) -> bool:
    """Return whether a VM has no guest, and cannot get one on its node since its copy there has had an error."""
    observed = find_observed(tx, row.id)
    has_guest = observed is not None and observed.state in ("running", "paused")
    return not has_guest and replicas.is_detached(tx, row.id, row.node)


@since(level=3)
def require_separated(tx: Reader | Tx, row: Vm, standby: str, *, force: bool) -> None:
    """Refuse a takeover while the standby node is connected to the VM's host, which proves that this host is on.

    The report of an unreachable standby node may be old, so ``force`` overrides that one.
    """
    connection = tx.value("SELECT connection FROM replica_found WHERE vm = ? AND node = ?", (row.id, standby))
    if connection != "connected" or (force and isinstance(tx, Tx) and nodes.unreachable_name(tx, standby)):
        return
    node = nodes.node_name(tx, row.node)
    hint = phrase("repair the node's connection to the cluster, or switch host {node} off and try again", node=node)
    if may_take_from_connected_host(tx, row.id):
        hint = phrase(
            "repair the node's connection to the cluster; or add --force, which restarts the VM with all its writes"
        )
    raise SafetyCheckFailed(
        "replica-connected",
        phrase(
            "VM {name} stays on node {node}: its host is on, since the copy on {standby} is connected to it",
            name=row.name,
            node=node,
            standby=nodes.node_name(tx, standby),
        ),
        hint=hint,
    )


@since(level=3, before=legacy.lacks_writes)
def _lacks_writes(tx: Reader | Tx, vm: str, node: str) -> bool:
    return replicas.lacks_writes(tx, vm, node)


def state_of_copy(tx: Reader | Tx, vm: str, node: str) -> str:
    """Return the state of the copy of a VM's disks on a node.

    Its own report is not enough: a copy that has lost its connection calls itself up to date, even if the VM has
    written more since.
    """
    if _lacks_writes(tx, vm, node):
        return "outdated"
    found = tx.one("SELECT disk FROM replica_found WHERE vm = ? AND node = ?", (vm, node))
    return str(found["disk"]) if found else "unknown"


@action(
    "POST /v1/replicas/reconnect",
    cli="drbd recover",
    permission="ha.recover",
    summary="Attach and connect the copies of replicated disks again",
    audit="connect the copies of replicated disks again",
    response=dict[str, int],
    status=202,
    levels=(2, 3),
    positionals=("vm",),
    examples=("girginosvm ha repair", "girginosvm ha repair web01 --discard node1"),
)
class RecoverReplicas(Command, frozen=True, kw_only=True):
    """Run this command after you have repaired a disk whose copy DRBD has detached. Nodes connect by themselves after a
    failure or a reboot. If both copies were written separately (a split brain), you have to decide which copy is
    overwritten; `ha status --replicas` shows what each of them has. Copies that are connected and up to date stay as
    they are. The answer is the number of replicated VMs whose nodes were asked; `ha status --replicas` shows the
    result."""

    vm: Annotated[str, field("VM; empty: all.", resource="vm", max_length=127)] = ""
    discard: Annotated[
        str,
        field("Node whose copy is overwritten by the other one where they differ.", resource="node", max_length=253),
    ] = ""
    force: Annotated[
        bool,
        field(
            "Use the copy on the VM's own node although the VM waits for the other copy, after a disk error or a "
            "boot. The VM must be stopped, and newer writes on the other copy are lost. No effect if the VM does "
            "not wait.",
            since=2,
        ),
    ] = False

    def apply(self, tx: Tx) -> dict[str, int]:
        if self.force:
            self._use_own_copy(tx)
        if self.discard:
            self._check_discard(tx)
            replicas.discard_copy(tx, self.vm, self.discard)
            return {"vms": 1}
        count = replicas.reconnect(tx, self.vm)
        if count:
            self._log_request(tx)
        return {"vms": count}

    @since(level=3)
    def _log_request(self, tx: Tx) -> None:
        if self.vm:
            text = event_text("vm.reconnect-asked", name=get_vm(tx, self.vm).name)
            tx.event("vm.reconnect-asked", "vm", self.vm, text)
        else:
            tx.event("cluster.reconnect-asked", "cluster", "", event_text("cluster.reconnect-asked"))

    def _named_vm(self, tx: Tx) -> Vm:
        if not self.vm:
            detail = phrase("name the VM whose copy is to be overwritten")
            raise Invalid("vm-required", detail, errors=(field_error("/vm", detail),))
        return get_vm(tx, self.vm)

    def _use_own_copy(self, tx: Tx) -> None:
        """Give up the writes that the copy on the VM's node has missed. The permission ends when that copy is used."""
        row = self._named_vm(tx)
        require_not_migrating(tx, row)
        if not replicas.waits_for_other_copy(tx, self.vm, row.node):
            return
        name, observed = nodes.node_name(tx, row.node), find_observed(tx, self.vm)
        if observed and observed.state in ("running", "paused"):
            raise SafetyCheckFailed(
                "replica-in-use",
                phrase("VM {name} must be powered off before it can go back to older data", name=row.name),
                hint=f"girginosvm vm stop {row.name} --force",
            )
        protections.end_protection(tx, self.vm)
        replicas.force_primary(tx, self.vm, row.node)
        tx.event("vm.copy-forced", "vm", self.vm, event_text("vm.copy-forced", name=row.name, node=name))

    def _check_discard(self, tx: Tx) -> None:
        row = self._named_vm(tx)
        name = nodes.node_name(tx, self.discard)
        if self.discard not in replicas.replica_nodes(tx, self.vm):
            raise NotFound(
                "not-replicated", phrase("node {name} has no copy of the disks of VM {vm}", name=name, vm=row.name)
            )
        if self.discard != row.node and not self.force:
            replicas.require_no_split_after_error(tx, row)
            replicas.require_current_own_copy(tx, row)
        if self.discard == row.node:
            raise SafetyCheckFailed(
                "replica-in-use",
                phrase(
                    "VM {name} uses the copy on {other_name}, so it can't be overwritten",
                    name=row.name,
                    other_name=name,
                ),
                hint=phrase(
                    "if you need the other copy, switch host {name} off, then run: "
                    "girginosvm vm recover --from-replica {vm}",
                    name=name,
                    vm=row.name,
                ),
            )
        text = event_text("vm.copy-discarded", name=row.name, node=name)
        tx.event("vm.copy-discarded", "vm", self.vm, text)
