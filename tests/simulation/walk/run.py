"""Carries out actions on a cluster, and checks the invariants after each step."""

from __future__ import annotations

import asyncio
import json

import msgspec

from girginosvm.core.errors import InternalError, Problem
from girginosvm.features.registry import REGISTRY
from tests.simulation.walk import backups, imports, incidents, invariants, join, recoveries, vm_restores
from tests.simulation.walk.audit import Audit
from tests.simulation.walk.cluster import Cluster
from tests.simulation.walk.guest_states import GuestStates
from tests.simulation.walk.markers import Markers, disks_without_snapshot
from tests.simulation.walk.placement_rules import HeldRules

SETTLE_S = 400  # several times the longest pause between two attempts of a reconciler
OUTLAST_S = 70 * 60  # the longest limit of an operation that makes no progress is an hour
SILENT_S = 120


class BrokenInvariant(AssertionError):
    """``violations`` are sentences that begin with the name of the invariant. The message also has all steps."""

    def __init__(self, violations, run):
        self.violations = [text.replace(run.world.root, "") for text in violations]
        warnings = run.world.output.getvalue().splitlines()[-5:]
        super().__init__("\n".join([*self.violations, "", f"seed {run.world.seed}:", *run.history, "", *warnings]))


class Run:
    """An action is a command, by its name in the log and with the fields of REST, or a function of ``incidents``."""

    def __init__(self, world, cluster):
        self.world, self.markers, self.history = world, Markers(), []
        self.cluster = self._main_cluster = cluster
        self.audit, self.guest_states = Audit(), GuestStates()
        self._violations, self._rules = [], HeldRules()
        self.last_hint = ""  # of the last refusal
        self.lost_vms = []  # those that were deleted with their node
        self._started = []  # the operations since the last check, each with its command and its line of the history

    @classmethod
    async def start(cls, world, node_count=2):
        run = cls(world, await Cluster.create(world, node_count))
        await run.settle()
        return run

    def find_vm(self, name):
        return next((vm for vm in self.cluster.vms() if name in (vm.name, vm.id)), None)

    async def set_up_host(self):
        self.cluster = await Cluster.create(self.world, node_count=1)
        await self.settle()

    async def join_host(self):
        """Let the host join. As long as that is refused, the administrator waits and tries again."""
        incidents.end_faults(self.cluster)
        (node,), own = self.cluster.nodes, self.cluster
        deadline_s = self.world.now_s + SETTLE_S
        while obstacles := join.obstacles(node):
            if self.world.now_s > deadline_s:
                raise BrokenInvariant([f"join: {obstacle.text}" for obstacle in obstacles], self)
            for vm in own.list("ListVms", filter="state=hibernated"):
                await self.do("HibernateVm", vm=vm.name, discard_memory=True)
            await asyncio.sleep(0.3)
        self._read_results()  # now, since operations and events stay in the archive of the host
        exported, self.cluster = join.detach(node), self._main_cluster
        own.close()
        await join.join(self.world, node, self.cluster, exported)

    async def do(self, action, /, **fields):
        """Carry out an action, without waiting for its operation. Returns the code of a refusal, or an empty text."""
        arguments = ", ".join([repr(action), *(f"{name}={value!r}" for name, value in fields.items())])
        line = self._record(f"do({arguments})")
        if action not in REGISTRY.commands:
            await getattr(incidents, action)(self, **fields)
            self.world.succeeded.add(action)
            return ""
        try:
            operation = await self._request(action, fields)
        except InternalError as error:
            raise BrokenInvariant([f"errors: {error.detail}"], self) from error
        except Problem as problem:
            self.history[line] += f"  # refused: {problem.code}"
            self.last_hint = problem.hint
            return problem.code
        if operation:
            self._started.append((operation, action, line))
        else:
            self.world.succeeded.add(action)
        return ""

    async def settle(self):
        """End all faults, and wait until the invariants hold. Raises BrokenInvariant if they do not."""
        self._record("settle()")
        incidents.end_faults(self.cluster)
        incidents.repair_links(self.world)
        differences = await self._wait_for_hosts()
        self._read_results()
        violations = [
            *(differences or self.markers.find_violations(self.cluster)),
            *(() if differences else self.guest_states.find_violations(self.cluster)),
            *(() if differences else self._rules.find_violations(self.cluster)),
            *self._violations,
            *self._find_bugs(),
        ]
        if violations:
            raise BrokenInvariant(violations, self)
        await self.guest_states.write(self.cluster)
        self.markers.write(self.cluster)

    async def outlast(self):
        """Wait, without a repair, until no operation runs. Raises BrokenInvariant if one does not end, or if it waits
        for minutes without saying for what."""
        self._record("outlast()")
        began_s, pause_s = self.world.now_s, 0.5
        while running := invariants.running_operations(self.cluster):
            waited_s = self.world.now_s - began_s
            silent = [each for each in running if each.step == "accepted" and waited_s > SILENT_S]
            if silent or waited_s > OUTLAST_S:
                text = "operations: {0.kind} of {0.subject_name} outlasts a fault: {0.step}"
                raise BrokenInvariant([text.format(each) for each in silent or running], self)
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, 30)

    def _record(self, text):
        self.history.append(f"{self.world.now_s:8.2f}  {text}")
        return len(self.history) - 1

    async def _request(self, name, fields):
        """Returns the id of the command's operation, if it has started one."""
        command, request = msgspec.convert(fields, REGISTRY.commands[name]), self.audit.new_request(name)
        vms = {vm.id: vm for vm in map(self.find_vm, fields.get("vms", [fields.get("vm")])) if vm}
        all_vms = self.cluster.vms() if name in recoveries.RECOVERY_COMMANDS else []
        retained_disks = self.cluster.list("ListDisks")
        of_member = [vm for vm in self.cluster.vms() if vm.node == fields["member"]] if name == "RemoveMember" else []
        answer = await self.cluster.execute(command, request.user, reason=request.reason)
        result = msgspec.to_builtins(answer.value) or {}
        if hasattr(command, "single"):
            parts = self.cluster.list("ListBatchResults", operation=result["operation"])
            name, vms = command.single.action.name, {part.vm: vms[part.vm] for part in parts if not part.refusal}
        if name == "AttachDisk":
            disk = next(disk for disk in retained_disks if disk.id == fields["disk"])
            # Right after a join, lists have the ID of the node in place of its name.
            fields = fields | {"retained": self.cluster.place_of(disk)}
        for vm in vms.values():
            later = disks_without_snapshot(self.cluster, vm, fields.get("snapshot"))
            self.markers.note(name, fields | {"later": later}, vm, request, clone=result.get("vm"))
            self.guest_states.note(name, fields, vm, clone=result.get("vm"))
        if name == "StartImport":
            self.markers.note_import(result["vm"], self.world.source_host.chosen_markers(fields))
        if name == "RestoreBackup":
            original = self.cluster.query("ShowVmBackup", backup=fields["backup"]).copy_of or fields["backup"]
            saved, vm = self.world.archive.saved(original)[-1], self.find_vm(result["vm"])
            kept = vm_restores.kept_disks(self.cluster.query("ShowVmBackup", backup=fields["backup"]), vm, fields)
            disks = {file: marker for file, marker in saved.disks.items() if vm_restores.is_restored(file, fields)}
            self.markers.note(name, fields | {"disks": disks, "kept": kept}, vm, request, clone=None)
            if 0 not in kept:
                self.guest_states.note_restore(vm, saved.files, request)
        for vm in all_vms:
            recoveries.note(self, vm, request)
        if result.get("operation") and result.get("accepted") != 0:
            self.audit.expect_event(request)
        if name == "ForgetDisk":
            forgotten = next(disk for disk in retained_disks if disk.id == fields["disk"])
            self.markers.note_forgotten(self.cluster, forgotten)
            incidents.take_disk_away(self.cluster, forgotten)
        elif name == "RemoveMember":
            self.lost_vms += of_member
            incidents.take_host_away(self.cluster, fields["member"])
        return None if name == "FailOperation" else result.get("operation")

    async def _wait_for_hosts(self):
        """Returns the differences between the cluster and its hosts that remain."""
        deadline_s, pause_s = self.world.now_s + SETTLE_S, 0.5
        while self.world.now_s < deadline_s:
            await asyncio.sleep(pause_s)
            if not (invariants.running_operations(self.cluster) or self._find_differences()):
                return []
            await incidents.attach_failed_copies(self)
            await incidents.retain_disks_of_lost_vms(self)
            await imports.give_credentials_again(self)
            pause_s = min(pause_s * 1.3, 7)
        return self._find_differences()

    def _find_differences(self):
        return [*invariants.find_violations(self.cluster), *backups.find_violations(self.cluster, self.world.archive)]

    def _read_results(self):
        self._violations += self.audit.find_violations(self.cluster)
        for id_, command, line in self._started:
            operation = self.cluster.query("ShowOperation", operation=id_)
            self.history[line] += f"  # {operation.problem.code if operation.problem else operation.state}"
            if operation.state == "done":
                self.world.succeeded.add(command)
        self._started.clear()

    def _find_bugs(self):
        for line in map(json.loads, self.world.output.getvalue().splitlines()):
            if line.get("code") in ("bug", "internal-error") or line["event"] == "membership.not-brought":
                yield f"errors: {line['event']}: {line['detail']}"
                break
        for process in (self.cluster.leader, *(node.agent for node in self.cluster.nodes)):
            if process and process.main.done():
                yield f"errors: a process has ended: {process.main.exception()!r}"
