"""What happens at two sites in a year. Each event books in the ledger what it has requested.

An event raises ``Unsuitable`` if it cannot happen now. Names and addresses are few, so that VMs often reuse them.
"""

from __future__ import annotations

import asyncio

import msgspec

from girginosvm.features.backup.destination.service import new_key
from girginosvm.features.backup.policy.preview import PreviewBackupPolicy, preview_change
from tests.simulation.walk.backup_year_ledger import State, Vm
from tests.simulation.walk.backup_year_sites import NETWORKS, POLICY
from tests.simulation.walk.hosting_events import Unsuitable
from tests.simulation.walk.stored_chunks import chunks_of

_NAMES = ("web", "db", "shop", "mail", "demo")
_HOSTS = range(2, 7)
_MAX_VMS = 4
_SHELF = "shelf"


def _one(year, choices):
    if not (choices := list(choices)):
        raise Unsuitable
    return year.random.choice(choices)


def _free(year, candidates):
    """Return a name or an address that no living VM has, and count it if another VM has had it."""
    taken = {claim for vm in year.ledger.living for claim in vm.state.claims}
    former = {claim for vm in year.ledger.vms.values() for each in vm.backups.values() for claim in each.state.claims}
    free = [each for each in candidates if each not in taken]
    choice = _one(year, free + 2 * [each for each in free if each in former])
    if choice in former:
        year.happened["reused name" if choice in _NAMES else "reused address"] += 1
    return choice


def _free_address(year, network):
    return _free(year, [f"{NETWORKS[network]}.{host}" for host in _HOSTS])


def write(year, vm):
    """Let the guest write, if it runs."""
    if vm.state.is_on:
        vm.state = vm.state._replace(data=year.first.write(vm.id, f"{vm.id[-8:]}@{year.world.monotonic_ms()}"))


async def create_vm(year):
    if len(year.ledger.living) >= _MAX_VMS:
        raise Unsuitable
    name, address = _free(year, _NAMES), _free_address(year, "public")
    await year.first.require(
        "CreateVm", name=name, image="linux", network="public", address=address, memory_mb=512, disk_gb=1
    )
    (id_,) = (each.id for each in year.first.cluster.list("ListVms") if each.name == name)
    vm = year.ledger.vms[id_] = Vm(id_, State(name, (address,), (), is_on=True))
    year.history[-1] += f"  # {vm}"
    write(year, vm)


async def add_interface(year):
    vm, address = (
        _one(year, (vm for vm in year.ledger.living if len(vm.state.addresses) == 1)),
        _free_address(year, "private"),
    )
    await year.first.require("AddInterface", vm=vm.state.name, network="private", address=address)
    vm.state = vm.state._replace(addresses=(*vm.state.addresses, address))


async def rename_vm(year):
    vm, name = _one(year, year.ledger.living), _free(year, _NAMES)
    await year.first.require("ChangeVm", vm=vm.state.name, name=name)
    vm.state = vm.state._replace(name=name)


async def change_address(year):
    vm, address = _one(year, year.ledger.living), _free_address(year, "public")
    await year.first.require("ChangeInterface", vm=vm.state.name, address=address)
    vm.state = vm.state._replace(addresses=(address, *vm.state.addresses[1:]))


async def switch_power(year):
    vm = _one(year, year.ledger.living)
    await year.first.require("StopVm" if vm.state.is_on else "StartVm", vm=vm.state.name)
    vm.state = vm.state._replace(is_on=not vm.state.is_on)


async def _announce_fate(year, vm):
    await year.settle()
    for destination in year.answering:
        year.ledger.tell(destination, [vm])


async def delete_vm(year):
    if len(year.ledger.living) < 2:
        raise Unsuitable
    vm = _one(year, year.ledger.living)
    await year.first.require("DestroyVm", vm=vm.state.name, force=True, purge=True)
    vm.is_deleted = True
    await _announce_fate(year, vm)


async def replace_vm(year):
    await delete_vm(year)
    await create_vm(year)


async def take_deletion_back(year):
    """Restore a deleted VM at the first site, if its name and its addresses are still free."""
    ledger, taken = year.ledger, {claim for vm in year.ledger.living for claim in vm.state.claims}
    intact = {each.backup for each in ledger.snapshots([year.primary]) if ledger.is_intact(each)}
    listed = [
        each
        for each in year.first.cluster.list("ListVmBackups")
        if (each.destination, each.state) == (year.primary, "complete") and each.id in intact
    ]
    suitable = [
        each
        for each in listed
        if ledger.vms[each.vm].is_deleted and taken.isdisjoint(ledger.vms[each.vm].backups[each.id].state.claims)
    ]
    backup = _one(year, suitable if year.primary in year.answering and len(ledger.living) < _MAX_VMS else ())
    await year.first.require("RestoreBackup", backup=backup.id, start=True)
    vm = ledger.vms[backup.vm]
    vm.is_deleted, vm.told, vm.state = False, set(), vm.backups[backup.id].state._replace(is_on=True)
    assert year.first.states()[vm.id] == vm.state
    await _announce_fate(year, vm)


async def back_up_by_hand(year):
    vm, destination = _one(year, year.ledger.living), _one(year, year.answering)
    write(year, vm)
    full = year.random.random() < 0.3
    await year.first.require("RunVmBackup", vm=vm.state.name, destination=destination, full=full)
    await year.settle()


async def copy_to_usb(year):
    """If it succeeds, the disk has each backup that the list has at the source, whatever it had before."""
    ledger, source = year.ledger, _one(year, {year.primary}.intersection(year.answering))
    listed = [each for each in year.first.cluster.list("ListVmBackups") if each.destination == source]
    has_failed = await year.first.attempt("CopyBackups", destination=source, to="usb")
    await year.settle()
    if not has_failed:
        wanted = {each.id for each in listed if each.state == "complete"}
        wanted &= {each.backup for each in ledger.snapshots([source])}
        if lacking := wanted - {each.backup for each in ledger.snapshots(["usb"])}:
            year.faults.append(f"a copy has succeeded, and the disk lacks {sorted(lacking)}")
        ledger.tell(
            "usb", {ledger.vms[each.vm].id: ledger.vms[each.vm] for each in listed if each.id in wanted}.values()
        )


async def swap_disks(year):
    """Two disks take turns at the mount point of "usb"."""
    if not year.ledger.snapshots(["usb", _SHELF]):
        await copy_to_usb(year)
    archive, other = year.archive, {"usb": _SHELF, _SHELF: "usb"}
    for table in (archive.repositories, archive.passwords, archive.damage.changed, archive.damage.missing):
        table.update({(other[place[0]], place[1]): table.pop(place) for place in list(table) if place[0] in other})
    files = archive.records.files
    files["usb"], files[_SHELF] = files[_SHELF], files["usb"]
    year.ledger.swap("usb")
    year.history.append("  the disks are swapped")
    if year.primary in year.answering and year.random.random() < 0.7:
        await copy_to_usb(year)


async def damage_bytes(year):
    """New backups are the likeliest victims, since only they matter for most takeovers."""
    ledger = year.ledger
    snapshots = sorted(ledger.snapshots(year.answering), key=lambda each: ledger.vms[each.vm].backups[each.backup])
    snapshot = _one(year, snapshots + 4 * snapshots[-6:])
    chunk = _one(year, sorted(chunks_of(year.archive.repositories[snapshot.place][snapshot.name])))
    if chunk in year.archive.damage.missing[snapshot.place]:
        raise Unsuitable
    year.archive.damage.changed[snapshot.place].add(chunk)
    year.history.append(f"  {snapshot.place} of {ledger.vms[snapshot.vm]}: {chunk} changes")


async def lose_snapshot(year):
    snapshot = _one(year, year.ledger.snapshots(year.answering)[-8:])
    del year.archive.repositories[snapshot.place][snapshot.name]
    year.history.append(f"  {snapshot.place} loses {snapshot.backup}")


async def interrupt_destination(year):
    """It is back at the beginning of the next day with events."""
    name = _one(year, (name for name in year.answering if name != "usb"))
    year.archive.away.add(name)
    year.away[name] = year.world.now_s
    year.history.append(f"  {name} is away")


async def rotate_key(year):
    await year.first.node.propose(msgspec.structs.replace(new_key("rotated"), confirmed=True))
    await year.share_keys()


async def rehearse(year):
    """The second site brings up all VMs, or one, and its guests write. Some of them are left behind."""
    site, before = year.second, year.second.states()
    destination = _one(year, (name for name in year.answering if name in site.destinations))
    only = {"only": [_one(year, year.ledger.living).id]} if year.random.random() < 0.4 else {}
    await site.attempt("RestoreVms", destination=destination, start=True, **only)
    await year.settle()
    restored = {vm: state for vm, state in site.states().items() if vm not in before}
    if not restored:
        raise Unsuitable
    for vm, state in restored.items():
        if state.is_on:
            site.write(vm, "drill")
        if (luck := year.random.random()) < 0.3:
            await site.require("DestroyVm", vm=vm, force=True, purge=True)
        elif luck < 0.8 and state.is_on:
            await site.require("StopVm", vm=vm)


async def look_at_old_data(year):
    """The copy stays at the second site."""
    site, before = year.second, year.second.states()
    backup = _one(year, site.cluster.list("ListVmBackups") if len(year.leftovers) < 2 else ())
    await site.attempt("RestoreBackup", backup=backup.id, name=f"{backup.vm_name}-check{len(year.leftovers)}")
    await year.settle()
    year.leftovers.add(_one(year, site.states().keys() - before.keys()))


async def _change_policy(year, **fields):
    """Ask what the change deletes, as the command line does, and make it."""
    names = {name: year.first.destinations[fields[name]] for name in ("destination", "copy_to") if name in fields}
    request = msgspec.convert({"name": POLICY} | fields | names, PreviewBackupPolicy)
    year.announced = await preview_change(year.first.node.read, request, year.world.wall_ms())
    await year.first.send("SetBackupPolicy", name=POLICY, **fields)
    year.history[-1] += f"  # announced: {year.announced.next_run}"
    year.primary = fields.get("destination", year.primary)
    year.copy = fields.get("copy_to", "" if fields.get("copy") is False else year.copy)


async def change_retention(year):
    choice = year.random.choice
    fields = {"keep_last": choice((1, 2, 4)), "keep_monthly": choice((0, 0, 3, 12))}
    fields |= choice(({}, {"verify": choice((True, False))}, {"keep_deleted": choice(("30d", "forever"))}))
    fields |= choice(({}, {}, {"keep_inherited": False}))
    fields |= choice(({}, {"copy_keep": choice(("same", "last=1", "monthly=12"))})) if year.copy else {}
    await _change_policy(year, **fields)


async def change_copying(year):
    if year.copy:
        await _change_policy(year, copy=False)
    else:
        target = _one(year, (name for name in year.answering if name not in ("usb", year.primary)))
        await _change_policy(year, copy_to=target, copy_keep=year.random.choice(("same", "monthly=12")))


async def exchange_destinations(year):
    await _change_policy(year, destination=_one(year, filter(None, [year.copy])), copy_to=year.primary)


async def lose_destination(year):
    """The policy continues at the destination of its copies, and a new destination gets the copies."""
    if year.lost or not year.copy or year.away:
        raise Unsuitable
    year.lost.add(year.primary)
    year.archive.away.add(year.primary)
    year.history.append(f"  {year.primary} is lost")
    await year.add_destination("new")
    await asyncio.sleep(1)
    await _change_policy(year, destination=year.copy, **year.random.choice(({"copy": False}, {"copy_to": "new"})))


WEIGHTS = {
    create_vm: 4,
    replace_vm: 6,
    delete_vm: 2,
    take_deletion_back: 2,
    rename_vm: 4,
    change_address: 3,
    add_interface: 2,
    switch_power: 2,
    back_up_by_hand: 2,
    copy_to_usb: 1,
    swap_disks: 1,
    damage_bytes: 6,
    lose_snapshot: 1,
    interrupt_destination: 2,
    rotate_key: 0.5,
    rehearse: 2,
    look_at_old_data: 2,
}
# One of these can end a day, so that nothing else happens between its announcement and the next run.
POLICY_WEIGHTS = {change_retention: 5, change_copying: 2, exchange_destinations: 2, lose_destination: 1}
