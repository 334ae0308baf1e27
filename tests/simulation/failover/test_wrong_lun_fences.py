"""Obvious designs for a LUN let an old host overwrite data. The simulator must show that, and ours must stand the same.

Each scenario widens one gap, as a held packet, a stopped multipathd or a slow write does. The agent of the old host
often hangs, since it would otherwise close its gate within 2 s.
"""

from __future__ import annotations

import contextlib
import itertools
from functools import partialmethod

import msgspec
import pytest

from girginosvm.features.replication.lun_access import admission, claim, fencing, rules, watch
from girginosvm.features.replication.lun_access.turns import Turns
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.hypervisor.fake.lun.driver import FakeLuns
from girginosvm.hypervisor.fake.lun.reservations import REGISTRANTS_ONLY, Reservations
from tests.simulation.failover.lun_cluster import LunCluster, simulate
from tests.simulation.failover.simulated_cluster import BrokenPromise
from tests.simulation.failover.test_shared_faults import after_step


async def do_nothing(*_):
    pass


def multipathd_registers(monkeypatch):
    register = FakeLuns.register

    async def leave_to_multipathd(luns, wwid, key):
        luns.link.change_host(multipath_key=key)
        await register(luns, wwid, key)

    monkeypatch.setattr(FakeLuns, "register", leave_to_multipathd)


def kill_guests_and_register(monkeypatch):
    admit = admission.admit

    async def register_first(access):
        domains = access.context.host.domains
        for domain in await domains.observe():
            domains.kill(domain.id)
        await access.luns.register(access.wwid, (await admission.load_rows(access)).key)
        await admit(access)

    monkeypatch.setattr(admission, "admit", register_first)


def open_gate_above_lost_volumes(monkeypatch):
    monkeypatch.setattr(admission, "remove_lost_volumes", do_nothing)


def preempt_without_reset(monkeypatch):
    monkeypatch.setattr(fencing, "reset", do_nothing)


def registrants_only(monkeypatch):
    monkeypatch.setattr(Reservations, "reserve", partialmethod(Reservations.reserve, reservation_type=REGISTRANTS_ONLY))
    for module in (claim, fencing, watch):
        monkeypatch.setattr(module, "RESERVATION_TYPE", REGISTRANTS_ONLY)


def new_key_for_each_registration(monkeypatch):
    """The cluster knows only the newest key of each node."""
    newest, numbers = {}, itertools.count(1)
    register, preempt, read = FakeLuns.register, FakeLuns.preempt, FakeLuns.read_reservation

    async def register_new_key(luns, wwid, key):
        newest[key] = f"0x{next(numbers):016x}"
        await register(luns, wwid, newest[key])

    async def preempt_newest(luns, wwid, own_key, key, **options):
        return await preempt(luns, wwid, newest[own_key], newest.get(key, key), **options)

    async def read_newest(luns, wwid):
        found, known = await read(luns, wwid), {sent: key for key, sent in newest.items()}
        return msgspec.structs.replace(found, keys=tuple(known.get(key, key) for key in found.keys))

    monkeypatch.setattr(FakeLuns, "register", register_new_key)
    monkeypatch.setattr(FakeLuns, "preempt", preempt_newest)
    monkeypatch.setattr(FakeLuns, "read_reservation", read_newest)


def no_aptpl(monkeypatch):
    monkeypatch.setattr(Reservations, "register", partialmethod(Reservations.register, outlasts_power=False))


def no_turn(monkeypatch):
    monkeypatch.setattr(Turns, "turn", lambda _: contextlib.nullcontext())


def no_rows(monkeypatch):
    monkeypatch.setattr(rules, "blocking_rows", lambda *_, **__: [])


def no_second_entry(monkeypatch):
    async def keep_all(access, _):
        return await access.luns.active_volumes(access.wwid)

    monkeypatch.setattr(admission, "confirm", keep_all)


def no_zeros(monkeypatch):
    monkeypatch.setattr(FakeLuns, "fill", do_nothing)


async def take_from_idle_guest(cluster, vm):
    """The old guest has no write that could fail meanwhile, so it does not pause."""
    cluster.idle.add(cluster.first)
    cluster.first.agent_hangs = True
    cluster.cut(cluster.first, "raft", "peers")
    cluster.second.accuse(cluster.first)
    await cluster.wait_for_service(vm, cluster.second, 15)


async def let_old_guest_write(cluster):
    cluster.idle.clear()
    await cluster.run_for(1)
    assert cluster.first in cluster.refused


async def path_returns_during_the_fence(cluster, vm):
    paths = cluster.first.shared_pools.lun
    paths.change_host(late_s={"register": 15})
    paths.cut_paths(0)
    paths.cut_paths()
    await take_from_idle_guest(cluster, vm)
    await cluster.run_for(15)
    await let_old_guest_write(cluster)


async def write_waits_in_multipath(cluster, vm):
    cluster.lun.change(path_check_s=20)
    cluster.cut(cluster.first)
    await cluster.run_for(1)
    cluster.second.accuse(cluster.first)
    await cluster.wait_for_service(vm, cluster.second, 15)
    cluster.set_cuts(())
    await cluster.wait_until(lambda: cluster.is_admitted(cluster.first) and not cluster.host_of(cluster.first).devices)


async def write_waits_in_the_page_cache(cluster, vm):
    cluster.first.shared_pools.lun.write_through_cache("program", cluster.value("SELECT path FROM vm_disk"), "cached")
    cluster.second.accuse(cluster.first)
    await cluster.wait_for_service(vm, cluster.second, 15)
    await cluster.run_for(30)
    assert cluster.is_admitted(cluster.first)


async def write_is_slow_in_the_array(cluster, vm):
    cluster.lun.change(write_s=4)
    await cluster.run_for(0.25)
    cluster.second.accuse(cluster.first)
    await cluster.wait_for_service(vm, cluster.second, 20)


async def holder_unregisters(cluster, vm):
    await take_from_idle_guest(cluster, vm)
    cluster.spare.lose_power()
    with cluster.lun.edit() as lun:
        host = lun.hosts[cluster.spare.shared_pools.address]
        lun.reservations.holder = host.nexus(0)
        for port in (0, 1):
            lun.reservations.unregister(host.nexus(port))
    await let_old_guest_write(cluster)


async def path_was_down_at_the_admission(cluster, vm):
    paths = cluster.first.shared_pools.lun
    paths.cut_paths(1)
    paths.change_host(gate="closed")
    await cluster.wait_until(lambda: cluster.host_of(cluster.first).gate == "open", 10)
    await cluster.wait_for_service(vm, cluster.first, 10)
    await take_from_idle_guest(cluster, vm)
    paths.cut_paths(0)
    await cluster.run_for(6)
    await let_old_guest_write(cluster)


async def array_loses_power(cluster, vm):
    await take_from_idle_guest(cluster, vm)
    with cluster.lun.edit() as lun:
        lun.lose_power()
    await let_old_guest_write(cluster)


async def move(cluster, vm, node):
    cluster.run(MigrateVm(vm=vm, target=node.id))
    await cluster.wait_for_service(vm, node, 15)
    await cluster.wait_until(cluster.is_idle)


async def two_nodes_create_a_disk(cluster, vm):
    other = await cluster.create_vm("other", prepared=False)
    await move(cluster, other, cluster.spare)
    cluster.spare.shared_pools.lun.change_host(late_s={"metadata": 8})
    cluster.run(AddDisk(vm=other, size_gb=1))
    await cluster.run_for(1)
    cluster.run(AddDisk(vm=vm, size_gb=1))
    await cluster.wait_until(cluster.is_idle, 60)
    assert len(cluster.lun.read().group.volumes) == 4


async def deleted_volume_is_active_elsewhere(cluster, vm):
    other, link = await cluster.create_vm("other", prepared=False), cluster.spare.shared_pools.lun
    await move(cluster, other, cluster.spare)
    link.open_disks("program", [path := cluster.value("SELECT path FROM vm_disk WHERE vm = ?", other)], is_guest=False)
    await move(cluster, other, cluster.first)
    cluster.spare.agent_hangs = True
    cluster.forget(other)
    cluster.run(DestroyVm(vm=other, force=True, purge=True))
    await cluster.wait_until(lambda: path not in cluster.lun.read().group.volumes and cluster.is_idle(), 90)
    await cluster.create_vm("successor", prepared=False)
    link.write_through_cache("program", path, "old")
    link.close_disks("program")


async def agent_hangs_before_it_registers(cluster, vm):
    def hang():
        cluster.first.agent_hangs = True

    cluster.idle.add(cluster.first)
    after_step(cluster, "BeginAdmission", hang)
    cluster.first.shared_pools.lun.change_host(gate="closed")
    await cluster.wait_until(lambda: cluster.first.agent_hangs, 10)
    cluster.set_cuts({f"{cluster.first.id} peers"})
    cluster.second.accuse(cluster.first)
    await cluster.wait_for_service(vm, cluster.second, 15)
    cluster.first.state.broken = ("domains.", "migrations.")  # or it would end the old guest by itself
    cluster.first.agent_hangs = False
    cluster.idle.clear()
    await cluster.run_for(5)
    cluster.first.domains.start_now(vm, cluster.first.domains.definition(vm).generation, 0, may_boot=False)
    await cluster.run_for(1)


async def disk_is_added(cluster, vm):
    cluster.run(AddDisk(vm=vm, size_gb=1))
    await cluster.wait_until(cluster.is_idle, 20)


OLD_WRITER, FOREIGN_DATA = "an old writer writes again", "shows the data of another one"
CASES = [
    (preempt_without_reset, write_is_slow_in_the_array, OLD_WRITER),
    (multipathd_registers, path_returns_during_the_fence, OLD_WRITER),
    (kill_guests_and_register, write_waits_in_multipath, OLD_WRITER),
    (open_gate_above_lost_volumes, write_waits_in_the_page_cache, FOREIGN_DATA),
    (registrants_only, holder_unregisters, OLD_WRITER),
    (new_key_for_each_registration, path_was_down_at_the_admission, OLD_WRITER),
    (no_aptpl, array_loses_power, OLD_WRITER),
    (no_turn, two_nodes_create_a_disk, "the volume of a VM has vanished"),
    (no_rows, deleted_volume_is_active_elsewhere, FOREIGN_DATA),
    (no_second_entry, agent_hangs_before_it_registers, OLD_WRITER),
    (no_zeros, disk_is_added, "can read old data"),
]


@pytest.mark.parametrize(("design", "scenario", "damage"), CASES, ids=[design.__name__ for design, *_ in CASES])
def test_wrong_design_damages_data(monkeypatch, design, scenario, damage):
    design(monkeypatch)
    monkeypatch.setattr(LunCluster, "check_rows", lambda *_: None)  # that would end the run before the damage
    with pytest.raises(BrokenPromise, match=f"^[^\n]*{damage}"):
        simulate(scenario)


@pytest.mark.parametrize("scenario", [scenario for _, scenario, _ in CASES])
def test_our_design_stands_the_same_scenario(scenario):
    """Fails if two guests write, if an old writer writes again, if a write or a volume is lost, or if a guest can read
    old data."""
    simulate(scenario)
