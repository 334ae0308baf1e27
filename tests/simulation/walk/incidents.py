"""What happens to a cluster besides the commands of users: faults, the work of guests, new hosts and new images."""

from __future__ import annotations

import asyncio

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.guests.pauses import INTERNAL_ERROR
from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, PowerState
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.hypervisor.fake.pools import FakePlaces
from tests.simulation.walk import balancing, guest_commands, lone_boots, lost_processes, luns
from tests.support.shared_pools import CEPH, NFS, pool_command


async def wait(run, seconds):
    await asyncio.sleep(seconds)


async def crowd_node(run, node, seconds=0.3):
    await balancing.crowd_node(run, node, seconds)


async def guests_write(run):
    run.markers.write(run.cluster)


async def run_in_guest(run, vm):
    await guest_commands.echo(run, vm)


async def crash_agent(run, node):
    run.cluster.node(node).crash_agent()


async def stop_agent(run, node, seconds):
    """Stop an agent until ``start_agent``, and wait."""
    run.cluster.node(node).stop_agent()
    await asyncio.sleep(seconds)


async def start_agent(run, node):
    if found := [each for each in run.cluster.nodes if each.name == node]:  # it may have been removed meanwhile
        found[0].start()


async def crash_agent_after(run, node, call):
    """Kill the agent after it has changed its host that many more times."""
    state = run.cluster.node(node).host.state
    state.fatal.add(state.calls + call)


async def fail_driver(run, node, call):
    """Let one of the next changes of a host fail; 1 is the next one."""
    state = run.cluster.node(node).host.state
    state.failing.add(state.calls + call)


async def cut_power(run, node, seconds):
    """Switch a host off until the end of the step, and wait."""
    run.cluster.node(node).lose_power()
    run.cluster.witness_is_on = True  # the walk always has a quorum
    await asyncio.sleep(seconds)


async def cause_failover(run, vm):
    """Switch the host of a protected VM off for longer than a failover takes."""
    await cut_power(run, run.find_vm(vm).node, seconds=45)


async def boot_without_quorum(run, **fields):
    await lone_boots.boot_without_quorum(run, **fields)


async def lose_processes(run, node, processes, seconds):
    await lost_processes.lose_processes(run, node, processes, seconds)


async def lose_source(run, vm, processes, after_s):
    await lost_processes.lose_source(run, vm, processes, after_s)


async def cut_witness(run, seconds):
    """Switch the witness off until the end of the step, or until a host fails, and wait."""
    await run.cluster.cut_witness()
    await asyncio.sleep(seconds)


async def add_destination(run, name, shared=True, deletes_at_once=False, **options):
    """Store a destination, as a node does after it has tested it for a user."""
    if deletes_at_once:  # within a walk, that has an effect only before the first destination
        await run.do("SetDeletionRules", keep="off")
    if not run.cluster.engine.rows("SELECT 1 FROM destination WHERE name = ?", name):
        settings = DestinationSettings(kind="local", path=f"/mnt/{name}", shared=shared, **options)
        await run.cluster.report("StoreDestination", name=name, settings=settings)


async def add_shared_pools(run):
    """Store the pools "ceph" and "nfs", as a node does after it has tried them for a user."""
    for name, settings in (("ceph", CEPH), ("nfs", NFS)):
        await run.cluster.nodes[0].propose(pool_command(name, settings))


async def add_lun_pool(run):
    """Store the pool "lun" in the same way."""
    await luns.add_pool(run.cluster)


async def cut_path(run, node, port, seconds):
    """Let one path of a host to the LUN be down until the end of the step, and wait."""
    run.cluster.node(node).host.shared_pools.lun.cut_paths(port)
    await asyncio.sleep(seconds)


async def forget_reservation(run):
    run.cluster.nodes[0].host.shared_pools.lun.forget_reservation()


async def cut_storage(run, node, seconds):
    """Let a host reach no shared pool until the end of the step, and wait."""
    run.cluster.node(node).host.shared_pools.cut()
    await asyncio.sleep(seconds)


async def fill_pool(run, node, pool):
    """Let other files take all space of a pool until the end of the step. QEMU pauses guests that write to it."""
    host = run.cluster.node(node).host
    path = host.path(next(each.path for each in run.cluster.list("ListPools") if each.name == pool))
    host.state.section("full_pools")[path] = True
    for vm in host.running_vms():
        if any(disk.path.startswith(f"{path}/") for disk in host.guest(vm).disks):
            host.domains.pause(vm, reason="ioerror")
    _fail_copies(run, host, path)


async def break_disks(run, node):
    """Let the disks below the replicated copies of a host fail until the end of the step."""
    host = run.cluster.node(node).host
    _fail_copies(run, host, host.root, "/dev")


def _fail_copies(run, host, *directories):
    """DRBD detaches these copies at the next write, so the guests write."""
    for spec in host.state.section("replicas").values():
        if any(disk["backing"].startswith(tuple(f"{each}/" for each in directories)) for disk in spec["disks"]):
            with run.world.links[spec["vm"]].edit() as resource:
                resource.copies[spec["node"]].fails = True
    run.markers.write(run.cluster)


async def block_replication(run, node):
    """Let nothing pass between the DRBD of a host and that of the others until the end of the step."""
    run.world.blocked.append(run.cluster.node(node).id)
    for link in run.world.links.values():
        with link.edit():
            pass


async def stall_resyncs(run):
    """Let no resync of the present replicated VMs get beyond 40 % until the end of the step."""
    for link in run.world.links.values():
        link.read().sync_percent = 40
    run.world.resyncs_stall = True


def repair_links(world):
    """End ``block_replication`` and ``stall_resyncs``."""
    if world.blocked or world.resyncs_stall:
        world.blocked.clear()
        for link in world.links.values():
            with link.edit() as resource:
                resource.sync_percent = 100 if world.resyncs_stall else resource.sync_percent
        world.resyncs_stall = False


async def cut_all_power(run, first, seconds):
    """Switch all hosts off just after their guests have written, start only ``first`` again, and wait."""
    run.markers.write(run.cluster)
    for link in run.world.links.values():  # no host notices the failure of the other one
        with link.edit() as resource:
            if resource.connected and all(copy.disk == "up-to-date" for copy in resource.copies.values()):
                for copy in resource.copies.values():
                    copy.up = False
    for node in run.cluster.nodes:
        node.lose_power()
    run.cluster.node(first).start()
    await asyncio.sleep(seconds)


async def attach_failed_copies(run):
    """Do what an administrator does after the repair of a disk."""
    if any(each.problem_code == "replica-detached" for each in run.cluster.list("ListReplicas")):
        await run.do("RecoverReplicas")
    copies = run.cluster.list("ListReplicas")
    for copy in copies:  # its problem names this command, and no other copy can return
        if "--force" in copy.problem and [each.vm_id for each in copies].count(copy.vm_id) == 1:
            await run.do("RecoverReplicas", vm=copy.vm, force=True)
        # A replaced copy stays until there is a new one, whose node may have been removed.
        is_alone = not any(each.vm_id == copy.vm_id and each.role == "secondary" for each in copies)
        if copy.role == "replaced" and is_alone and await run.do("PrepareVm", vm=copy.vm):
            await run.do("UnprepareVm", vm=copy.vm)
        # The secondary shows `connecting` if it has tried again after the primary had given up.
        is_split = any(each.vm_id == copy.vm_id and each.connection == "off" for each in copies)
        if copy.role == "secondary" and is_split and _was_turned_away(run, copy):
            await _discard(run, copy)


async def _discard(run, copy):
    """Give a copy up, with force only if the refusal recommends that."""
    fields = {"vm": copy.vm, "discard": copy.node}
    if await run.do("RecoverReplicas", **fields) and f"--discard {copy.node} --force" in run.last_hint:
        await run.do("RecoverReplicas", **fields, force=True)


async def retain_disks_of_lost_vms(run):
    """Do what the alert on orphans recommends, but only for VMs that were deleted with their node."""
    names = [name for vm in run.lost_vms for name in (vm.id, *(disk.path for disk in vm.disks))]
    sql = "SELECT pool, revision, path, size_bytes FROM pool_orphan JOIN shared_pool USING (pool) ORDER BY path"
    for orphan in run.cluster.engine.rows(sql) if names else ():
        if any(name in orphan["path"] for name in names):
            await run.do("StoreOrphan", **orphan)


def _was_turned_away(run, copy):
    """Whether a primary without a disk has refused this copy: the split brain in docs/development/failover.md."""
    own = run.world.links[copy.vm_id].read().copies.get(run.cluster.node(copy.node).id)
    return own is not None and own.was_turned_away


async def unmount_pool(run, node, pool, seconds):
    """Take the file system or volume group of a pool away until the end of the step, and wait."""
    host = run.cluster.node(node).host
    if is_shared_path(place := place_of_pool(run.cluster, host, pool)):
        host.shared_pools.cut()
    else:
        FakePlaces(host.state).unmount(place)
    await asyncio.sleep(seconds)


async def replace_disk(run, node, pool):
    """Replace the disk of an empty pool, and accept the new one when the node has noticed it."""
    if run.cluster.node(node).has_lost_processes:  # only an agent notices it
        run.cluster.node(node).start()
    host = run.cluster.node(node).host
    FakePlaces(host.state).replace_disk(place_of_pool(run.cluster, host, pool))
    await asyncio.sleep(30)
    await run.do("AcceptPool", pool=pool, node=node)
    await asyncio.sleep(10)


def place_of_pool(cluster, host, pool):
    """The directory or volume group of a pool on a host."""
    path = next(each.path for each in cluster.list("ListPools") if each.name == pool)
    return f"/dev/{group}" if (group := lvm_names(path)[0]) else host.path(path)


async def end_guest(run, vm, reason):
    """End a guest that shuts down by itself, whose QEMU crashes, or that KVM stops."""
    power = PowerState.CRASHED if reason == "crashed" else PowerState.STOPPED
    for node in run.cluster.nodes:
        if (id_ := run.find_vm(vm).id) in node.host.running_vms():
            if reason == INTERNAL_ERROR:
                node.host.domains.pause(id_, reason=reason)
            else:
                node.host.domains.kill(id_, power=power, reason=reason)


async def eject_disk(run, vm, number):
    """Let a guest give up a disk until its next start."""
    vm = run.find_vm(vm)
    for node in run.cluster.nodes:
        if vm.id in node.host.running_vms():
            path = next(disk.path for disk in vm.disks if disk.number == number)
            node.host.domains.eject_disk(vm.id, node.host.path(path))


async def define_unmanaged_vm(run, node, name):
    host, disk = run.cluster.node(node).host, DiskSpec(f"/vms/{name}.qcow2", "qcow2", "vda")
    host.state.section("volumes")[host.path(disk.path)] = 10 * GIB
    size = {"vcpu": 1, "memory_bytes": 256 * MIB, "firmware": "bios"}
    host.domains.add_domain(
        ObservedDomain(id=run.world.new_id(), name=name, managed=False, power=PowerState.RUNNING, disks=(disk,), **size)
    )


async def upload_image(run, node, name, iso=False):
    """Do what `image upload` does once it has received the file."""
    node, image = run.cluster.node(node), run.world.new_id()
    node.host.settings.path("images", f"{image}.qcow2").touch()
    facts = {"sha256": run.world.random_bytes(32).hex(), "size_bytes": 1, "virtual_bytes": GIB, "format": "qcow2"}
    record = REGISTRY.commands["RecordImage"]
    await node.propose(record(id=image, name=name, node=node.id, source="upload", state="ready", iso=iso, **facts))


async def set_up_host(run):
    """Install a further host, which is a cluster of its own. The actions up to ``join_host`` happen there."""
    await run.set_up_host()


async def join_host(run):
    await run.join_host()


def end_faults(cluster):
    """Repair the hosts, and switch them on."""
    cluster.witness_is_on = True
    luns.repair_paths(cluster)
    for node in cluster.nodes:
        node.host.state.failing.clear()
        node.host.state.fatal.clear()
        node.host.state.section("full_pools").clear()
        node.host.repair_copies()
        node.host.shared_pools.cut(is_cut=False)
        for place in list(node.host.state.section("unmounted")):
            FakePlaces(node.host.state).mount(place)
        if not node.is_on or node.has_lost_processes:
            node.start()


def take_disk_away(cluster, disk):
    """Do what an administrator does after `storage disk delete --keep-data`."""
    host = cluster.host_with(disk)
    host.volumes.delete(host.path(disk.path))


def take_host_away(cluster, name):
    """Do what an administrator does after `cluster remove`."""
    cluster.node(name).lose_power()
    cluster.nodes.remove(cluster.node(name))
