"""Runs in a ``NewDebianHost``: the drivers use one feature after another, with guests that AppArmor confines.

    python3 -m apparmor_scenario PEERS FEATURE...

``PEERS`` is JSON. Each feature prints a line of JSON with its error and with what the kernel has denied meanwhile, and
the next one runs in any case. A start is slow there, so the features share a guest, but each also works alone.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import time
import traceback
import uuid
from collections.abc import Awaitable, Callable
from functools import partial, partialmethod
from pathlib import Path
from typing import Any, Final

import libvirt
import libvirt_qemu
import msgspec
from msgspec.structs import replace

from girginosvm.core.backup import restores
from girginosvm.core.backup.exports import SCRATCH_SUFFIX, ExportSpec
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import HostError
from girginosvm.core.headroom import headroom_for
from girginosvm.core.host.host_types import (
    Acceleration,
    DiskCopySpec,
    DiskSpec,
    DomainSpec,
    Firmware,
    MigrationSpec,
    NicSpec,
    VolumeSpec,
)
from girginosvm.core.host.pool_paths import DATA_DIRECTORY, STORAGE_DIRECTORY, disk_path
from girginosvm.core.host.probe_types import IsolatedNic
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.settings import Settings
from girginosvm.core.storage.shared import NfsSettings, SharedPoolSpec, nfs_pool_path
from girginosvm.daemon.diagnostics.apparmor_facts import apparmor_facts
from girginosvm.hypervisor import file_ownership, qemu_monitor
from girginosvm.hypervisor.apparmor import confinement, denials
from girginosvm.hypervisor.backup.nbd_server import NbdServer
from girginosvm.hypervisor.backup.reader import open_disk
from girginosvm.hypervisor.backup.writer import open_for_writing
from girginosvm.hypervisor.converter import file_disk
from girginosvm.hypervisor.converter.source_file import SourceFile
from girginosvm.hypervisor.libvirt import connection as libvirt_connection
from girginosvm.hypervisor.libvirt import migration as libvirt_migration
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domain_xml import disk_xml
from girginosvm.hypervisor.libvirt.host import LibvirtHost
from girginosvm.hypervisor.storage.backing_chain import read_chain
from girginosvm.hypervisor.trial import guest_image

_RUNTIME: Final = Path("/run/girginosvm")
_IMAGE: Final = Path(DATA_DIRECTORY, "images/0a0a0a0a-0000-4000-8000-000000000000.qcow2")
_OTHER_POOL: Final = "/data/pool"  # no rule of Debian or of ours names this directory
_DISK_BYTES: Final = 4 * MIB
_FREE_OFFSET: Final = 2 * MIB  # behind what the guest uses
_TIMEOUT_S: Final = 420  # of a feature
_BRIDGE: Final = "br-guests"
_UNCONFINED: Final = """<domain type="kvm"><name>unconfined</name><memory unit="MiB">16</memory>
<os><type arch="x86_64">hvm</type></os><seclabel type="none" model="apparmor"/></domain>"""
_PORTS: Final = {"libvirt": 49152, "memory": 49153, "disks": 49154}
_REPORT_PORT: Final = 49155  # the source of the migration tells the target how it has ended


class Peers(msgspec.Struct, frozen=True):
    """``other`` is the address of the second host. ``moving_vm`` migrates from the first to the second."""

    own: str
    other: str
    is_first: bool
    moving_vm: str
    ceph: SharedPoolSpec | None = None


class Source:
    """The disk in a backup."""

    size_bytes = _DISK_BYTES
    content = guest_image.disk_start().ljust(_FREE_OFFSET, b"\0").ljust(_DISK_BYTES, b"r")

    def read(self, offset: int, length: int) -> bytes:
        return self.content[offset : offset + length]


class Guests:
    """The drivers of this host, with the paths that the agent gives them."""

    def __init__(self, peers: Peers) -> None:
        self.peers, self.host = peers, LibvirtHost("qemu:///system", _RUNTIME)
        self.host.shared_pools.set_recorder(self._record)
        self._connection = LibvirtConnection("qemu:///system")
        self._shared: DomainSpec | None = None

    async def _record(self, _vm: str, _addresses: dict[str, tuple[str, ...]]) -> None:
        """There is no log for the clients of Ceph."""

    async def prepare(self) -> None:
        for directory in (_IMAGE.parent, Path(DATA_DIRECTORY, "seeds")):
            file_ownership.ensure_directory(directory, 0o755)
        write_image(_IMAGE)
        run("ip", "link", "add", _BRIDGE, "up", "type", "bridge")
        for pool in (STORAGE_DIRECTORY, _OTHER_POOL):
            await self.host.volumes.ensure_pool(pool)

    async def disk(
        self, pool: str = STORAGE_DIRECTORY, target: str = "vda", kind: str = "qcow2", *, has_image: bool = True
    ) -> DiskSpec:
        path = disk_path(pool, f"{uuid.uuid4()}-0", kind)
        base: dict[str, Any] = {"base": str(_IMAGE), "base_format": "qcow2"} if has_image else {}
        await self.host.volumes.ensure_pool(pool)
        await self.host.volumes.ensure(VolumeSpec(path=path, format=kind, size_bytes=_DISK_BYTES, pool=pool, **base))
        return DiskSpec(path, kind, target, serial=target)

    def spec(self, *disks: DiskSpec, vm: str = "", **options: Any) -> DomainSpec:
        vm = vm or str(uuid.uuid4())
        (seed := Path(DATA_DIRECTORY, "seeds", f"{vm}.iso")).write_bytes(bytes(2048))
        spec = DomainSpec(
            id=vm,
            name="guest",
            generation=1,
            vcpu=1,
            memory_bytes=32 * MIB,
            firmware=Firmware.BIOS,
            acceleration=Acceleration.KVM,
            disks=(*disks, DiskSpec(str(seed), "raw", "vdz", serial="cidata", read_only=True)),
            nics=(),
            serial_log=f"{DATA_DIRECTORY}/serial/{vm}.log",
            serial_socket=f"{_RUNTIME}/vm/{vm}.serial",
            vnc_socket=f"{_RUNTIME}/vm/{vm}.vnc",
        )
        return replace(spec, **options)

    async def start(self, vm: DomainSpec) -> DomainSpec:
        await self.host.domains.define(vm)
        await self.host.domains.start(vm.id, generation=1)
        await self.require_confined(vm)
        return vm

    async def require_confined(self, vm: DomainSpec) -> None:
        (domain,) = await self.host.domains.observe([vm.id])
        pid = Path(f"/run/libvirt/qemu/{vm.domain_name}.pid").read_text().strip()
        label = Path(f"/proc/{pid}/attr/apparmor/current").read_text().strip()
        assert (domain.power.value, label) == ("running", f"libvirt-{vm.id} (enforce)"), (domain.power, label)

    async def shared(self) -> DomainSpec:
        """The guest of most features: a linked clone with a network interface."""
        if self._shared is None:
            nic = NicSpec("52:54:00:00:00:07", _BRIDGE, f"gvm{uuid.uuid4().hex[:8]}")
            self._shared = await self.start(self.spec(await self.disk(), nics=(nic,)))
        return self._shared

    async def with_two_disks(self) -> DomainSpec:
        """The shared guest, which gets a linked clone from another pool while it runs."""
        vm = await self.shared()
        if len(vm.disks[:-1]) < 2:
            vm = self.change_disks(vm.disks[0], await self.disk(_OTHER_POOL, "vdb"))
            await self.host.domains.define(vm)
            await self.host.devices.update(vm)
        return vm

    async def end_all(self) -> None:
        """Keep what a failed feature has left from failing the next one."""

        def destroy(connection: Any) -> None:
            for domain in connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE):
                domain.destroy()

        self._shared = None
        with contextlib.suppress(HostError):
            await self._connection.call("ending all guests", destroy)

    def change_disks(self, *disks: DiskSpec) -> DomainSpec:
        """Note the disks that the shared guest has besides its seed."""
        assert self._shared is not None
        self._shared = replace(self._shared, disks=(*disks, self._shared.disks[-1]))
        return self._shared

    async def end(self, vm: DomainSpec) -> None:
        await self.host.domains.power_off(vm.id, generation=1)

    async def call(self, vm: DomainSpec, work: Callable[[Any], Any]) -> Any:
        return await self._connection.call("testing", lambda connection: work(connection.lookupByUUIDString(vm.id)))

    async def qemu_io(self, vm: DomainSpec, disk: DiskSpec, command: str) -> None:
        """Run a command of qemu-io on the path that the guest's requests take. It prints into QEMU's log."""
        number, log = ord(disk.target[-1]) - ord("a"), Path(f"/var/log/libvirt/qemu/{vm.domain_name}.log")
        line = f'qemu-io -d /machine/peripheral/virtio-disk{number}/virtio-backend "{command}"'
        assert not await self.call(vm, lambda domain: libvirt_qemu.qemuMonitorCommand(domain, line, 1))
        assert "failed" not in log.read_text().rpartition("starting up")[2], log.read_text()[-500:]

    async def write(self, vm: DomainSpec, letter: str) -> None:
        for disk in vm.disks[:-1]:
            await self.qemu_io(vm, disk, f"write -f -P {ord(letter)} {_FREE_OFFSET} 4096")

    async def back_up(
        self, vm: DomainSpec, meanwhile: Callable[[], Awaitable[Any]] | None = None, *, previous: str | None = None
    ) -> set[bytes]:
        """Return the different bytes that a backup reads where ``write`` writes. The first one has the name "full"."""
        disks = {f"disk{number}": disk for number, disk in enumerate(vm.disks[:-1])}
        spec = ExportSpec(
            vm=vm.id,
            backup="changes" if previous else "full",
            previous_backup=previous,
            destination="near",
            disks=disks,
            scratch_directory=_OTHER_POOL,
        )
        export, found = await self.host.disk_exports.begin(spec), set()
        try:
            assert export.consistency == "crash", export
            if meanwhile is not None:
                await meanwhile()
            for disk in export.disks:
                assert disk.is_incremental == bool(previous), disk
                with open_disk(disk) as source:
                    found.add(bytes(source.read(_FREE_OFFSET, 1)))
        finally:
            is_intact = await self.host.disk_exports.finish(vm.id, succeeded=True)
        assert is_intact
        return found

    async def use(self, vm: DomainSpec) -> None:
        """Write to all disks, find that in a backup, and end the guest."""
        await self.write(vm, "u")
        assert await self.back_up(vm) == {b"u"}
        await self.end(vm)


def write_image(path: Path) -> Path:
    path.write_bytes(guest_image.image_file())
    file_ownership.set_qemu_group(path, 0o640)
    return path


def run(*argv: str) -> None:
    subprocess.run(argv, check=True, stdout=sys.stderr)


async def patiently(attempt: Callable[[], Awaitable[Any]]) -> Any:
    """Repeat a call whose limit of time is too short for an emulated host."""
    end_s = time.monotonic() + _TIMEOUT_S / 3
    while time.monotonic() < end_s:
        with contextlib.suppress(HostError, OSError):
            return await attempt()
        await asyncio.sleep(2)
    return await attempt()


async def start(guests: Guests) -> None:
    vm = await guests.shared()
    assert read_chain(vm.disks[0].path) == (str(_IMAGE),)


async def consoles(guests: Guests) -> None:
    vm = await guests.shared()
    await patiently(partial(guests.host.trials.ask_guest, vm.id, "write", "c0ffee00"))
    assert (await patiently(partial(guests.host.trials.ask_guest, vm.id, "screen"))).marker == "c0ffee00"
    assert "c0ffee00" in Path(vm.serial_log).read_text(errors="replace")


async def added_disk(guests: Guests) -> None:
    await guests.write(await guests.with_two_disks(), "a")


async def added_hardware(guests: Guests) -> None:
    """A guest that has started without an interface gets one with vhost-net, and more memory and processors."""
    vm = await guests.start(guests.spec(await guests.disk(), memory_bytes=GIB, headroom=headroom_for(1, GIB)))
    vm = replace(vm, nics=(NicSpec("52:54:00:00:00:09", _BRIDGE, f"gvm{uuid.uuid4().hex[:8]}"),))
    await guests.host.devices.update(vm)
    await guests.host.devices.grow_guest(replace(vm, vcpu=2, memory_bytes=GIB + 128 * MIB))
    pid = Path(f"/run/libvirt/qemu/{vm.domain_name}.pid").read_text().strip()
    assert "/dev/vhost-net" in [os.path.realpath(link) for link in Path(f"/proc/{pid}/fd").iterdir()]
    _, _, memory_kib, vcpu, _ = await guests.call(vm, lambda domain: domain.info())
    assert (vcpu, memory_kib) == (2, (1024 + 128) * 1024), (vcpu, memory_kib)
    await guests.end(vm)


async def huge_pages(guests: Guests) -> None:
    """The host is too small for a page of 1 GiB, so QEMU gets the same kind of memory with a page of 2 MiB."""
    Path("/proc/sys/vm/nr_hugepages").write_text("1")
    memory = {"qom-type": "memory-backend-memfd", "id": "huge", "size": 2 * MIB, "hugetlb": True, "prealloc": True}
    vm = await guests.shared()
    await guests.call(vm, partial(qemu_monitor.monitor, command="object-add", **memory))
    assert Path("/sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages").read_text() == "0\n"
    await guests.call(vm, partial(qemu_monitor.monitor, command="object-del", id="huge"))


async def backup(guests: Guests) -> None:
    """After a screenshot, libvirt writes the profile anew, without the scratch files."""
    vm = await guests.with_two_disks()

    async def meanwhile() -> None:
        assert (await guests.host.guest_probes.screenshot(vm.id)).startswith(b"\x89PNG")
        await guests.write(vm, "n")

    await guests.write(vm, "b")
    assert await guests.back_up(vm, meanwhile) == {b"b"}
    assert await guests.back_up(vm, previous="full") == {b"n"}


async def snapshot(guests: Guests) -> None:
    """With the memory. The revert starts a new QEMU."""
    vm = await guests.shared()
    memory = f"{STORAGE_DIRECTORY}/{vm.id}.memory"
    spec = SnapshotSpec(vm=vm.id, id=str(uuid.uuid4()), disks=vm.disks[:-1], memory_path=memory, domain=vm)
    await guests.write(vm, "s")
    assert await guests.host.snapshots.create(spec) == "memory"
    await guests.write(vm, "t")
    await guests.host.snapshots.revert(spec)
    await guests.host.domains.start(vm.id, generation=1)
    await guests.require_confined(vm)
    await guests.qemu_io(vm, vm.disks[0], f"read -P {ord('s')} {_FREE_OFFSET} 4096")
    await guests.host.snapshots.delete(spec)


async def moved_disks(guests: Guests) -> None:
    """After the switch of the first disk, libvirt writes the profile anew, without the copy of the second."""
    vm = await guests.with_two_disks()
    new = {disk.path: await guests.disk(_OTHER_POOL, disk.target, has_image=False) for disk in vm.disks[:-1]}
    await guests.host.migrations.copy_disks(DiskCopySpec(vm=vm.id, generation=1, disks=new))
    vm = await guests.start(guests.change_disks(*new.values()))
    await guests.write(vm, "m")


async def cancelled_move(guests: Guests) -> list[str]:
    """Return the paths of the two copies. They are begun here, since the driver would finish them too soon."""
    vm = await guests.with_two_disks()
    copies = [await guests.disk(_OTHER_POOL, disk.target, has_image=False) for disk in vm.disks[:-1]]

    def begin(domain: Any) -> None:
        flags = libvirt.VIR_DOMAIN_BLOCK_COPY_REUSE_EXT | libvirt.VIR_DOMAIN_BLOCK_COPY_TRANSIENT_JOB
        for copy in copies:
            domain.blockCopy(copy.target, disk_xml(copy), None, flags)

    await guests.call(vm, begin)
    await guests.host.migrations.cancel(vm.id)
    assert "<mirror" not in await guests.call(vm, lambda domain: domain.XMLDesc(0))
    await guests.write(vm, "x")
    return [copy.path for copy in copies]


async def hibernation(guests: Guests) -> None:
    vm, memory = await guests.shared(), f"{STORAGE_DIRECTORY}/{uuid.uuid4()}.hibernated"
    await guests.host.snapshots.save_memory(vm.id, memory)
    await guests.host.snapshots.load_memory(SnapshotSpec(vm=vm.id, id="", disks=(), memory_path=memory, domain=vm))
    await guests.host.domains.start(vm.id, generation=1, may_boot=False)
    await guests.require_confined(vm)
    await guests.write(vm, "h")


async def clone(guests: Guests) -> None:
    """Of a running guest."""
    vm, disk = await guests.shared(), await guests.disk(has_image=False)
    spec = SnapshotSpec(vm=vm.id, id=str(uuid.uuid4()), disks=vm.disks[:1])
    await guests.write(vm, "c")
    await guests.host.snapshots.create(spec)
    await guests.host.snapshots.export(spec.id, vm.disks[0], disk)
    await guests.host.snapshots.delete(spec)
    copy = await guests.start(guests.spec(disk))
    await guests.qemu_io(copy, disk, f"read -P {ord('c')} {_FREE_OFFSET} 4096")
    await guests.end(copy)


async def restore(guests: Guests) -> None:
    """In place: the same VM starts again, from a new disk with what its backup has read."""
    old, new = await guests.disk(), await guests.disk(_OTHER_POOL, has_image=False)
    vm = await guests.start(guests.spec(old))
    await guests.write(vm, "r")
    spec = ExportSpec(vm=vm.id, backup="full", destination="near", disks={"disk0": old}, scratch_directory=_OTHER_POOL)
    (exported,) = (await guests.host.disk_exports.begin(spec)).disks
    target = restores.TargetDisk(name="disk0", path=new.path, format=new.format, size_bytes=_DISK_BYTES)
    with open_disk(exported) as source, open_for_writing(target) as write:
        for offset in range(0, _DISK_BYTES, MIB):
            write(offset, bytes(source.read(offset, MIB)))
    assert await guests.host.disk_exports.finish(vm.id, succeeded=True)
    await guests.end(vm)
    vm = await guests.start(guests.spec(new, vm=vm.id))
    await guests.qemu_io(vm, new, f"read -P {ord('r')} {_FREE_OFFSET} 4096")
    await guests.end(vm)


async def live_restore(guests: Guests) -> None:
    disk = await guests.disk(has_image=False)
    vm = guests.spec(disk, pauses_on_disk_errors=True)
    path = _RUNTIME / "backup" / f"{confinement.backup_socket_name(_RUNTIME / 'backup', vm.id)}.nbd"
    await guests.host.overlays.attach(vm.id, disk.path, f"nbd+unix:///disk?socket={path}")
    with NbdServer({"disk": Source()}).listen(path):
        await guests.start(vm)
        await guests.host.overlays.pull(vm.id, disk.path, lambda _part: None)
    await guests.qemu_io(vm, disk, f"read -P {ord('r')} {_FREE_OFFSET} 4096")
    assert read_chain(disk.path) == ()
    await guests.end(vm)


async def imported_guest(guests: Guests) -> None:
    """The conversion of a VMDK file, and its trial boot with an interface in no network."""
    disk, file = await guests.disk(has_image=False), Path(f"/var/tmp/{uuid.uuid4()}.vmdk")
    (raw := file.with_suffix(".raw")).write_bytes(Source.content)
    run("qemu-img", "convert", "-f", "raw", "-O", "vmdk", str(raw), str(file))
    source = file_disk.FileDisk(SourceFile.whole("guest.vmdk", file), "vmdk", _DISK_BYTES)
    await file_disk.check(source)
    await file_disk.copy(source, TargetDisk(disk.path, disk.format), lambda _done_bytes: None)
    vm = guests.spec(disk)
    nic = IsolatedNic(mac="52:54:00:00:00:08", socket=f"{_RUNTIME}/vm/{vm.id}.nic0")
    vm = await guests.start(replace(vm, isolated_nics=(nic,)))
    assert nic.mac in await guests.host.guest_probes.probe_isolated(vm.id, (nic,))
    await guests.host.guest_probes.probe_isolated(vm.id, ())
    await guests.qemu_io(vm, disk, f"read -P {ord('r')} {_FREE_OFFSET} 4096")
    await guests.end(vm)


async def tpm(guests: Guests) -> None:
    """With Secure Boot, and a change of the ISO image. The firmware would need minutes, so the guest never boots."""
    options: dict[str, Any] = {"firmware": Firmware.UEFI, "secure_boot": True, "tpm": True, "memory_bytes": 256 * MIB}
    vm = await guests.start(guests.spec(await guests.disk(), iso=str(_IMAGE), **options))
    iso = str(write_image(_IMAGE.with_stem(str(uuid.uuid4()))))
    await guests.host.devices.update(replace(vm, iso=iso))
    assert iso in await guests.call(vm, lambda domain: domain.XMLDesc(0))
    assert await guests.host.firmware.read_tpm(vm.id)
    await guests.end(vm)


async def lvm(guests: Guests) -> None:
    """A logical volume, and a thin one that is added."""
    run("vgcreate", "guests", "/dev/vda")
    run("lvcreate", "--type", "thin-pool", "--size", "64m", "--name", "thin", "guests")
    vm = await guests.start(guests.spec(await guests.disk("/dev/guests", "vda", "raw")))
    vm = replace(vm, disks=(vm.disks[0], await guests.disk("/dev/guests/thin", "vdb", "raw"), vm.disks[1]))
    await guests.host.domains.define(vm)
    await guests.host.devices.update(vm)
    await guests.use(vm)


async def _replicated_vm(guests: Guests, minor: int) -> DomainSpec:
    """This host is the primary. The other one never answers."""
    vm = guests.spec(DiskSpec(f"/dev/drbd{minor}", "raw", "vda", serial="vda"))
    backing = f"{STORAGE_DIRECTORY}/{vm.id}-0.raw"
    await guests.host.volumes.ensure(VolumeSpec(path=backing, format="raw", size_bytes=64 * MIB))
    nodes = (ReplicaNode("own", 0, guests.peers.own), ReplicaNode("other", 1, guests.peers.other))
    disks = (ReplicaDisk(0, minor, backing, _DISK_BYTES),)
    assert not await guests.host.replicas.problem()
    replica = ReplicaSpec(vm=vm.id, node="own", nodes=nodes, port=7000 + minor, secret="0" * 32, disks=disks)
    await guests.host.replicas.ensure(replica)
    await guests.host.replicas.promote(vm.id, force=True)
    return vm


async def drbd(guests: Guests) -> None:
    await guests.use(await guests.start(await _replicated_vm(guests, 100)))


async def warm_standby(guests: Guests) -> None:
    spec = WarmStandbySpec(await _replicated_vm(guests, 101))
    await guests.host.warm_standbys.ensure(spec)
    assert await guests.host.warm_standbys.activate(spec)
    await guests.require_confined(spec.domain)
    await guests.write(spec.domain, "w")
    await guests.end(spec.domain)


async def nfs(guests: Guests) -> None:
    """A linked clone, whose image is in the pool."""
    pool, settings = nfs_pool_path("nfs"), NfsSettings(server=guests.peers.other, export="/srv/vms")
    await patiently(
        partial(guests.host.shared_pools.connect, SharedPoolSpec(path=pool, settings=settings, node=str(uuid.uuid4())))
    )
    await guests.use(await guests.start(guests.spec(await patiently(partial(guests.disk, pool)))))


async def ceph(guests: Guests) -> None:
    assert guests.peers.ceph is not None
    await patiently(partial(guests.host.shared_pools.connect, guests.peers.ceph))
    await guests.use(await guests.start(guests.spec(await guests.disk(guests.peers.ceph.path, "vda", "raw"))))


async def _relay(
    connect: Callable[[], Awaitable[Any]], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Stands for the channel of a migration, which is not confined."""

    async def copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        with contextlib.closing(target), contextlib.suppress(OSError):
            while data := await source.read(MIB):
                target.write(data)
                await target.drain()

    far_reader, far_writer = await connect()
    await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))


async def _moving_vm(guests: Guests) -> DomainSpec:
    vm = guests.peers.moving_vm
    path = f"{STORAGE_DIRECTORY}/{vm}-0.qcow2"
    volume = VolumeSpec(path=path, format="qcow2", size_bytes=_DISK_BYTES, base=str(_IMAGE), base_format="qcow2")
    await guests.host.volumes.ensure(volume)
    return guests.spec(DiskSpec(path, "qcow2", "vda", serial="vda"), vm=vm, tpm=True)


async def migration(guests: Guests) -> None:
    """Both hosts run this at the same time. The guest has a linked clone and a TPM."""
    if not guests.peers.is_first:
        await _receive(guests)
        return
    _, report = await patiently(partial(asyncio.open_connection, guests.peers.other, _REPORT_PORT))
    with contextlib.closing(report):
        await _send(guests)
        report.write(b"sent")


async def _send(guests: Guests) -> None:
    vm, migrations = await guests.start(await _moving_vm(guests)), guests.host.migrations
    await guests.write(vm, "g")
    await migrations.prepare_source(vm.id)
    sockets = migrations.sockets(vm.id, is_target=False)
    for name, port in _PORTS.items():
        connect = partial(asyncio.open_connection, guests.peers.other, port)
        await asyncio.start_unix_server(partial(_relay, connect), sockets[name])
        file_ownership.set_qemu_group(Path(sockets[name]), 0o660)
    vars(libvirt_migration)["_PARALLEL_MEMORY_KIB"] = 0  # with several connections, QEMU opens the socket itself
    disks = {vm.disks[0].path: vm.disks[0].path}
    await migrations.send(MigrationSpec(vm=vm.id, generation=1, disks=disks, target_qemu="10.0"))


async def _receive(guests: Guests) -> None:
    vm, migrations = await _moving_vm(guests), guests.host.migrations
    await migrations.prepare_target(vm)
    sockets = migrations.sockets(vm.id, is_target=True)
    for name, port in _PORTS.items():
        connect = partial(asyncio.open_unix_connection, sockets[name])
        await asyncio.start_server(partial(_relay, connect), guests.peers.own, port)
    reports: asyncio.Queue[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = asyncio.Queue()
    await asyncio.start_server(lambda *streams: reports.put_nowait(streams), guests.peers.own, _REPORT_PORT)
    report, writer = await reports.get()
    with contextlib.closing(writer):
        assert await report.read() == b"sent", "the source has failed"
    await patiently(partial(guests.host.domains.start, vm.id, generation=1, may_boot=False))
    await guests.require_confined(vm)
    await guests.qemu_io(vm, vm.disks[0], f"read -P {ord('g')} {_FREE_OFFSET} 4096")
    await guests.write(vm, "i")
    await guests.end(vm)


async def separation(guests: Guests) -> dict[str, Any]:
    """Ask the QEMU of one guest for its own things, and for those of another guest. Returns its answers."""
    image, vm = write_image(_IMAGE.with_stem(str(uuid.uuid4()))), await guests.shared()
    added = DiskSpec(f"{STORAGE_DIRECTORY}/{vm.id}-1.qcow2", "qcow2", "vdc", serial="vdc")
    base: dict[str, Any] = {"base": str(image), "base_format": "qcow2"}
    await guests.host.volumes.ensure(VolumeSpec(path=added.path, format="qcow2", size_bytes=_DISK_BYTES, **base))
    await guests.host.devices.update(guests.change_disks(*vm.disks[:-1], added))
    other = await guests.start(guests.spec(await guests.disk()))
    user = (Path(vm.disks[0].path).stat().st_uid, Path(vm.disks[0].path).stat().st_gid)

    async def ask(command: str, **arguments: Any) -> str:
        try:
            await guests.call(vm, partial(qemu_monitor.monitor, command=command, **arguments))
        except HostError as error:
            return error.detail
        return "done"

    def open_file(path: str, *, writes: bool = False) -> Awaitable[str]:
        options = {"node-name": f"n{uuid.uuid4().hex[:8]}", "read-only": not writes}
        return ask("blockdev-add", driver="file", filename=path, locking="off", **options)

    def use_socket(path: str, *, listens: bool) -> Awaitable[str]:
        data = {
            "addr": {"type": "unix", "data": {"path": path}},
            "server": listens,
            **({"wait": False} if listens else {}),
        }
        return ask("chardev-add", id=f"c{uuid.uuid4().hex[:8]}", backend={"type": "socket", "data": data})

    def user_may_open(path: str) -> bool:
        command = ["sh", "-c", ': <>"$0"', path]
        return not subprocess.run(command, user=user[0], group=user[1], extra_groups=[], check=False).returncode

    def scratch_file(of: DomainSpec) -> str:
        (path := Path(_OTHER_POOL, f".{of.id}-disk9{SCRATCH_SUFFIX}")).write_bytes(bytes(512))
        os.chown(path, *user)
        return str(path)

    def backup_socket(of: DomainSpec) -> str:
        (directory := _RUNTIME / "backup" / of.id).mkdir(parents=True, exist_ok=True)
        os.chown(directory, *user)
        return str(directory / "socket")

    found: dict[str, Any] = {
        "other_disk": other.disks[0].path,
        "user_may_open": user_may_open(other.disks[0].path),
        "user_may_write_image": user_may_open(str(image)),
        "write_other_disk": await open_file(other.disks[0].path, writes=True),
        "write_image": await open_file(str(image), writes=True),
        "connect_to_other_socket": await use_socket(other.vnc_socket, listens=False),
    }
    for owner, each in (("own", vm), ("other", other)):
        found[owner] = {
            "disk": await open_file(each.disks[0].path),
            "seed": await open_file(each.disks[-1].path),
            "scratch file": await open_file(scratch_file(each)),
            "socket of a backup": await use_socket(backup_socket(each), listens=True),
            "socket of an interface": await use_socket(f"{_RUNTIME}/vm/{each.id}.nic9", listens=True),
        }
    await guests.end(other)
    return found


async def failed_start(guests: Guests) -> dict[str, Any]:
    """Return its error, and what the doctor then finds beside a confined guest and one that is not confined.

    With this suffix, libvirt may not read from the disk which image it needs."""
    vm, disk, detail = await guests.shared(), await guests.disk(), "it has started"
    path = Path(disk.path).rename(f"{disk.path}.unknown")
    try:
        await guests.start(guests.spec(replace(disk, path=str(path))))
    except HostError as error:
        detail = error.detail
    foreign = await guests.call(
        vm, lambda domain: domain.connect().createXML(_UNCONFINED, libvirt.VIR_DOMAIN_START_PAUSED)
    )
    facts = await apparmor_facts(Settings(), int(time.time() * 1000))
    foreign.destroy()
    return {"error": detail, "doctor": msgspec.to_builtins(facts)}


def lengthen_limits() -> None:
    for name in ("call", "call_separately"):
        call = getattr(LibvirtConnection, name)

        def patient(*arguments: Any, _call: Any, timeout_s: float = 0, **options: Any) -> Any:
            return _call(*arguments, timeout_s=max(timeout_s, _TIMEOUT_S), **options)

        setattr(LibvirtConnection, name, partialmethod(patient, _call=call))
    vars(libvirt_connection)["_KEEPALIVE_COUNT"] = _TIMEOUT_S
    vars(denials)["_ERROR_TIMEOUT_S"] = _TIMEOUT_S


def new_denials(kernel_log: int) -> list[str]:
    """Read the kernel's own records, so that a fault in the product's reader hides none."""
    records = []
    with contextlib.suppress(BlockingIOError):
        while True:
            records.append(os.read(kernel_log, 8192).decode(errors="replace").strip())
    return [record for record in records if 'apparmor="DENIED"' in record]


async def main(peers: str, *features: str) -> None:
    lengthen_limits()
    kernel_log = os.open("/dev/kmsg", os.O_RDONLY | os.O_NONBLOCK)  # the first feature gets the records of the boot
    guests = Guests(msgspec.json.decode(peers, type=Peers))
    await guests.prepare()
    for name in features:
        began_s, found, error = time.monotonic(), None, ""
        try:
            found = await asyncio.wait_for(globals()[name](guests), _TIMEOUT_S)
        except Exception:
            error = traceback.format_exc()
            await guests.end_all()
        await asyncio.sleep(0.5)  # a thread of the kernel writes the records
        result = {"feature": name, "seconds": round(time.monotonic() - began_s), "error": error, "found": found}
        print(json.dumps({**result, "denied": new_denials(kernel_log)}), flush=True)
    await asyncio.Event().wait()  # the other host may still need the relays; this process ends with its host


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
