"""Guests write a new marker to each disk, and a model says which marker each disk must have afterwards."""

from __future__ import annotations

import errno
import itertools
from collections import defaultdict

from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_lun

_BLANK = frozenset({""})
# The commands that replace or release disks, each with the event which says that it has done so. Its operation cannot
# say that: it also fails if only the start of the VM afterwards fails.
_CHANGES = {
    "RevertSnapshot": "vm.snapshot-reverted",
    "RebuildVm": "vm.rebuilt",
    "RestoreBackup": "vm.restored",
    "recovery": "vm.recovered",
    "DetachDisk": "vm.disk-removed",
    "AttachDisk": "vm.disk-attached",
    "DestroyVm": "vm.destroying",
}
_COPIES = ("CreateSnapshot", "CloneVm")


def disks_without_snapshot(cluster, vm, name):
    """The numbers of the disks that have a snapshot neither inside, according to their host, nor in a volume."""
    ids = [each.id for each in cluster.list("ListSnapshots", vm=vm.id) if each.name == name] if name else []
    if not ids:
        return set()
    host = cluster.node(vm.node).host
    paths = {path for state in (host.state, host.state.storage) for path in state.section("snapshots").get(ids[0], {})}
    outside = {row["n"] for row in cluster.engine.rows("SELECT * FROM snapshot_volume") if row["snapshot"] == ids[0]}
    return {disk.number for disk in vm.disks if host.path(disk.path) not in paths} - outside


class Markers:
    """The state of a VM is the set of possible markers for each disk number. A set has several only where the user
    cannot know the order either: for a snapshot that a schedule or a repair has made, and for a revert that
    a deletion has interrupted."""

    def __init__(self):
        self._numbers = itertools.count(1)
        self._states = defaultdict(dict)
        self._recent = defaultdict(lambda: defaultdict(set))  # all markers that each disk had since the last check
        self._imports = set()  # the VMs whose import has begun since the last check
        self._snapshots = {}  # states by VM and name
        self._retained = {}  # the marker of each retained disk, by node and path
        self._forgotten = {}  # the same for those that were forgotten since the last check
        self._requests = []  # those that change or copy disks, and were accepted since the last check

    def note(self, command, fields, vm, request, clone):
        """Record an accepted command. ``vm`` has the details from before it."""
        if command in (*_CHANGES, *_COPIES):
            self._requests.append((command, fields, vm, request, clone))

    def note_import(self, vm, markers):
        """Record the markers that the disks of an imported VM must get."""
        self._set(vm, {number: {marker} for number, marker in enumerate(markers)})
        self._imports.add(vm)

    def note_forgotten(self, cluster, disk):
        """Record the marker of a retained disk before it is taken away. It may not have been checked yet."""
        self._forgotten[disk.node, disk.path] = cluster.host_with(disk).read(disk.path)

    def write(self, cluster):
        """Let all running guests write, except where the model would not know what a request in progress copies."""
        busy = {id_ for _, _, vm, _, clone in self._requests for id_ in (vm.id, clone)}
        for vm in cluster.vms():
            for node in cluster.nodes:
                if vm.id not in busy | node.host.paused_vms and vm.id in node.host.running_vms():
                    self._write_disks(node.host, vm)

    def _write_disks(self, host, vm):
        used = {host.path(disk.path) for disk in host.guest(vm.id).disks}
        for listed in vm.disks:
            if host.path(listed.path) not in used:  # it is being added, or the guest has ejected it
                continue
            marker = f"{vm.name}/{listed.number}#{next(self._numbers)}"
            try:
                host.write_as_guest(vm.id, listed.path, marker)
            except BlockingIOError:  # DRBD has suspended the write: the guest still waits for it
                if is_on_lun(listed.path):  # it waits in multipath, and may reach the array
                    possible = self._states[vm.id].get(listed.number, _BLANK) | {marker}
                    self._set(vm.id, self._states[vm.id] | {listed.number: possible})
                continue
            except OSError as error:
                if error.errno != errno.EIO:
                    raise
                host.domains.pause(vm.id, reason="ioerror")
                return
            self._set(vm.id, self._states[vm.id] | {listed.number: {marker}})

    def find_violations(self, cluster):
        """Compare all disks with the model. Call it when all operations have ended, and their events were read."""
        released, existing = [], {vm.id for vm in cluster.vms()}
        for command, fields, vm, request, clone in self._requests:
            if command == "CloneVm" and clone not in existing and "vm.cloned" not in request.events:
                continue  # it was deleted before it had its disks
            if command in _COPIES:
                self._copy(command, fields, vm, clone)
            elif command == "DestroyVm" and vm.id in existing:
                continue  # a later request has taken the deletion back, so the disks must be as they were
            elif _CHANGES[command] in request.events and (
                command != "recovery" or (_CHANGES[command], vm.id) in request.subjects
            ):
                released += self._change(command, fields, vm)
            elif command == "RevertSnapshot" and vm.id not in existing:  # the deletion may have come before or after it
                state, reverted = self._states[vm.id], self._snapshot(vm, fields["snapshot"])
                self._set(vm.id, {number: state[number] | reverted.get(number, set()) for number in state})
        purged = {vm.id for _, fields, vm, _, _ in self._requests if fields.get("purge")} | self._imports
        self._imports = set()
        self._requests.clear()
        retained = [(vm, number, markers) for vm, number, markers in released if vm.id not in purged]
        return [f"markers: {text}" for text in (*self._check_vms(cluster), *self._check_retained(cluster, retained))]

    def checked_disks(self, cluster):
        """The IDs of the retained disks whose markers have been compared. A host that joins may bring others."""
        return {d.id for d in cluster.list("ListDisks") if cluster.place_of(d) in self._retained}

    def _copy(self, command, fields, vm, clone):
        state = self._snapshot(vm, fields["snapshot"]) if fields.get("snapshot") else self._states[vm.id]
        if command == "CloneVm":
            numbers = [disk.number for disk in vm.disks if disk.number not in fields["later"]]
            self._set(clone, {new: state.get(number, _BLANK) for new, number in enumerate(numbers)})
        else:
            self._snapshots[vm.id, fields["name"]] = state

    def _change(self, command, fields, vm):
        """Returns the disks that the VM no longer has."""
        state = self._states[vm.id]
        if command == "RevertSnapshot":
            kept = {number: state.get(number, _BLANK) for number in fields["later"]}
            saved = self._snapshot(vm, fields["snapshot"])
            self._set(vm.id, {disk.number: saved.get(disk.number, _BLANK) for disk in vm.disks} | kept)
            return []
        if command == "AttachDisk" and (number := fields.get("replace")) is not None:
            self._set(vm.id, state | {number: {self._retained.pop(fields["retained"])}})
            return [(vm, number, state.get(number, _BLANK))]
        if command == "AttachDisk":
            number = min(set(range(len(vm.disks) + 1)) - {disk.number for disk in vm.disks})
            self._set(vm.id, state | {number: {self._retained.pop(fields["retained"])}})
            return []
        if command in ("RestoreBackup", "recovery"):
            saved, kept = fields["disks"].items(), {number: state.get(number, _BLANK) for number in fields["kept"]}
            restored = {int(name.removeprefix("disk").removesuffix(".raw")): {marker} for name, marker in saved}
            self._set(vm.id, restored | kept)
            replaced = [disk.number for disk in vm.disks if fields.get("replace") and disk.number not in kept]
            return [(vm, number, state.get(number, _BLANK)) for number in replaced]
        numbers = list(state) if command == "DestroyVm" else [fields.get("number", 0)]
        self._set(vm.id, state | dict.fromkeys(numbers, _BLANK))
        return [(vm, number, state.get(number, _BLANK)) for number in numbers]

    def _check_vms(self, cluster):
        for vm in cluster.vms():
            for snapshot in cluster.list("ListSnapshots", vm=vm.id):
                self._snapshots[vm.id, snapshot.name] = self._snapshot(vm, snapshot.name)
            found = {disk.number: cluster.node(vm.node).host.read(disk.path) for disk in vm.disks}
            for number, marker in found.items():
                if marker not in (expected := self._states[vm.id].get(number, _BLANK)):
                    yield f"disk {number} of {vm.name} has {marker!r} instead of {sorted(expected)}"
            self._recent.pop(vm.id, None)
            self._set(vm.id, {number: {marker} for number, marker in found.items()})

    def _check_retained(self, cluster, newly_retained):
        found = {(d.node, d.path): cluster.host_with(d).read(d.path) for d in cluster.list("ListDisks")}
        found, self._forgotten = self._forgotten | found, {}
        for key, marker in found.items():
            if marker != self._retained.get(key, marker):
                yield f"the retained disk {key} has {marker!r} instead of {self._retained[key]!r}"
        new = {marker for key, marker in found.items() if key not in self._retained}
        names = {node.name for node in cluster.nodes}  # a lost node has taken its disks along
        for vm, number, markers in newly_retained:
            is_shared = any(is_shared_path(disk.path) for disk in vm.disks if disk.number == number)
            if (vm.node in names or is_shared) and "" not in markers and new.isdisjoint(markers):
                yield f"disk {number} of {vm.name} was to be retained, but none has {sorted(markers)}"
        self._retained |= found

    def _set(self, vm, state):
        self._states[vm] = state
        for number, markers in state.items():
            self._recent[vm][number] |= markers

    def _snapshot(self, vm, name):
        """A snapshot that no request has named was made at some time since the last check."""
        recent = {number: set(markers) for number, markers in self._recent[vm.id].items()}
        return self._snapshots.get((vm.id, name), recent)
