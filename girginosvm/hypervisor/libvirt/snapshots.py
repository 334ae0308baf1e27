"""The driver ``Snapshots`` of a real host: snapshots inside qcow2 files and Ceph (``docs/adr/0018-snapshots.md``).

libvirt makes those of a running VM only together with its memory, and not with UEFI. So QEMU is asked directly.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from asyncio import StreamReader, StreamWriter
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt
import libvirt_qemu
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.failpoints import failpoint
from girginosvm.core.host.host_types import DiskSpec, DomainSpec, VolumeSpec
from girginosvm.core.host.vm_types import Consistency, SnapshotFiles, SnapshotSpec
from girginosvm.core.storage.sources import is_rbd
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.system.storage_threads import in_storage_thread
from girginosvm.hypervisor.backup.freezing import REFUSAL
from girginosvm.hypervisor.disk_switch import require_defined_disks
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domain_xml import domain_xml, parse_domain, sockets_and_logs
from girginosvm.hypervisor.libvirt.domains import create_directories
from girginosvm.hypervisor.libvirt.guest_agents import BRIEF_TIMEOUT_S, agent_turn, has_agent
from girginosvm.hypervisor.libvirt.managed_domains import find_running, metadata_of, require_running, write_metadata
from girginosvm.hypervisor.libvirt.processors import record_origin
from girginosvm.hypervisor.libvirt.tuning_xml import set_host_tuning
from girginosvm.hypervisor.migration.snapshot_files import receive_files, send_files
from girginosvm.hypervisor.pauses import saved_memory
from girginosvm.hypervisor.qemu_monitor import block_nodes, job_socket, monitor
from girginosvm.hypervisor.shared_disks.gate import WriteGate
from girginosvm.hypervisor.shared_disks.source_xml import set_disk_path
from girginosvm.hypervisor.shared_disks.stopped import StoppedDisks
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.growing_files import writing_behind

_TIMEOUT_S: Final = 6 * 3600  # the memory of a large guest
_ABORT_INTERVAL_S: Final = 0.5
_FREEZE_TIMEOUT_S: Final = 60
_PAUSE_URI: Final = "urn:girginosvm:pause:1"
_PAUSE_KEY: Final = "girginosvm-pause"
_PAUSE_ELEMENT: Final = f"metadata/{{{_PAUSE_URI}}}pause"


class LibvirtSnapshots:
    """The interface ``Snapshots``."""

    def __init__(
        self, connection: LibvirtConnection, gate: WriteGate | None = None, disks: StoppedDisks | None = None
    ) -> None:
        self._connection = connection
        self._gate, self._disks = gate or WriteGate(connection), disks or StoppedDisks()

    async def create(self, spec: SnapshotSpec, capture: Callable[[], Awaitable[None]] | None = None) -> Consistency:
        """See ``Snapshots``."""
        await self.delete(spec)
        images = [disk.path for disk in spec.disks if is_rbd(disk.path)]
        needs_pause = capture is not None or (bool(images) and len(spec.disks) > 1)
        if images:
            await self._disks.rbd.prepare_change(images)
            capture = partial(self._capture_with_images, images, spec.id, capture)
            spec = replace(spec, disks=tuple(disk for disk in spec.disks if disk.path not in images))
        consistency, in_use = await self._create_in_guest(spec, capture, needs_pause=needs_pause) or (None, frozenset())
        if consistency is None and spec.memory_path:
            raise HostError("domain-off", "cannot save the memory of the VM: it is not running")
        if consistency is None and capture is not None:
            await capture()
        for disk in spec.disks:
            if disk.path not in in_use:  # one that was added without a free slot is not open before the next start
                await qemu_img.change_disk("snapshot", "-c", spec.id, *qemu_img.qcow2_options(disk.path))
        return consistency or "stopped"

    async def _capture_with_images(
        self, images: list[str], snapshot: str, capture: Callable[[], Awaitable[None]] | None
    ) -> None:
        """QEMU would ask Ceph for one snapshot after the other, and each can take a second."""
        await self._disks.rbd.snapshot(images, snapshot)
        if capture is not None:
            await capture()

    async def _create_in_guest(
        self, spec: SnapshotSpec, capture: Callable[[], Awaitable[None]] | None, *, needs_pause: bool
    ) -> tuple[Consistency, frozenset[str]] | None:
        """A cancellation aborts the saving of the memory, and waits for the thread, which lets the guest continue."""
        in_thread = None if capture is None else _for_thread(capture)
        create = partial(_create, spec=spec, capture=in_thread, gate=self._gate, needs_pause=needs_pause)
        call = asyncio.create_task(self._with_guest(spec.vm, "creating a snapshot", create))
        return await self._wait_for(call, spec.vm, saves_memory=bool(spec.memory_path))

    async def _wait_for[AnswerT](self, call: asyncio.Task[AnswerT], vm: str, *, saves_memory: bool) -> AnswerT:
        try:
            return await asyncio.shield(call)
        except asyncio.CancelledError:
            while not call.done():
                if saves_memory:
                    with contextlib.suppress(HostError):  # the job has not begun yet, or has ended
                        await self._with_guest(vm, "cancelling a snapshot", lambda guest: guest.abortJob())
                await asyncio.wait([call], timeout=_ABORT_INTERVAL_S)
            await asyncio.gather(call, return_exceptions=True)
            raise

    async def resume_guest(self, vm: str) -> None:
        """See ``Snapshots``."""
        await self._with_guest(vm, "resuming the guest", _resume)

    async def revert(self, spec: SnapshotSpec) -> None:
        """See ``Snapshots``. Nothing is changed unless all parts of the snapshot exist."""
        sources: list[DiskSpec | VolumeSpec] = [spec.volumes.get(disk.path, disk) for disk in spec.disks]
        missing = [source.path for source in sources if not await self._disks.has_snapshot(source, spec.id)]
        if spec.memory_path and not await in_storage_thread(
            spec.memory_path, path_checks.exists, Path(spec.memory_path)
        ):
            missing.append(spec.memory_path)
        if missing:
            raise HostError("snapshot-lost", f"the VM was not changed: the snapshot is missing in {missing[0]}")
        await self._gate.probe(disk.path for disk in spec.disks)
        await self._gate.open(disk.path for disk in spec.disks)
        await self._with_guest(spec.vm, "powering off", lambda domain: domain.destroy())
        for disk in spec.disks:
            await self._disks.revert(disk, spec.id, spec.volumes.get(disk.path), spec.sizes.get(disk.path, 0))
            failpoint("snapshot.revert-disk:after")
        if spec.memory_path:
            await self._connection.call_separately(
                f"loading the memory of {spec.vm}",
                lambda connection: _load_memory(connection, spec, self._gate),
                timeout_s=_TIMEOUT_S,
            )

    async def save_memory(self, vm: str, path: str) -> None:
        """See ``Snapshots``."""
        save = partial(saved_memory.save, vm=vm, path=Path(path))
        call = self._connection.call_separately(f"saving the memory of {vm}", save, timeout_s=_TIMEOUT_S)
        await self._wait_for(asyncio.create_task(call), vm, saves_memory=True)

    async def load_memory(self, spec: SnapshotSpec) -> None:
        """See ``Snapshots``."""
        paths = [disk.path for disk in spec.disks]
        await self._gate.probe(paths)
        self._gate.require_room(paths)
        await self._gate.open(paths)
        load = partial(_load_once, spec=spec)
        await self._connection.call_separately(f"loading the memory of {spec.vm}", load, timeout_s=_TIMEOUT_S)

    async def delete(self, spec: SnapshotSpec) -> None:
        """See ``Snapshots``."""
        await self._gate.probe(disk.path for disk in spec.disks)
        in_use = await self._with_guest(spec.vm, "deleting a snapshot", lambda domain: _delete(domain, spec)) or ()
        for disk in spec.disks:
            if disk.path not in in_use:
                await self._disks.delete_snapshot(disk, spec.id)
        if spec.memory_path:
            await in_storage_thread(spec.memory_path, Path(spec.memory_path).unlink, missing_ok=True)

    async def export(self, snapshot: str, source: DiskSpec, target: DiskSpec, volume: VolumeSpec | None = None) -> None:
        """See ``Snapshots``."""
        await self._gate.open((source.path, target.path))
        await self._disks.export(snapshot, source, target, volume)

    async def send(
        self, files: SnapshotFiles, reader: StreamReader, writer: StreamWriter, on_progress: Callable[[int], None]
    ) -> None:
        """See ``Snapshots``."""
        await send_files(files, reader, writer, on_progress)

    async def receive(self, files: SnapshotFiles, reader: StreamReader, writer: StreamWriter) -> None:
        """See ``Snapshots``."""
        await receive_files(files, reader, writer)

    async def _with_guest[AnswerT](self, vm: str, action: str, work: Callable[[Any], AnswerT]) -> AnswerT | None:
        """Returns None if the VM is off."""

        def call(connection: Any) -> AnswerT | None:
            domain = find_running(connection, vm)
            return None if domain is None else work(domain)

        return await self._connection.call_separately(f"{action} of {vm}", call, timeout_s=_TIMEOUT_S)


def _for_thread(work: Callable[[], Awaitable[None]]) -> Callable[[], None]:
    """Return a function with which another thread runs ``work`` in this event loop, and waits for it."""
    loop = asyncio.get_running_loop()

    async def run() -> None:
        await work()

    return lambda: asyncio.run_coroutine_threadsafe(run(), loop).result()


def _create(
    domain: Any, spec: SnapshotSpec, capture: Callable[[], None] | None, gate: WriteGate, *, needs_pause: bool
) -> tuple[Consistency, frozenset[str]]:
    """Create the snapshot in the disks that the guest has open. Returns its consistency, and their paths."""
    nodes = block_nodes(domain)
    actions = [
        {"type": "blockdev-snapshot-internal-sync", "data": {"device": nodes[disk.path]["node-name"], "name": spec.id}}
        for disk in spec.disks
        if disk.path in nodes
    ]
    if spec.memory_path and _is_paused_on_request(domain):
        gate.admit(domain)  # it runs for a moment afterwards
    try:
        if spec.memory_path:
            record_origin(domain.connect(), domain)
            _pause(domain)
        consistency: Consistency = "memory" if spec.memory_path else "frozen" if _freeze(domain) else "crash"
        if capture is not None:
            if needs_pause and domain.state()[0] == libvirt.VIR_DOMAIN_RUNNING:
                _pause(domain)  # QEMU then flushes all disks
            capture()
        monitor(domain, "transaction", actions=actions)  # first: after saving the memory QEMU cannot write its disks
        if spec.memory_path:
            _save_memory(domain, spec.memory_path)
    finally:
        has_thawed_early = _resume(domain, may_be_frozen=not spec.memory_path)
    return "crash" if consistency == "frozen" and has_thawed_early else consistency, frozenset(nodes)


def _freeze(domain: Any) -> bool:
    """A guest cannot prevent its snapshot by not answering."""
    if not has_agent(domain):
        return False
    try:
        with agent_turn(domain, "freeze", timeout_s=_FREEZE_TIMEOUT_S, wait_s=2 * _FREEZE_TIMEOUT_S):
            libvirt_qemu.qemuAgentCommand(domain, '{"execute": "guest-fsfreeze-freeze"}', _FREEZE_TIMEOUT_S, 0)
    except libvirt.libvirtError, HostError:
        return False
    return True


def _is_paused_on_request(domain: Any) -> bool:
    return bool(domain.state() == [libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_USER])


def _note_pause(domain: Any, element: str | None) -> None:
    live = libvirt.VIR_DOMAIN_AFFECT_LIVE
    domain.setMetadata(libvirt.VIR_DOMAIN_METADATA_ELEMENT, element, element and _PAUSE_KEY, _PAUSE_URI, live)


def _pause(domain: Any) -> None:
    """Pause the guest, and note in its domain what it did before. libvirt does not tell our pause from a user's."""
    was_paused = _is_paused_on_request(domain)
    if was_paused:
        used, defined = (parse_domain(domain.XMLDesc(flag)).disks for flag in (0, libvirt.VIR_DOMAIN_XML_INACTIVE))
        require_defined_disks(domain.name(), used, defined)
    _note_pause(domain, f'<pause before="{"paused" if was_paused else "running"}"/>')
    domain.suspend()


def _resume(domain: Any, *, may_be_frozen: bool = True) -> bool:
    """Undo what a snapshot has done to the guest, and nothing else.

    Returns whether the guest refuses to thaw. So Windows reports that it has ended a freeze, as it does after 10 s."""
    pause = ET.fromstring(domain.XMLDesc(0)).find(_PAUSE_ELEMENT)
    if pause is not None:
        if _is_paused_on_request(domain):
            domain.resume()  # also one that is to stay paused: only then QEMU opens its disks for writing again
        if pause.get("before") == "paused":
            domain.suspend()
        _note_pause(domain, None)
    # A frozen guest cannot wait for a turn. It also thaws if its answer comes too late.
    if may_be_frozen and has_agent(domain):
        try:
            libvirt_qemu.qemuAgentCommand(domain, '{"execute": "guest-fsfreeze-thaw"}', BRIEF_TIMEOUT_S, 0)
        except libvirt.libvirtError as error:
            return REFUSAL in str(error)
    return False


def _save_memory(domain: Any, path: str) -> None:
    snapshot = ET.Element("domainsnapshot")
    ET.SubElement(snapshot, "memory", snapshot="external", file=path)
    disks = ET.SubElement(snapshot, "disks")
    for disk in parse_domain(domain.XMLDesc(0)).disks:
        ET.SubElement(disks, "disk", name=disk.target, snapshot="no")
    definition = ET.tostring(snapshot, encoding="unicode")
    with writing_behind(path):  # libvirt flushes the file at the end, while the guest is paused
        domain.snapshotCreateXML(definition, libvirt.VIR_DOMAIN_SNAPSHOT_CREATE_NO_METADATA)
    os.chmod(path, 0o600)
    fsync_path(Path(path))
    fsync_path(Path(path).parent)


def _load_once(connection: Any, spec: SnapshotSpec) -> None:
    """The guest stays paused, and so writes nothing, until its file is gone."""
    if find_running(connection, spec.vm) is None and path_checks.exists(Path(spec.memory_path)):
        _restore_paused(connection, spec)
    domain = find_running(connection, spec.vm)
    if domain is not None and (metadata := metadata_of(domain)):  # the memory has an older generation
        write_metadata(domain, replace(metadata, ended=0))
    saved_memory.use_up(Path(spec.memory_path))


def _restore_paused(connection: Any, spec: SnapshotSpec) -> None:
    definition = connection.saveImageGetXMLDesc(spec.memory_path, libvirt.VIR_DOMAIN_SAVE_IMAGE_XML_SECURE)
    if spec.domain is not None:
        definition = _on_this_host(definition, spec.domain)
    create_directories(connection, *sockets_and_logs(definition))
    connection.restoreFlags(spec.memory_path, definition, libvirt.VIR_DOMAIN_SAVE_PAUSED)


def _load_memory(connection: Any, spec: SnapshotSpec, gate: WriteGate) -> None:
    """The guest runs for a moment. Otherwise it could not be told from one that a migration has paused."""
    _restore_paused(connection, spec)
    domain = require_running(connection, spec.vm)
    gate.release_or_end(domain)
    domain.suspend()
    _note_pause(domain, None)  # it was saved with the memory


def _on_this_host(definition: str, spec: DomainSpec) -> str:
    """Return a saved definition with the present paths, processors, bridges and limits.

    A guest does not notice them, and those it had may be another VM's by now."""
    root = ET.fromstring(definition)
    _copy_host_settings(ET.fromstring(domain_xml(spec)), root)
    present = {disk.target: disk for disk in (*spec.disks, *spec.drives) if disk.path}
    for disk in root.iterfind("devices/disk"):
        for chain in disk.findall("backingStore"):  # libvirt reads it from the file
            disk.remove(chain)
        for target in disk.iterfind("target"):
            if found := present.get(target.get("dev", "")):
                set_disk_path(disk, found.path)
                for driver in disk.iterfind("driver"):
                    driver.set("type", found.format)
    for elements, attribute, path in (
        ("*/source[@mode='bind'][@path]", "path", spec.serial_socket),
        ("*/log", "file", spec.serial_log),
        ("graphics[@socket]", "socket", spec.vnc_socket),
        ("graphics/listen", "socket", spec.vnc_socket),
    ):
        for element in root.iterfind(f"devices/{elements}"):
            if Path(element.get(attribute, "")).name == Path(path).name:
                element.set(attribute, path)
    set_host_tuning(root, spec.tuning)
    return ET.tostring(root, encoding="unicode")


def _copy_host_settings(present: ET.Element, saved: ET.Element) -> None:
    """Give each disk and interface of a saved definition the limits and the connection that it has now."""
    twins = {_identity(device): device for device in present.iterfind("devices/*")}
    for kind, tags in (("disk", ("iotune",)), ("interface", ("source", "target", "bandwidth"))):
        for device in saved.iterfind(f"devices/{kind}"):
            if (twin := twins.get(_identity(device))) is not None:
                kept = [child for child in device if child.tag not in tags]
                device[:] = [*kept, *(child for child in twin if child.tag in tags)]


def _identity(device: ET.Element) -> str:
    """Return the MAC address of an interface, or the name of a disk."""
    tag, attribute = ("mac", "address") if device.tag == "interface" else ("target", "dev")
    return next((child.get(attribute, "") for child in device.iterfind(tag)), "")


def _delete(domain: Any, spec: SnapshotSpec) -> frozenset[str]:
    """Delete the snapshot in the files that the guest has open, and return their paths."""
    if job_socket(domain) is not None:  # QEMU would show no snapshots
        raise HostError("libvirt-refused", f"the snapshots of {domain.name()} cannot be changed during a backup")
    nodes = {path: node for path, node in block_nodes(domain).items() if not is_rbd(path)}
    for node in (nodes[disk.path] for disk in spec.disks if disk.path in nodes):
        if any(snapshot["name"] == spec.id for snapshot in node["image"].get("snapshots", ())):
            monitor(domain, "blockdev-snapshot-delete-internal-sync", device=node["node-name"], name=spec.id)
    return frozenset(nodes)
