"""Reads the VMs of a node that joins a cluster, as the commands that bring them along."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from girginosvm.core import codec
from girginosvm.core.holdings import Holding
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.administration.join.commands import JoinVm
from girginosvm.features.cluster.processor.pinning_service import find_pinning
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.vm.schedule.service import exported_schedules
from girginosvm.features.vm.snapshot.service import ImportedSnapshot, hidden_snapshots, saved_processors, snapshots_of
from girginosvm.features.vm.vm.desired_state import ImportedDisk, ImportedNic
from girginosvm.features.vm.vm.options import VmOptions, get_options
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state import row_copies
from girginosvm.state.reader import Reader

# What remains of a log entry besides the envelope, and a longer name of the VM.
_MAX_BYTES: Final = codec.MAX_COMMAND_BYTES - 4096
# Encryption adds a prefix, a nonce and a tag to each secret, and Base64 a third of its length.
_BYTES_PER_SECRET: Final = 64


def joining_vms(
    reader: Reader, holdings: Sequence[Holding], node: str, decrypt: Callable[[str], str]
) -> tuple[JoinVm, ...]:
    """Return the commands for the VMs of a node. Secrets are in plain text.

    A VM that is too large for a log entry goes without its largest declared rows, or it could not join at all.
    """
    return tuple(_without_excess(_command(reader, holdings, vm, decrypt)) for vm in _vms_of(reader, node))


def obstacles(
    reader: Reader, holdings: Sequence[Holding], node: str, decrypt: Callable[[str], str]
) -> tuple[Message, ...]:
    """Return what a join would lose now: work in progress, and rows that do not fit into a log entry."""
    found = [clauses(filter(None, obstacle)) for obstacle in row_copies.join_obstacles(reader, holdings, node)]
    if reader.one("SELECT 1 FROM disk_kept WHERE node = ? AND deleting AND path GLOB '*.memory*' LIMIT 1", (node,)):
        found.append(phrase("saved memory is still being deleted"))  # the cluster would keep it as a retained disk
    return (*found, *data_left_out(reader, holdings, node, decrypt))


def data_left_out(
    reader: Reader, holdings: Sequence[Holding], node: str, decrypt: Callable[[str], str]
) -> tuple[Message, ...]:
    """Return a text for each VM whose rows do not all fit into a log entry."""
    return tuple(
        phrase(
            "VM {name} has too many database records to be transferred with its node: {tables}",
            name=vm.name,
            tables=vm.left_out,
        )
        for vm in joining_vms(reader, holdings, node, decrypt)
        if vm.left_out
    )


def _vms_of(reader: Reader, node: str) -> list[Vm]:
    return reader.load(Vm, "SELECT * FROM vm WHERE node = ? ORDER BY id", (node,))


def _command(reader: Reader, holdings: Sequence[Holding], vm: Vm, decrypt: Callable[[str], str]) -> JoinVm:
    options = get_options(reader, vm.id)
    return JoinVm(
        node=vm.node,
        id=vm.id,
        name=vm.name,
        project=vm.project,
        project_id=reader.value("SELECT id FROM project WHERE name = ?", (vm.project,)) or "",
        generation=vm.generation,
        power=vm.power,
        adopted=vm.adopted,
        vcpu=vm.vcpu,
        memory_bytes=vm.memory_bytes,
        firmware=vm.firmware,
        image=vm.image,
        image_name=vm.image_name,
        ssh_keys=tuple(msgspec.json.decode(vm.ssh_keys)),
        user_data=decrypt(vm.user_data),
        tags=tuple(msgspec.json.decode(vm.tags)),
        notes=vm.notes,
        external_id=vm.external_id,
        created_at_ms=vm.created_at_ms,
        anti_affinity=vm.anti_affinity,
        anti_affinity_soft=vm.anti_affinity_soft,
        disks=_disks(reader, vm.id),
        nics=() if vm.deletion else _nics(reader, vm.id),  # the cluster may have given its addresses to others
        firewall=firewalls.policy_without_groups(reader, vm.id),
        options=None if options == VmOptions() else options,
        pinning=find_pinning(reader, vm.id, vm.node),
        snapshots=msgspec.convert(snapshots_of(reader, vm.id), tuple[ImportedSnapshot, ...], from_attributes=True),
        schedules=exported_schedules(reader, vm.id),
        saved_processors=_by_processor(saved_processors(reader, vm.id)),
        hidden_snapshots=hidden_snapshots(reader, vm.id),
        rows=row_copies.rows_to_bring(reader, holdings, vm.id, decrypt),
        stop_mode=vm.stop_mode,
        stop_by_ms=vm.stop_by_ms,
        deleted=bool(vm.deletion),
    )


def _disks(reader: Reader, vm: str) -> tuple[ImportedDisk, ...]:
    """A disk has a number only if that differs from its position, since level 1 knows no numbers."""
    rows = reader.all(
        "SELECT ifnull(pool.name, '') AS pool, vm_disk.path, format, size_bytes, image, image_format, full_copy, "
        "iif(n = row_number() OVER (ORDER BY n) - 1, 0, n) AS number "
        "FROM vm_disk LEFT JOIN pool ON pool.id = vm_disk.pool WHERE vm = ? ORDER BY n",
        (vm,),
    )
    return msgspec.convert(rows, tuple[ImportedDisk, ...], strict=False)


def _nics(reader: Reader, vm: str) -> tuple[ImportedNic, ...]:
    """Interfaces are numbered like disks."""
    rows = reader.all(
        "SELECT ifnull(network.name, '') AS network, mac, address, tap, vm_nic.bridge, "
        "iif(n = row_number() OVER (ORDER BY n) - 1, 0, n) AS number "
        "FROM vm_nic LEFT JOIN network ON network.id = vm_nic.network WHERE vm = ? ORDER BY n",
        (vm,),
    )
    leases = {nic.mac: {"address6": nic.address6, "secondary": nic.secondary} for nic in interfaces_of(reader, vm)}
    nics = msgspec.convert(rows, tuple[ImportedNic, ...])
    return tuple(msgspec.structs.replace(nic, **leases.get(nic.mac, {})) for nic in nics)


def _by_processor(guests: dict[str, GuestProcessor]) -> tuple[tuple[GuestProcessor, tuple[str, ...]], ...]:
    """Each processor is named once: with one for each of 64 snapshots, the command could be too large for the log."""
    return tuple(
        (guest, tuple(snapshot for snapshot, other in guests.items() if other == guest))
        for guest in dict.fromkeys(guests.values())
    )


def _without_excess(command: JoinVm) -> JoinVm:
    rows, excess = list(command.rows), _size(command) - _MAX_BYTES
    for row in sorted(command.rows, key=_row_size, reverse=True):
        if excess <= 0:
            break
        rows.remove(row)
        excess -= _row_size(row)
    left_out = ", ".join(sorted({row.table for row in command.rows if row not in rows}))
    return msgspec.structs.replace(command, rows=tuple(rows), left_out=left_out)


def _size(command: JoinVm) -> int:
    """Return an upper bound for the bytes of a command in the log, where its secrets are encrypted."""
    rest = codec.encode(msgspec.structs.replace(command, rows=()))
    return len(rest) + _growth(command.user_data) + sum(map(_row_size, command.rows))


def _row_size(row: row_copies.BroughtRow) -> int:
    return len(codec.encode(row)) + sum(map(_growth, row.secrets.values()))


def _growth(secret: str) -> int:
    return len(secret.encode()) // 3 + _BYTES_PER_SECRET
