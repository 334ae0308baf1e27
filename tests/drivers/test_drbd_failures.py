"""What real DRBD does when pools are full, or hosts disconnect or lose power. Failover has to allow for it."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Iterator

import pytest

from girginosvm.hypervisor.drbd.kernel_module import MODULE_OPTIONS
from tests.drivers.drbd_hosts import BLOCK, DRBD_VERSION, DrbdReplicaHosts
from tests.support.lab.kernel_host import KernelHosts

pytestmark = [pytest.mark.lab, pytest.mark.soak]

MOUNT = "mkdir -p /srv/disks; mount {} /srv/disks"
# The driver's time limit is too short on a busy host.
LOAD_MODULES = f"modprobe loop; modprobe drbd {' '.join(MODULE_OPTIONS)}"
FILL = "cd /srv/disks; for size in 16M 1M 64K 4K; do while fallocate -l $size $(mktemp fill.XXXXXX); do :; done; done"


@pytest.fixture(scope="module")
def hosts() -> Iterator[DrbdReplicaHosts]:
    """Each pool is a file system of 96 MiB. That of the second host is on a device whose flushes can be delayed."""
    with KernelHosts(2, memory_mib=384) as machines:
        pair = DrbdReplicaHosts(machines)
        shell(pair.second, "modprobe dm-delay; dmsetup create --noudevsync pool --table '0 262144 linear /dev/vdb 0'")
        shell(pair.second, "dmsetup mknodes")
        for host, device in ((pair.first, "/dev/vdb"), (pair.second, "/dev/mapper/pool")):
            shell(host, f"mke2fs -q -t ext4 -b 4096 -m 0 {device} 96M; {MOUNT.format(device)}; {LOAD_MODULES}")
        yield pair


def shell(host, command, *, check=True):
    return host.machine.run("sh", "-ec", command, check=check, timeout=180)


def write(host, spec, mib, text):
    """Write a block at an offset, and flush it. Returns whether that was acknowledged."""
    options = f"of=/dev/drbd{spec.disks[0].minor} bs={BLOCK} seek={mib * 256} oflag=direct conv=sync,fsync,nocreat"
    return not shell(host, f"printf {text} | dd {options}", check=False).returncode


def read(host, spec, mib):
    options = f"if=/dev/drbd{spec.disks[0].minor} bs={BLOCK} skip={mib * 256} count=1 iflag=direct"
    return shell(host, f"dd {options} | tr -d '\\0'").stdout


async def create_protected_disk(hosts):
    """Return the id of its VM and the specs of both hosts. Only its first block is allocated."""
    specs = await hosts.create(str(uuid.uuid4()))
    vm = specs[0].vm
    await asyncio.gather(hosts.first.replicas.ensure(specs[0]), hosts.second.replicas.ensure(specs[1]))
    await hosts.first.wait_for(vm, lambda replica: replica.is_connected, "the connection")
    await hosts.first.replicas.skip_first_sync(vm)
    await hosts.first.wait_for(vm, lambda replica: replica.is_in_sync, "equal copies")
    await hosts.first.replicas.promote(vm)
    await hosts.first.replicas.set_fencing(vm, enabled=True)
    assert write(hosts.first, specs[0], 0, "old")
    return vm, specs


async def test_copies_that_full_pools_have_detached_return_with_their_data_only_when_attached_again(hosts):
    vm, specs = await create_protected_disk(hosts)
    shell(hosts.second, FILL, check=False)
    assert write(hosts.first, specs[0], 4, "one-copy")
    await hosts.second.wait_for(vm, lambda replica: replica.disk == "missing", "the detach of the second copy")
    await hosts.first.replicas.set_fencing(vm, enabled=False)
    shell(hosts.first, FILL, check=False)
    assert not write(hosts.first, specs[0], 8, "no-copy")
    for host in (hosts.first, hosts.second):
        shell(host, "rm /srv/disks/fill.*")
    await hosts.first.wait_for(vm, lambda replica: replica.disk == "missing", "the detach of the first copy")
    assert not write(hosts.first, specs[0], 8, "with-space")
    for host, spec in zip((hosts.first, hosts.second), specs, strict=True):  # DRBD refuses the older copy first
        await host.replicas.ensure(spec)
    await hosts.first.wait_for(vm, lambda replica: replica.is_in_sync, "equal copies")
    assert read(hosts.first, specs[0], 4) == "one-copy"


async def test_primary_without_a_disk_continues_when_the_full_pool_of_the_other_host_has_space_again(hosts):
    """DRBD 9 gives up the connection when it loses the last copy. The node then connects again, and so does the
    driver on the other host when it has attached that copy."""
    vm, specs = await create_protected_disk(hosts)
    shell(hosts.first, FILL, check=False)
    assert write(hosts.first, specs[0], 4, "one-copy")
    await hosts.first.wait_for(vm, lambda replica: replica.disk == "missing", "the detach of the first copy")
    shell(hosts.second, FILL, check=False)
    assert not write(hosts.first, specs[0], 8, "no-copy")
    for host in (hosts.first, hosts.second):
        shell(host, "rm /srv/disks/fill.*")
    await hosts.second.wait_for(vm, lambda replica: replica.disk == "missing", "the detach of the second copy")
    alone = await hosts.first.wait_for(vm, lambda replica: not replica.is_usable, "the news of the detach")
    assert alone.connection == ("off" if DRBD_VERSION == 9 else "connected")
    await hosts.first.replicas.reconnect(vm)
    await hosts.first.wait_for(vm, lambda replica: replica.is_connected, "the connection")
    await hosts.second.replicas.ensure(specs[1])
    await hosts.first.wait_for(vm, lambda replica: replica.is_usable, "the newer copy")
    assert (read(hosts.first, specs[0], 4), write(hosts.first, specs[0], 8, "with-space")) == ("one-copy", True)


async def test_copy_that_an_error_has_detached_gets_later_writes_also_when_it_is_attached_on_a_secondary(hosts):
    """After a detach by hand, DRBD 9.3.3 would take both copies for equal here. The error is that of a read, so that no
    write begins a new generation of the data before the connection is made again."""
    vm, specs = await create_protected_disk(hosts)
    primary, standby = hosts.second, hosts.first
    await standby.replicas.set_fencing(vm, enabled=False)
    await standby.replicas.demote(vm)

    async def connect_again(is_reached):
        for host in (standby, primary):
            await host.replicas.reconnect(vm)
        await primary.wait_for(vm, is_reached, "the other copy")

    await primary.replicas.promote(vm)
    await primary.replicas.disconnect(vm)
    assert write(primary, specs[1], 0, "alone")
    await connect_again(lambda replica: replica.is_in_sync)
    reload = "dmsetup reload pool --table '0 262144 {}'; dmsetup resume --noudevsync pool"
    shell(primary, f"modprobe dm-flakey; {reload.format('flakey /dev/vdb 0 0 1000 1 error_reads')}")
    assert read(primary, specs[1], 0) == "alone"
    await primary.wait_for(vm, lambda replica: replica.disk == "missing", "the detach")
    shell(primary, reload.format("linear /dev/vdb 0"))
    await primary.replicas.disconnect(vm)
    await connect_again(lambda replica: replica.is_usable)
    assert write(primary, specs[1], 0, "later")
    await primary.replicas.demote(vm)
    await primary.replicas.ensure(specs[1])
    await primary.wait_for(vm, lambda replica: replica.is_in_sync, "equal copies")
    await primary.replicas.promote(vm)
    assert read(primary, specs[1], 0) == "later"


async def test_disconnect_on_the_host_of_a_protected_vm_outdates_the_standby_copy(hosts):
    """Fails if the standby copy is not outdated within 60 s of `drbdadm disconnect` on the primary."""
    vm, _ = await create_protected_disk(hosts)
    shell(hosts.first, f"drbdadm -c /run/girginosvm/drbd/{vm}.conf disconnect {vm}")
    await hosts.second.wait_for(vm, lambda replica: replica.disk == "outdated", "the outdated copy")


@pytest.mark.parametrize("is_fenced_first", [True, False])
async def test_write_in_flight_survives_a_gap_while_the_target_of_a_migration_is_a_primary(hosts, is_fenced_first):
    """A flush makes the target's copy the newer one, without a changed block. DRBD 9 would connect it again, complete
    the suspended write, and overwrite that write with the target's block."""
    vm, (first, second) = await create_protected_disk(hosts)
    source, target = hosts.first, hosts.second
    await source.replicas.set_fencing(vm, enabled=is_fenced_first)
    for host in (source, target):
        await host.replicas.allow_two_primaries(vm, allowed=True)
    await target.replicas.promote(vm)
    if not is_fenced_first:
        await source.replicas.set_fencing(vm, enabled=True)
    hosts.cut(first)
    assert not await source.write_completes(first, "in flight")
    await source.wait_for(vm, lambda replica: replica.suspended, "suspended writes")
    await target.wait_for(vm, lambda replica: not replica.is_connected, "the loss of the connection")
    target.machine.run("dd", "if=/dev/null", f"of=/dev/drbd{second.disks[0].minor}", "conv=fsync,nocreat")
    hosts.restore(first)
    await source.wait_for(vm, lambda replica: replica.connection != "connecting", "a handshake")

    if is_fenced_first or DRBD_VERSION < 9:  # otherwise as if DRBD had suspended the writes just after this call
        await source.replicas.resume_writes(vm)
    await source.replicas.set_fencing(vm, enabled=False)
    await target.replicas.demote(vm)
    await target.replicas.reconnect(vm, discard_own_data=True)
    await source.replicas.reconnect(vm)
    await source.wait_for(vm, lambda replica: replica.is_in_sync, "the end of the resync")
    assert read(source, first, 0) == "in flight"


async def test_protected_copies_connect_again_by_themselves_after_a_migration_has_ended(hosts):
    vm, (first, _) = await create_protected_disk(hosts)
    for allowed in (True, False):
        for host in (hosts.first, hosts.second):
            await host.replicas.allow_two_primaries(vm, allowed=allowed)
    hosts.cut(first)
    await hosts.first.wait_for(vm, lambda replica: replica.suspended, "suspended writes")
    hosts.restore(first)
    await hosts.first.wait_for(vm, lambda replica: replica.is_in_sync and not replica.suspended, "resumed writes")
    assert write(hosts.first, first, 0, "new")


async def test_verification_finds_a_changed_block_and_invalidation_repairs_it(hosts):
    """These are the commands of the manual."""
    vm, specs = await create_protected_disk(hosts)
    backing, drbdadm = specs[1].disks[0].backing, f"drbdadm -c /run/girginosvm/drbd/{vm}.conf"
    shell(hosts.second, f"printf damage | dd of={backing} bs={BLOCK} seek=100 conv=notrunc,fsync")
    shell(hosts.first, f"{drbdadm} verify {vm}")
    shell(hosts.first, f"while drbdsetup status {vm} | grep -q Verify; do sleep 0.5; done")
    found = await hosts.first.wait_for(vm, lambda replica: replica.peers[0].out_of_sync_bytes > 0, "the difference")
    assert found.peers[0].out_of_sync_bytes == BLOCK
    shell(hosts.second, f"{drbdadm} invalidate {vm}")
    await hosts.first.wait_for(vm, lambda each: each.is_in_sync and not each.peers[0].out_of_sync_bytes, "the repair")
    assert not shell(hosts.second, f"dd if={backing} bs={BLOCK} skip=100 count=1 iflag=direct | tr -d '\\0'").stdout


async def test_standby_copy_is_up_to_date_without_a_flushed_write_after_both_hosts_lose_power(hosts):
    """DRBD acknowledges a flush before the other node has completed it. This is the last test: a host stays off."""
    vm, specs = await create_protected_disk(hosts)
    await hosts.second.wait_for(vm, lambda replica: replica.was_connected, "the comparison")
    await hosts.first.open_disk(specs[0])  # as a guest does; DRBD 9 waits for the other node at the last close
    # Before the first write to each 4 MiB, DRBD 9 flushes its activity log on the standby node too, and waits for that.
    assert write(hosts.first, specs[0], 5, "nearby")
    shell(hosts.second, "sync")
    table = "0 262144 delay /dev/vdb 0 0 /dev/vdb 0 0 /dev/vdb 0 30000"  # read, write, and flush with a delay in ms
    shell(hosts.second, f"dmsetup reload pool --table '{table}'; dmsetup resume --noudevsync pool")
    assert write(hosts.first, specs[0], 4, "acknowledged")
    assert (await hosts.first.observe(vm)).is_in_sync
    for host in (hosts.second, hosts.first):
        host.machine.power_off()
    await hosts.second.start()
    shell(hosts.second, f"{MOUNT.format('/dev/vdb')}; {LOAD_MODULES}")
    await hosts.second.replicas.ensure(specs[1])
    standby = await hosts.second.observe(vm)
    assert (standby.disk, standby.known_disk) == ("up-to-date", "consistent")
    await hosts.second.replicas.promote(vm)
    assert (read(hosts.second, specs[1], 0), read(hosts.second, specs[1], 4)) == ("old", "")
