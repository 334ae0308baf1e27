"""Remembers which system a VM had at the snapshots from before a rebuild, so that a revert can bring it back.

The old disk would not boot with another firmware, and cloud-init would run the new user-data in it.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from girginosvm.features.vm.snapshot.service import snapshots_of
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.options import (
    get_options,
    options_after,
    options_of,
    store_options,
)
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# What a rebuild changes, besides the encrypted user-data.
_COLUMNS = ("image", "image_name", "firmware", "ssh_keys")
_OPTIONS = (*options_of("setup", "user-data", "platform"), "boot_disks")


class _System(msgspec.Struct, frozen=True):
    columns: dict[str, str]
    options: dict[str, int | bool | str | tuple[int, ...]]


def _find(tx: Tx, vm: str, snapshot: str) -> tuple[_System, str] | None:
    row = tx.one("SELECT system, user_data FROM snapshot_system WHERE vm = ? AND snapshot = ?", (vm, snapshot))
    return None if row is None else (msgspec.json.decode(row["system"], type=_System), row["user_data"])


@since(level=3)
def remember_system(tx: Tx, vm: Vm) -> None:
    """Record the system of a VM that is about to get another one, for the snapshots that were made of it."""
    options, unknown = get_options(tx, vm.id), options_after(tx.level)
    system = _System(
        {name: getattr(vm, name) for name in _COLUMNS},
        {name: getattr(options, name) for name in _OPTIONS if name not in unknown},
    )
    encoded = msgspec.json.encode(system).decode()
    for row in snapshots_of(tx, vm.id):
        if _find(tx, vm.id, row.id) is None:
            tx.insert("snapshot_system", vm=vm.id, snapshot=row.id, system=encoded, user_data=vm.user_data)


def as_in_snapshot(tx: Tx, vm: Vm, snapshot: str) -> Vm:
    """Return a VM with the image, firmware, keys and user-data that belong to a snapshot."""
    found = _find(tx, vm.id, snapshot)
    return vm if found is None else msgspec.structs.replace(vm, user_data=found[1], **found[0].columns)


def copy_platform(tx: Tx, vm: str, snapshot: str, clone: str, numbers: Mapping[int, int]) -> None:
    """Give a clone the system and the devices that belong to a snapshot of its source, or to the source itself.

    ``numbers`` has the number of each copied disk in the clone, by that in the source.
    """
    found = _find(tx, vm, snapshot)
    source = msgspec.structs.replace(get_options(tx, vm), **(found[0].options if found else {}))
    names = (*options_of("platform"), "boot_disks", "disk_serials")
    store_options(tx, clone, get_options(tx, clone).taking(names, source.with_disk_numbers(numbers)))


def restore_system(tx: Tx, vm: Vm, snapshot: str) -> None:
    """Give a VM the system of the snapshot to which it has been reverted."""
    if found := _find(tx, vm.id, snapshot):
        system, user_data = found
        remember_system(tx, vm)
        rows.update_vm(tx, vm.id, user_data=user_data, **system.columns)
        store_options(tx, vm.id, msgspec.structs.replace(get_options(tx, vm.id), **system.options))
