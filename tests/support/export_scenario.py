"""Backs up a VM whose disks are on LVM, thin LVM and DRBD, and prints what was seen, as JSON.

``tests/drivers/test_device_exports.py`` runs it once in a virtual host. Its argument is an empty block device.
"""

import asyncio
import json
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, DomainSpec
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.process import run
from tests.drivers.export_hosts import DISK_BYTES, QemuExportHost, checksum, read_backup
from tests.support.lvm_scenario import POOLS, create_pools
from tests.support.volume_scenarios import VM, spec


async def create_disks(node: QemuExportHost) -> list[DiskSpec]:
    volumes = [spec(pool, number, DISK_BYTES) for number, pool in enumerate(POOLS)]
    for volume in volumes:
        await node.drivers.volumes.ensure(volume)
    await node.drivers.volumes.ensure_pool(str(node.pool))
    backing = node.pool / "copy.raw"
    with backing.open("wb") as file:
        file.truncate(backing_bytes(DISK_BYTES))
    nodes = (ReplicaNode("here", 0, "127.0.0.1"), ReplicaNode("away", 1, "127.0.0.2"))
    disk = ReplicaDisk(0, 100, str(backing), DISK_BYTES)
    await node.drivers.replicas.ensure(
        ReplicaSpec(vm=VM, node="here", nodes=nodes, port=7800, secret="s", disks=(disk,))
    )
    await node.drivers.replicas.promote(VM, force=True)
    paths = (*(volume.path for volume in volumes), "/dev/drbd100")
    node.written.update({path: bytearray(DISK_BYTES) for path in paths})
    return [
        DiskSpec(path, "raw", target, serial=target) for path, target in zip(paths, ("vda", "vdb", "vdc"), strict=True)
    ]


async def copy_to_files(node: QemuExportHost, vm: DomainSpec, disk_format: str) -> list[bool]:
    """Copy the disks as `vm export` does, and return for each whether its file has what was written."""
    file, expected, results = node.pool / "exports/copy", node.pool / "expected", []
    for disk, source in zip((await node.begin(vm, "copy", destination="export")).disks, vm.disks, strict=True):
        await node.drivers.images.copy_disk(disk, file, disk_format, lambda percent: None)
        expected.write_bytes(node.written[source.path])
        results.append((await run("qemu-img", "compare", str(file), str(expected))).code == 0)
    assert await node.drivers.disk_exports.finish(vm.id, succeeded=False)
    return results


async def back_up() -> dict[str, Any]:
    root = Path("/var/lib/exports")
    root.mkdir()
    node = QemuExportHost(cast(Any, SimpleNamespace(root=root, state=root, uri="qemu:///system")))
    vm, seen = await node.define(*await create_disks(node)), dict[str, Any]()
    for number in range(3):
        await node.write(vm, number, "a", 0, 2 * MIB)
    before, export = [checksum(bytes(node.written[disk.path])) for disk in vm.disks], await node.begin(vm, "one")
    for number, disk in enumerate(export.disks):
        await node.write(vm, number, "b", number * MIB)
        node.backups["one", disk.name] = read_backup(disk)
    seen["checksums"] = [before, [checksum(node.backups["one", disk.name]) for disk in export.disks]]
    await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    seen["files"] = await copy_to_files(node, vm, "vmdk")
    seen["running"] = await node.back_up(vm, "two", "one")
    await node.drivers.domains.power_off(vm.id, generation=1)
    seen["files"] += await copy_to_files(node, vm, "qcow2")
    seen["stopped"] = await node.back_up(vm, "three", "two")
    await node.begin(vm, "four")
    seen["refusals"] = []
    for change in (lambda: node.drivers.replicas.demote(VM), lambda: node.drivers.volumes.remove(vm.disks[0].path)):
        try:
            await change()
        except HostError as error:
            seen["refusals"].append(error.code)
    await node.drivers.domains.start(vm.id, generation=1)
    seen["is_intact_after_start"] = await node.drivers.disk_exports.finish(vm.id, succeeded=True)
    await node.close()
    return seen


if __name__ == "__main__":
    create_pools(sys.argv[1])
    subprocess.run(["virsh", "capabilities"], check=True, stdout=subprocess.DEVNULL)  # the first answer takes long
    print(json.dumps(asyncio.run(back_up())))
