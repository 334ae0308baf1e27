"""Reads the desired state of a node's VMs from the database."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Collection
from itertools import groupby
from typing import Any, Final

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.messages import Message, message
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.nesting import default_nesting
from girginosvm.features.cluster.processor.pinning_service import tunings_on
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.network.definition import guest_gateway, guest_prefix
from girginosvm.features.network.network.ipv6 import guest_address
from girginosvm.features.network.network.records import Interface, interfaces
from girginosvm.features.replication.shared_disks.records import waiting_vms
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.newer_state import newer_state
from girginosvm.features.storage.image import service as images
from girginosvm.features.vm.passthrough.records import devices_of
from girginosvm.features.vm.start_order.turns import load_turns
from girginosvm.features.vm.vm.desired_state import DesiredDisk, DesiredNic, DesiredVm, VmSize, decode_running_guest
from girginosvm.features.vm.vm.options import decode_options
from girginosvm.features.vm.vm.records import Disk, LeftoverKind, StoredTask, Vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import to_record
from girginosvm.state.sqlite import Row

# A row names an object that is missing, or has a value that cannot be decoded.
_ROW_ERRORS: Final = (NotFound, LookupError, ValueError, msgspec.MsgspecError)
_ON_THIS_NODE: Final = "vm.node = ?"
_ONE_VM: Final = "vm.id = ?"
_SOME_VMS: Final = "vm.id IN (SELECT value FROM json_each(?))"
_STANDBY: Final = "vm.id IN (SELECT r.vm FROM replica r JOIN vm v ON v.id = r.vm WHERE r.node = ? AND r.node <> v.node)"
_LATER_STOP: Final = """SELECT 1 FROM operation
  WHERE subject_id = ? AND kind = 'vm.stop' AND (state = 'running' OR created_index > ?) LIMIT 1"""


class _VmWithReport(Vm, frozen=True, kw_only=True):
    """A VM with its last report, which is empty before the first one, and the time of its newest request."""

    f_state: str
    f_reason: str
    f_generation: int
    f_reboots: int
    f_acceleration: str
    f_agent: bool
    f_problem: str
    asked_ms: int
    booked_vcpu: int
    booked_bytes: int


class _DiskWithImage(Disk, frozen=True, kw_only=True):
    """A disk with the state of this node's copy of its image. ``holder`` is a node that has the image."""

    pool_path: str
    image_name: str | None
    copy: str
    copy_problem: str
    holder: str


def readable_vms(
    reader: Reader, context: NodeContext, only: Collection[str] | None = None
) -> tuple[tuple[DesiredVm, ...], dict[str, str]]:
    """Return the VMs of the context's node whose rows can be read, in order of ID, and by ID what is wrong with each
    of the others. With ``only``, VMs with other IDs are left out."""
    condition, value = _ON_THIS_NODE, context.node
    if only is not None:
        nodes = reader.mapping(f"SELECT id, node FROM vm WHERE {_SOME_VMS} ORDER BY id", (_as_json(only),))
        condition, value = _SOME_VMS, _as_json([vm for vm, node in nodes.items() if node == context.node])
    with contextlib.suppress(*_ROW_ERRORS):
        return _load(reader, context, condition, value), {}
    vms, broken = [], {}
    for vm, name in reader.mapping(f"SELECT id, name FROM vm WHERE {condition} ORDER BY id", (value,)).items():
        try:
            vms.append(desired_vm(reader, context, vm))
        except _ROW_ERRORS as error:
            broken[vm] = f"VM {name}: {error}"
    return tuple(vms), broken


def _as_json(ids: Collection[str]) -> str:
    return msgspec.json.encode(sorted(ids)).decode()


def standby_vms(reader: Reader, context: NodeContext) -> tuple[DesiredVm, ...]:
    """Return the VMs whose standby node is the context's, as they would run there, in order of ID."""
    return _load(reader, context, _STANDBY)


def desired_vm(reader: Reader, context: NodeContext, vm: str) -> DesiredVm:
    """One VM of the context's node."""
    return _load(reader, context, _ONE_VM, vm)[0]


def _load(reader: Reader, context: NodeContext, condition: str, value: str = "") -> tuple[DesiredVm, ...]:
    value = value or context.node
    rows = reader.load(
        _VmWithReport,
        "SELECT vm.*, ifnull(f.state, '') AS f_state, ifnull(f.reason, '') AS f_reason, "
        "ifnull(f.generation, 0) AS f_generation, ifnull(f.reboots, 0) AS f_reboots, "
        "ifnull(f.acceleration, '') AS f_acceleration, ifnull(f.agent, 0) AS f_agent, "
        "ifnull(f.problem, '') AS f_problem, ifnull((SELECT max(created_at_ms) FROM operation o "
        "WHERE o.subject_id = vm.id AND o.generation = vm.generation), 1) AS asked_ms, "
        "vm.vcpu + ifnull(s.vcpu, 0) AS booked_vcpu, vm.memory_bytes + ifnull(s.memory_bytes, 0) AS booked_bytes "
        "FROM vm LEFT JOIN vm_found f ON f.vm = vm.id LEFT JOIN vm_surplus s ON s.vm = vm.id "
        f"WHERE {condition} ORDER BY vm.id",
        (value,),
    )
    # Disks of adopted VMs are outside all pools. They are never created or deleted.
    disks = _disks_by_vm(
        reader.load(
            _DiskWithImage,
            "SELECT vm_disk.*, ifnull(pool.path, '') AS pool_path, "
            "image.name AS image_name, ifnull(c.state, '') AS copy, "
            "ifnull(c.problem, '') AS copy_problem, "
            "ifnull((SELECT node.name FROM image_copy h JOIN node ON node.id = h.node WHERE h.image = vm_disk.image "
            "AND h.state = 'ready' ORDER BY h.node LIMIT 1), '') AS holder "
            "FROM vm JOIN vm_disk ON vm_disk.vm = vm.id LEFT JOIN pool ON pool.id = vm_disk.pool "
            "LEFT JOIN image ON image.id = vm_disk.image "
            "LEFT JOIN image_copy c ON c.image = vm_disk.image AND c.node = ? "
            f"WHERE {condition} AND vm_disk.pool <> '' ORDER BY vm_disk.vm, vm_disk.n",
            (context.node, value),
        )
    )
    nics = _interfaces_by_vm(interfaces(reader, condition, value))
    revisions = firewalls.revisions(reader, condition, value)
    image_directory = str(context.image_path(""))
    unmeasured = _disks_by_vm(
        reader.load(
            Disk,
            "SELECT vm_disk.* FROM vm JOIN vm_disk ON vm_disk.vm = vm.id "
            f"WHERE {condition} AND adopted = 1 AND size_bytes = 0 ORDER BY vm_disk.vm, n",
            (value,),
        )
    )
    if reader.level < 2:  # there are no commands yet to withdraw a request or to report the size of a disk
        rows, unmeasured = [msgspec.structs.replace(row, asked_ms=0) for row in rows], {}
    extras = _extras(reader, context, condition, value)
    reports_guests = processors.knows_processors(reader)
    host = None if processors.knows_machine_features(reader) else host_processor(reader, context.node)
    defaults = {"nested": default_nesting(reader), "reported_host": host}
    return tuple(
        msgspec.structs.replace(
            _desired_vm(row, disks.get(row.id, []), nics.get(row.id, []), context, image_directory),
            firewall_revision=revisions.get(row.id, 0),
            unmeasured_disks=tuple((disk.n, disk.path) for disk in unmeasured.get(row.id, [])),
            is_changeable=reader.level > 1,
            reports_processor=reports_guests and not row.adopted,
            booked=VmSize(row.booked_vcpu, row.booked_bytes) if reports_guests and not row.adopted else None,
            **defaults | extras.get(row.id, {}),
        )
        for row in rows
    )


def _extras(reader: Reader, context: NodeContext, condition: str, value: str) -> dict[str, dict[str, Any]]:
    """Return, by VM ID, the fields of ``DesiredVm`` that come from other tables, such as tasks and options."""

    def rows_of(table: str) -> list[Row]:
        sql = f"SELECT part.* FROM vm JOIN {table} part ON part.vm = vm.id WHERE {condition} ORDER BY vm.id"
        return reader.all(sql, (value,))

    extras: defaultdict[str, dict[str, Any]] = defaultdict(dict)
    for row in rows_of("vm_task"):
        task = extras[row["vm"]]["task"] = to_record(StoredTask, row)
        extras[task.vm]["is_stopped_during_task"] = bool(reader.one(_LATER_STOP, (task.vm, task.created_index)))
    for row in rows_of("vm_restart"):
        extras[row["vm"]]["reported_lacks"] = row["lacks"]
        extras[row["vm"]]["reported_guest"] = decode_running_guest(row.get("guest", ""))
    for row in rows_of("root_password"):
        extras[row["vm"]]["password_hash"] = row["password_hash"]
    for row in rows_of("vm_option"):
        options = extras[row["vm"]]["options"] = decode_options(row["options"])
        if options.nested is not None:
            extras[row["vm"]]["nested"] = options.nested
        for iso in options.isos:
            if not images.local_file(reader, iso, context.node):
                name = images.get_image(reader, iso).name
                extras[row["vm"]]["iso_waiting_for"] = message("step.image-mirror", image=name)
    for vm, rows in _group_by_vm([row for row in rows_of("snapshot") if row["memory_path"]]).items():
        extras[vm]["memory_files"] = tuple(sorted(context.host_path(row["memory_path"]) for row in rows))
    for row in rows_of("vm_hibernation"):
        extra, path = extras[row["vm"]], context.host_path(row["path"])
        extra["memory_files"] = (*extra.get("memory_files", ()), path)
        extra["saved_memory"] = path if row["generation"] else ""
    for row in rows_of("vm_pause"):
        extras[row["vm"]] |= {"is_paused": True, "moved_generation": row["moved_generation"]}
    for vm, tuning in tunings_on(reader, context.node, value if condition == _ONE_VM else "").items():
        extras[vm]["tuning"] = tuning
    for vm in _group_by_vm(rows_of("vm_device")):
        extras[vm]["host_devices"] = tuple(devices_of(reader, vm, context.node))
    for vm in waiting_vms(reader, condition, value):
        extras[vm]["awaits_fence"] = True
    for vm, turn in load_turns(reader, condition, value).items():
        extras[vm]["turn"] = turn
    for row in rows_of("vm_processor"):
        extras[row["vm"]]["processor"] = processors.to_settings(row)
        extras[row["vm"]]["reported_processor"] = processors.decode_guest(row["observed"])
    return extras


def desired_generation(reader: Reader, vm: str, node: str) -> int:
    """The current generation of a VM; 0 when it is no longer on this node."""
    return int(reader.value("SELECT generation FROM vm WHERE id = ? AND node = ?", (vm, node)) or 0)


def is_current(reader: Reader, context: NodeContext, vm: DesiredVm) -> bool:
    """Return whether a VM still has this generation, and neither the database nor a member has it on another node."""
    has_left = newer_state(context).has_left(reader, vm.id)
    return not has_left and desired_generation(reader, vm.id, context.node) == vm.generation


def vms_to_leave_alone(reader: Reader, context: NodeContext) -> tuple[frozenset[str], frozenset[str]]:
    """Return the same as ``moving_vms``. VMs that have left the node, as a member says, count as leaving."""
    leaving, others = moving_vms(reader, context.node)
    if newer := newer_state(context).ahead_of(reader):
        leaving |= set(reader.column("SELECT id FROM vm WHERE node = ? ORDER BY id", (context.node,))) - newer.vms
    return leaving, others


def _group_by_vm(rows: list[dict[str, Any]]) -> dict[str, list[dict[str, Any]]]:
    groups: dict[str, list[dict[str, Any]]] = {}
    for row in rows:
        groups.setdefault(row["vm"], []).append(row)
    return groups


def _interfaces_by_vm(nics: list[Interface]) -> dict[str, list[Interface]]:
    in_order = sorted(nics, key=lambda nic: (nic.vm, nic.n))
    return {vm: list(group) for vm, group in groupby(in_order, key=lambda nic: nic.vm)}


def _disks_by_vm[D: Disk](disks: list[D]) -> dict[str, list[D]]:
    return {vm: list(group) for vm, group in groupby(disks, key=lambda disk: disk.vm)}


def _desired_vm(
    row: _VmWithReport,
    disks: list[_DiskWithImage],
    nics: list[Interface],
    context: NodeContext,
    image_directory: str,
) -> DesiredVm:
    return DesiredVm(
        id=row.id,
        name=row.name,
        generation=row.generation,
        power=row.power,
        stop_mode=row.stop_mode,
        stop_deadline_ms=row.stop_by_ms,
        reboot_requests=row.reboots,
        reboot_force=row.reboot_force,
        deletion=row.deletion,
        adopted=row.adopted,
        vcpu=row.vcpu,
        memory_bytes=row.memory_bytes,
        firmware=row.firmware,
        disks=tuple(_disk(disk, context, image_directory) for disk in disks),
        nics=tuple(_nic(nic) for nic in nics),
        ssh_keys=tuple(msgspec.json.decode(row.ssh_keys)),
        user_data=row.user_data,
        requested_ms=row.asked_ms,
        reported_state=row.f_state,
        reported_reason=row.f_reason,
        reported_generation=row.f_generation,
        reported_reboots=row.f_reboots,
        reported_acceleration=row.f_acceleration,
        reported_agent=row.f_agent,
        reported_problem=row.f_problem,
    )


def _disk(row: _DiskWithImage, context: NodeContext, image_directory: str) -> DesiredDisk:
    base = f"{image_directory}/{images.file_name(row.image, row.image_format)}" if row.image else ""
    return DesiredDisk(
        path=context.host_path(row.path),
        format=row.format,
        size_bytes=row.size_bytes,
        pool=context.host_path(row.pool_path),
        base=base,
        base_format=row.image_format,
        full_copy=row.full_copy,
        waiting_for=_image_wait(row),
        number=row.n,
    )


def _image_wait(row: _DiskWithImage) -> Message | None:
    if row.copy != "wanted":
        return None
    if row.copy_problem:
        return message("step.image-fails", image=row.image_name or "", why=row.copy_problem)
    if not row.holder:
        return message("step.image-mirror", image=row.image_name or "")
    return message("step.image", image=row.image_name or "", node=row.holder)


def _nic(nic: Interface) -> DesiredNic:
    network = nic.network
    is_routed = network.kind == "routed"
    prefix6 = (nic.address6 if is_routed else network.cidr6).partition("/")[2] or "128"
    return DesiredNic(
        mac=nic.mac,
        tap=nic.tap,
        bridge=network.bridge,
        mtu=network.mtu,
        address=nic.address,
        prefix=guest_prefix(network),
        gateway=guest_gateway(network),
        assigned6=nic.address6,
        address6=f"{guest_address(nic.address6)}/{prefix6}" if nic.address6 else "",
        gateway6=network.gateway6,
        slaac=network.slaac,
        number=nic.n,
        secondary=nic.secondary,
        dns=tuple(msgspec.json.decode(network.dns)),
    )


def moving_vms(reader: Reader, node: str) -> tuple[frozenset[str], frozenset[str]]:
    """Return two sets of IDs of VMs that move from or to ``node``.

    The first has the VMs that are leaving the node, or wait there until an old guest is removed. The second has those
    of which the node holds a domain or disks because they are arriving or have left.
    """
    leaving = reader.column(
        "SELECT vm FROM vm_migration WHERE source = ? AND state = 'copying' "
        "UNION SELECT vm FROM vm_leftover WHERE node = ? AND moved = ? ORDER BY vm",
        (node, node, LeftoverKind.TAKEN_OVER),
    )
    others = reader.column(
        "SELECT vm FROM vm_migration WHERE target = ?1 UNION SELECT vm FROM vm_leftover WHERE node = ?1 "
        "UNION SELECT vm FROM vm_recovered WHERE node = ?1 AND former <> '' ORDER BY vm",
        (node,),
    )
    return frozenset(leaving), frozenset(others)
