"""Commands with which a node reports on its VMs. Nodes report differences only."""

from collections.abc import Collection
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.host.host_types import ObservedDomain
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.vm.vm import legacy
from girginosvm.features.vm.vm.capacity import book_guest, booked_size
from girginosvm.features.vm.vm.desired_state import REQUEST_TIMEOUT_MS, RunningGuest, VmSize
from girginosvm.features.vm.vm.records import Vm, disks_of, find_observed, find_vm
from girginosvm.features.vm.vm.rows import retain_disk
from girginosvm.features.vm.vm.service import get_vm, skip_reboots
from girginosvm.state import removals
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Node = Annotated[str, field("ID of the reporting node.", max_length=64)]
# Limits of one report, so that it fits into a log entry.
_MAX_REPORT_DOMAINS: Final = 1000
_MAX_REPORT_BYTES: Final = 128 * 1024


@since(version=3, before=legacy.state_for_events)
def _state_for_events(tx: Tx, state: str, observed_generation: int) -> str:
    """Return the state that an event announces. It is empty for a VM that is off because it is still being built."""
    return "" if state == "stopped" and observed_generation == 0 else state


@action(
    "POST /v1/vms/{vm}/report",
    permission="vm.report",
    summary="Report the state of a VM",
    audit="report that VM {vm} is {state}",
    response=dict[str, str],
    levels=(1, 2, 3),
)
class ReportVm(
    Command,
    frozen=True,
    kw_only=True,
    rename={"failed_generation": "failed", "observed_generation": "reached", "disks_never_created": "unbuilt"},
):
    """Operations up to generation ``reached`` are completed. A problem fails those up to generation ``failed``."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Node
    state: Annotated[str, field("running, paused, stopped, crashed, gone or unknown.", max_length=16)]
    reason: Annotated[str, field("Reason for the state, as libvirt names it.", max_length=500)] = ""
    step: Annotated[str, field("Current step: what is being done or waited for.", max_length=500)] = ""
    observed_generation: Annotated[int, field("Generation of the desired state that has been reached.", ge=0)] = 0
    reboots: Annotated[int, field("Number of reboot requests carried out.", ge=0)] = 0
    acceleration: Annotated[str, field("kvm or tcg.", max_length=8)] = ""
    agent: Annotated[bool, field("The guest agent is connected.")] = False
    problem_code: Annotated[str, field("Error code, if there is a problem.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the problem.", max_length=1000)] = ""
    failed_generation: Annotated[
        int, field("Generation whose operations fail because of the problem; 0: none.", ge=0)
    ] = 0
    sequence: ReportNumber = 0
    disks_never_created: Annotated[
        tuple[int, ...], field("Numbers of the disks that were never created, for a deleted VM.", max_length=64)
    ] = ()
    lacks: Annotated[str, field("What the guest gets at its next start: devices or size.", max_length=16, since=2)] = ""
    processor: Annotated[GuestProcessor | None, field("Processor and machine type, if they changed.", since=3)] = None
    step_message: Annotated[Message | None, field("Code and values of the step.", since=3)] = None
    problem_message: Annotated[Message | None, field("Code and values of the problem.", since=3)] = None
    guest_size: Annotated[VmSize | None, field("Size of the guest, if another one is booked.", since=3)] = None
    guest: Annotated[RunningGuest | None, field("The guest, if it needs a restart.", since=3)] = None
    stopped_generation: Annotated[
        int, field("Generation whose request to stop is done, although the VM is not complete.", ge=0, since=3)
    ] = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        row = tx.load_one(Vm, "SELECT * FROM vm WHERE id = ? AND node = ?", (self.vm, self.node))
        if row is None:
            return {"vm": self.vm}
        nodes.reject_stale_report(tx, self.node, f"vm {self.vm}", self.sequence)
        if self.state == "gone" and row.deletion and self.observed_generation >= row.generation:
            return self._delete_vm(tx, get_vm(tx, self.vm))
        before = find_observed(tx, self.vm)
        generation = self.observed_generation
        if self.state == "gone" and row.deletion:  # an earlier deletion was done; that does not mean the VM was ready
            generation = before.generation if before is not None else 0
            operations.attribute_events_to_last(tx, self.vm, "vm.destroy")
        tx.execute(
            "INSERT OR REPLACE INTO vm_found VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
            (
                self.vm,
                self.state,
                self.reason,
                generation,
                self.reboots,
                self.acceleration,
                int(self.agent),
                self.problem_code,
                self.problem,
                tx.log_time_ms,
            ),
        )
        if self.processor is not None:
            processors.record_observed(tx, self.vm, self.processor)
        if self.guest_size is not None:
            # Until the domain is defined with the newest size, a guest can still be started with an earlier one.
            is_current = self.observed_generation >= row.generation
            book_guest(tx, row, self.guest_size if is_current else self.guest_size.at_least(booked_size(tx, row)))
        self._save_missing_changes(tx)
        state = _state_for_events(tx, self.state, generation)
        if state and (before is None or _state_for_events(tx, before.state, before.generation) != state):
            code = f"vm.{self.state}" if self.reason else f"vm.{self.state}.bare"
            tx.event(f"vm.{self.state}", "vm", self.vm, event_text(code, name=row.name, reason=self.reason))
        if self.problem_code and (before is None or before.problem != self.problem):
            tx.event(
                "vm.problem",
                "vm",
                self.vm,
                event_text("vm.problem", name=row.name, why=as_value(self.problem, self.problem_message)),
            )
        if self.stopped_generation:
            operations.finish_kind(tx, self.vm, self.stopped_generation, "vm.stop")
        if self.observed_generation >= row.generation:
            operations.finish(tx, self.vm, self.observed_generation)
        elif self.failed_generation >= row.generation:
            operations.finish(
                tx,
                self.vm,
                self.failed_generation,
                code=self.problem_code,
                problem=self.problem,
                problem_message=self.problem_message,
            )
        elif self.step:
            operations.set_step(tx, self.vm, self.step_message or self.step)
        return {"vm": self.vm}

    def _save_missing_changes(self, tx: Tx) -> None:
        if not self.lacks:
            tx.execute("DELETE FROM vm_restart WHERE vm = ?", (self.vm,))
            return
        tx.execute("INSERT OR REPLACE INTO vm_restart (vm, lacks) VALUES (?, ?)", (self.vm, self.lacks))
        if self.guest is not None:
            guest = msgspec.json.encode(self.guest).decode()
            tx.execute("UPDATE vm_restart SET guest = ? WHERE vm = ?", (guest, self.vm))

    def _delete_vm(self, tx: Tx, vm: Vm) -> dict[str, str]:
        keeps_disks = vm.deletion == "keep"
        replicated: Collection[str] = ()  # the nodes of a replica retain the files that back these devices
        if tx.version > 1:
            replicated = replicas.device_paths(tx, vm.id).values()
            replicas.release_deleted_vm(tx, vm.id, vm.node, keeps_disks=keeps_disks)
        for disk in disks_of(tx, vm.id) if keeps_disks else ():
            if disk.path not in replicated and disk.n not in self.disks_never_created:
                retain_disk(tx, vm, disk)
        operations.attribute_events_to_last(tx, vm.id, "vm.destroy")
        operations.fail_all_but_deletion(tx, vm.id)
        operations.finish(tx, vm.id, self.observed_generation)
        operations.fail_parts(tx, vm.id)
        removals.delete(tx, "vm", vm.id)
        tx.event("vm.destroyed", "vm", vm.id, event_text("vm.destroyed", name=vm.name))
        return {"vm": vm.id}


@action(
    "POST /v1/vms/{vm}/expire",
    permission="vm.report",
    summary="Cancel a request to shut down or reboot a VM if it has expired",
    audit="check an old request for VM {vm}",
    response=dict[str, bool],
    levels=(2,),
)
class ExpireRequest(Command, frozen=True, kw_only=True):
    """A request expires after 15 minutes by the log's clock, since the host's own clock may be wrong. The VM then keeps
    running. Requests to power off, and to shut down within a time limit, never expire."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Node
    generation: Annotated[int, field("Generation of the request.", ge=1)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        row = tx.load_one(Vm, "SELECT * FROM vm WHERE id = ? AND node = ?", (self.vm, self.node))
        if row is None or row.generation != self.generation or row.deletion:
            return {"expired": False}
        requested_ms = operations.requested_at_ms(tx, self.vm, self.generation)
        if tx.log_time_ms - requested_ms <= REQUEST_TIMEOUT_MS:
            return {"expired": False}
        what = "shut down" if row.power == "off" else "reboot"
        tx.execute(
            "UPDATE vm SET power = 'on', stop_mode = '', stop_by_ms = 0, generation = generation + 1 WHERE id = ?",
            (self.vm,),
        )
        skip_reboots(tx, self.vm)
        detail = (
            f"the request to {what} was older than {REQUEST_TIMEOUT_MS // 60_000} minutes when the node could act on it"
        )
        operations.finish(tx, self.vm, self.generation, code="request-expired", problem=detail)
        tx.event("vm.request-expired", "vm", self.vm, event_text("vm.request-expired", what=what, name=row.name))
        return {"expired": True}


@action(
    "POST /v1/vms/{vm}/disks/report",
    permission="vm.report",
    summary="Report the disk sizes of an adopted VM",
    audit="report the disk sizes of VM {vm}",
    response=dict[str, str],
    levels=(2,),
)
class ReportDiskSizes(Command, frozen=True, kw_only=True):
    """The definition of a VM in libvirt does not contain the sizes of its disks."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Node
    sizes: Annotated[tuple[tuple[int, int], ...], field("Number and size in bytes of each disk.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ? AND adopted = 1", (self.vm, self.node)):
            for number, size in self.sizes:
                tx.execute("UPDATE vm_disk SET size_bytes = ? WHERE vm = ? AND n = ?", (max(0, size), self.vm, number))
        return {"vm": self.vm}


@action(
    "POST /v1/vms/foreign",
    permission="vm.report",
    summary="Report the unmanaged VMs of a node",
    audit="report the unmanaged VMs of node {node}",
    response=dict[str, int],
    levels=(1, 2),
    name="ReportForeign",
)
class ReportUnmanagedVms(Command, frozen=True, kw_only=True):
    """Replaces the node's list of unmanaged VMs: those without girginosvm's metadata, and those that the cluster does
    not have on this node. A possible second copy of a VM is recorded as an event. A long list is sent in parts, each
    for a range of IDs."""

    node: Node
    domains: Annotated[tuple[ObservedDomain, ...], field("The libvirt domains.", max_length=1000)]
    sequence: ReportNumber = 0
    after: Annotated[str, field("The list begins after this ID; empty: at the first one.", max_length=64, since=2)] = ""
    until: Annotated[str, field("The list ends with this ID; empty: no end.", max_length=64, since=2)] = ""

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        nodes.reject_stale_report(tx, self.node, "foreign", self.sequence)
        bounds = (self.node, self.after, self.until, self.until)
        rows = tx.all(
            "SELECT id FROM vm_foreign WHERE node = ? AND id > ? AND (? = '' OR id <= ?) ORDER BY node, id", bounds
        )
        known = {row["id"] for row in rows}
        tx.execute("DELETE FROM vm_foreign WHERE node = ? AND id > ? AND (? = '' OR id <= ?)", bounds)
        for domain in self.domains:
            tx.insert(
                "vm_foreign",
                node=self.node,
                id=domain.id,
                created_index=tx.index,
                name=domain.name,
                state=domain.power.value,
                vcpu=domain.vcpu,
                memory_bytes=domain.memory_bytes,
                firmware=domain.firmware.value,
                disks=msgspec.json.encode(domain.disks).decode(),
                nics=msgspec.json.encode(domain.nics).decode(),
                generation=domain.generation,
            )
            if domain.id not in known:
                self._report_orphan(tx, domain)
        return {"foreign": len(self.domains)}

    def _report_orphan(self, tx: Tx, domain: ObservedDomain) -> None:
        """Record an event when the cluster has the VM on another node, or when a lost VM has returned."""
        row = find_vm(tx, domain.id)
        if row is None and not domain.managed:
            return
        values = {
            "domain": domain.name,
            "node": nodes.node_name(tx, self.node),
            "power": domain.power.value,
            "name": row.name if row else "",
            "other": nodes.node_name(tx, row.node) if row else "",
        }
        text = event_text("vm.stray.elsewhere" if row else "vm.stray.unknown", **values)
        tx.event("vm.stray", "vm", domain.id, text)


def split_report(node: str, domains: tuple[ObservedDomain, ...], *, level: int) -> tuple[ReportUnmanagedVms, ...]:
    """Return the commands that report a node's unmanaged domains, as many as the list needs.

    Below feature level 2 there is only one command, and domains that do not fit are not listed.
    """
    parts: list[list[ObservedDomain]] = [[]]
    size = 0
    for observed in sorted(domains, key=lambda domain: domain.id):
        domain = msgspec.structs.replace(observed, processor=None)  # it is long, and the list does not show it
        length = len(msgspec.msgpack.encode(domain))
        if parts[-1] and (size + length > _MAX_REPORT_BYTES or len(parts[-1]) == _MAX_REPORT_DOMAINS):
            parts.append([])
            size = 0
        parts[-1].append(domain)
        size += length
    if level < 2:
        return (ReportUnmanagedVms(node=node, domains=tuple(parts[0])),)
    ends = [part[-1].id for part in parts[:-1]]
    return tuple(
        ReportUnmanagedVms(node=node, domains=tuple(part), after=after, until=until)
        for part, after, until in zip(parts, ["", *ends], [*ends, ""], strict=True)
    )
