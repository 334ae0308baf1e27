"""Remembers which instance of cloud-init the disks of a snapshot know, so that a revert can give it back to them.

With any other instance, cloud-init would write the network settings again, which the revert is meant to take back.
"""

from __future__ import annotations

import msgspec

from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.vm.vm.options import get_options, store_options
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class _Instance(msgspec.Struct, frozen=True):
    """``interfaces`` has the MAC address of each interface, alone and with each of its addresses."""

    number: int
    network_only: bool
    has_reset_hook: bool
    interfaces: list[str]


def _present_instance(tx: Tx, vm: str) -> _Instance:
    options = get_options(tx, vm)
    interfaces = [f"{nic.mac}={address}" for nic in interfaces_of(tx, vm) for address in ("", *nic.assigned)]
    return _Instance(options.instance, options.network_only, options.has_reset_hook, sorted(interfaces))


@since(level=4)
def remember_instance(tx: Tx, vm: str, snapshot: str) -> None:
    """Record the instance that a VM has at a new snapshot."""
    encoded = msgspec.json.encode(_present_instance(tx, vm)).decode()
    tx.insert("snapshot_instance", vm=vm, snapshot=snapshot, instance=encoded)


def instance_after_revert(tx: Tx, vm: str, snapshot: str, *, with_memory: bool) -> dict[str, int | bool]:
    """Return the options that a VM needs with the disks of a snapshot; none if the snapshot has not recorded them.

    The guest gets a new instance, for its network only, if it would use an address that it no longer has, or would lack
    an interface that cloud-init has set up since. A guest in saved memory does not boot, so it never gets one.
    """
    text = tx.value("SELECT instance FROM snapshot_instance WHERE vm = ? AND snapshot = ?", (vm, snapshot))
    if text is None:
        return {}
    saved, present = msgspec.json.decode(text, type=_Instance), _present_instance(tx, vm)
    has_lost_address = not set(saved.interfaces) <= set(present.interfaces)
    was_set_up_since = saved.number != present.number and saved.interfaces != present.interfaces
    if (has_lost_address or was_set_up_since) and not with_memory:
        return {"instance": max(saved.number, present.number) + 1, "network_only": True, "has_reset_hook": True}
    return {"instance": saved.number, "network_only": saved.network_only, "has_reset_hook": saved.has_reset_hook}


def restore_instance(tx: Tx, vm: str, options: dict[str, int | bool]) -> None:
    """Give a VM the result of ``instance_after_revert``."""
    if options:
        store_options(tx, vm, msgspec.structs.replace(get_options(tx, vm), **options))
