"""Real DRBD on real LVM: a disk grows, and its copies are compared. The first copy is thick, and the second thin."""

from __future__ import annotations

import asyncio
import uuid

import pytest
from msgspec.structs import replace

from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.parsing.units import MIB
from tests.drivers.drbd_hosts import BLOCK, DrbdReplicaHosts
from tests.drivers.replica_hosts import DISK_BYTES
from tests.drivers.test_drbd_failures import LOAD_MODULES, shell
from tests.drivers.test_replica_disks import repeat_until_true
from tests.drivers.test_replicas import code_of, is_connected
from tests.support.lab.kernel_host import KernelHosts

pytestmark = pytest.mark.lab

LARGER_BYTES = DISK_BYTES + 16 * MIB
GROUP = "yes deleted | head -c 72M >/dev/vdb; modprobe dm-thin-pool; vgcreate vg0 /dev/vdb"
THICK = "lvcreate -y --addtag girginosvm -L {size}b -n {name} vg0; blkdiscard -z /dev/vg0/{name}"
THIN = "lvcreate -y -T -L 64m --poolmetadatasize 4m vg0/tp; lvcreate --addtag girginosvm -V {size}b -n {name} vg0/tp"


@pytest.fixture
def hosts():
    with KernelHosts(2, memory_mib=384) as machines:
        yield DrbdReplicaHosts(machines)


async def bring_up(hosts, specs):
    await asyncio.gather(hosts.first.replicas.ensure(specs[0]), hosts.second.replicas.ensure(specs[1]))
    await hosts.first.wait_for(specs[0].vm, is_connected, "the connection")


async def promote_first(hosts, vm):
    await hosts.first.wait_for(vm, lambda replica: replica.is_in_sync, "equal copies")
    await hosts.first.replicas.promote(vm)


async def test_disk_grows_with_zeros_after_an_interruption_and_a_comparison_finds_only_damage(hosts):
    vm, one, other = str(uuid.uuid4()), hosts.first, hosts.second
    path = f"/dev/vg0/{vm}-0"
    specs = [replace(spec, disks=(replace(spec.disks[0], backing=path),)) for spec in await hosts.create(vm)]
    for host, volume in ((one, THICK), (other, THIN)):
        shell(host, f"{LOAD_MODULES}; {GROUP}; " + volume.format(size=backing_bytes(DISK_BYTES), name=f"{vm}-0"))
    await bring_up(hosts, specs)
    await one.replicas.skip_first_sync(vm)
    await promote_first(hosts, vm)
    await one.write(specs[0], "marker")

    # Both hosts go down while DRBD's metadata is no longer at the end of their volumes.
    await asyncio.gather(*(host.replicas.make_room(vm, 0, LARGER_BYTES) for host in (one, other)))
    for host in (one, other):
        shell(host, f"drbdsetup down {vm}; rm -rf /run/girginosvm/drbd /var/lib/drbd/*.lkbd")
        assert not shell(host, f"blkid -p {path}", check=False).stdout
    await bring_up(hosts, specs)
    await promote_first(hosts, vm)
    assert await one.read(specs[0]) == "marker"

    await other.replicas.make_room(vm, 0, LARGER_BYTES)
    await repeat_until_true(lambda: one.replicas.grow(vm, 0, LARGER_BYTES))
    added = f"dd if={path} bs=1M skip={DISK_BYTES // MIB} count=16 iflag=direct"
    for host in (one, other):
        assert shell(host, f"{added} | cmp -n 16M - /dev/zero", check=False).returncode == 0
    assert await one.read(specs[0]) == "marker"

    shell(other, f"printf damage | dd of={path} bs={BLOCK} seek={44 * 256} oflag=direct conv=sync")
    assert await one.replicas.compare(vm, 0, 30 * MIB, 40 * MIB) == 0
    assert await one.replicas.compare(vm, 0, 40 * MIB, LARGER_BYTES) == BLOCK

    await other.replicas.remove(vm)
    assert await code_of(one.replicas.compare(vm, 0, 0, MIB)) == "replica-not-ready"
    assert "drbd" in shell(other, f"blkid -p {path}").stdout
    await other.replicas.erase_signature(path)
    assert not shell(other, f"blkid -p {path}", check=False).stdout
