"""Exports the disks of a running QEMU with libvirt's backup job in pull mode, and keeps their dirty bitmaps.

A bitmap is added before the moment of its backup, and records until it is removed. It is never disabled or cleared, and
ends with QEMU or its disk. So one that exists has every write since its backup, whatever was interrupted.
``carriers.py`` gives the next QEMU one that begins with the same content.

These functions run in threads of the connection. libvirt-python has no types, so domains are ``Any``.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt
import msgspec

from girginosvm.core.backup.exports import (
    BITMAP_GRANULARITY_BYTES,
    SCRATCH_SUFFIX,
    ExportedDisk,
    ExportSpec,
    NbdExport,
    bitmap_name,
    bitmap_prefix,
    unreadable_disk,
)
from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.disk_switch import require_defined_disks
from girginosvm.hypervisor.libvirt.domain_xml import parse_domain
from girginosvm.hypervisor.qemu_monitor import block_nodes, has_backup_job, job_socket, monitor, path_of

_CHANGES: Final = "girginosvm-changes"  # the copy of a bitmap that is exported
_GAP: Final = "girginosvm-gap"  # the same for the bitmap of this backup
_ABORT_TIMEOUT_S: Final = 60
_FIRST_POLL_S: Final = 0.005
_LONGEST_POLL_S: Final = 0.1
_WORKING: Final = ("running", "paused")  # QEMU pauses its jobs briefly, and they protect the data meanwhile


class OpenDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk that QEMU has open in the block ``node``. ``previous_bitmap`` is empty if everything has to be read.

    ``bitmap`` is that of this backup. ``was_recording``: this QEMU had it from an earlier call."""

    name: str
    target: str
    node: str
    size_bytes: int
    scratch_file: Path
    previous_bitmap: str
    bitmap: str
    was_recording: bool


def scratch_file(spec: ExportSpec, name: str) -> Path:
    """Return the scratch file of a disk. It is named like an unfinished volume, so that its pool deletes it after a
    crash of the host."""
    return Path(spec.scratch_directory) / f".{spec.vm}-{name}{SCRATCH_SUFFIX}"


def add_bitmaps(domain: Any, spec: ExportSpec) -> list[OpenDisk]:
    """Add the bitmaps of this backup, and return the disks of the request that QEMU has open."""
    if job_socket(domain) is not None:
        raise unreadable_disk(domain.name(), phrase("another program is making a backup of it"))
    used = parse_domain(domain.XMLDesc(0)).disks
    require_defined_disks(domain.name(), used, tuple(spec.disks.values()))
    targets, nodes, disks = {disk.path: disk.target for disk in used}, block_nodes(domain), []
    for name, disk in spec.disks.items():
        if disk.path not in targets:
            continue
        node = nodes[disk.path]
        size_bytes = node["image"]["virtual-size"]
        bitmaps = {bitmap.get("name"): bitmap for bitmap in node.get("dirty-bitmaps", ())}
        own = bitmap_name(spec.destination, spec.backup, name, size_bytes)
        if own not in bitmaps:
            arguments = {"node": node["node-name"], "name": own, "granularity": BITMAP_GRANULARITY_BYTES}
            monitor(domain, "block-dirty-bitmap-add", **arguments)
        previous = bitmap_name(spec.destination, spec.previous_backup, name, size_bytes) if spec.previous_backup else ""
        is_usable = previous in bitmaps and bitmaps[previous]["recording"] and not bitmaps[previous]["busy"]
        disks.append(
            OpenDisk(
                name=name,
                target=targets[disk.path],
                node=node["node-name"],
                size_bytes=size_bytes,
                scratch_file=scratch_file(spec, name),
                previous_bitmap=previous if is_usable else "",
                bitmap=own,
                was_recording=own in bitmaps,
            )
        )
    return disks


def job_xml(disks: list[OpenDisk], socket: Path) -> str:
    """Return the description of the job. libvirt refuses checkpoints for raw disks, so it has none."""
    root = ET.Element("domainbackup", mode="pull")
    ET.SubElement(root, "server", transport="unix", socket=str(socket))
    listed = ET.SubElement(root, "disks")  # libvirt leaves the others out
    for disk in disks:
        element = ET.SubElement(listed, "disk", name=disk.target, backup="yes", type="file", exportname=disk.name)
        ET.SubElement(element, "scratch", file=str(disk.scratch_file))
    return ET.tostring(root, encoding="unicode")


def export_disk(domain: Any, disk: OpenDisk, socket: Path) -> ExportedDisk:
    """Return how to read a disk of a job that has begun: with its changes, if they are known."""
    source = NbdExport(socket=str(socket), name=disk.name)
    if disk.previous_bitmap:
        source = NbdExport(socket=str(socket), name=f"{disk.name}+changes", bitmap=_CHANGES)
        _export_bitmap(domain, disk, disk.previous_bitmap, source)
    return ExportedDisk(name=disk.name, size_bytes=disk.size_bytes, source=source)


def export_gap(domain: Any, disk: OpenDisk, socket: Path) -> ExportedDisk:
    """Return a disk of a job that has begun, whose changes are all writes since the bitmap of this backup was added."""
    source = NbdExport(socket=str(socket), name=f"{disk.name}+gap", bitmap=_GAP)
    _export_bitmap(domain, disk, disk.bitmap, source)
    return ExportedDisk(name=disk.name, size_bytes=disk.size_bytes, source=source)


def _export_bitmap(domain: Any, disk: OpenDisk, bitmap: str, export: NbdExport) -> None:
    """Export the scratch file again, with a copy of a bitmap, since QEMU exports none that records.

    The copy is made after the moment of the backup, so it misses nothing. It ends with the node of the scratch file."""
    node = next(
        node["node-name"]
        for node in monitor(domain, "query-named-block-nodes", flat=True)
        if node["drv"] == "qcow2" and path_of(node["file"]) == str(disk.scratch_file)
    )
    copy = export.bitmap
    monitor(domain, "block-dirty-bitmap-add", node=node, name=copy, granularity=BITMAP_GRANULARITY_BYTES, disabled=True)
    monitor(domain, "block-dirty-bitmap-merge", node=node, target=copy, bitmaps=[{"node": disk.node, "name": bitmap}])
    arguments = {"type": "nbd", "id": f"{copy}-{node}", "node-name": node, "name": export.name, "bitmaps": [copy]}
    monitor(domain, "block-export-add", **arguments)


def is_job_intact(domain: Any, directory: Path, disk_count: int) -> bool:
    """Return whether QEMU still saves what the guest overwrites, on all disks of the job with its socket in
    ``directory``. At an abort that ends first, and for a moment the server then offers the present data."""
    socket = job_socket(domain)
    if socket is None or socket.parent != directory:
        return False
    jobs = [job for job in monitor(domain, "query-jobs") if job["type"] == "backup" and job["status"] in _WORKING]
    return len(jobs) == disk_count


def abort_job(domain: Any, directory: Path) -> None:
    """End the job whose socket is in ``directory``, and wait for that. One of another program stays.

    This also waits while libvirt is still beginning a job for a process that was killed."""
    deadline_s, pause_s = time.monotonic() + _ABORT_TIMEOUT_S, _FIRST_POLL_S
    while has_backup_job(domain):
        if (socket := job_socket(domain)) is not None:
            if socket.parent != directory:
                return
            with contextlib.suppress(libvirt.libvirtError):  # it is ending already
                domain.abortJob()
        if time.monotonic() > deadline_s:
            detail = f"libvirt has not ended the backup job of {domain.name()} within {_ABORT_TIMEOUT_S} s"
            raise HostError("libvirt-timeout", detail)
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, _LONGEST_POLL_S)


def remove_bitmaps(domain: Any, destination: str, is_obsolete: Callable[[str], bool]) -> None:
    """Remove some of the bitmaps of a destination, chosen by their name."""
    for node in monitor(domain, "query-named-block-nodes", flat=True):
        for name in (bitmap.get("name", "") for bitmap in node.get("dirty-bitmaps", ())):
            if name.startswith(bitmap_prefix(destination)) and is_obsolete(name):
                monitor(domain, "block-dirty-bitmap-remove", node=node["node-name"], name=name)
