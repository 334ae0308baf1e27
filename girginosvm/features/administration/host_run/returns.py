"""Tells the VMs that a host can expect back from those that stay away."""

from __future__ import annotations

from typing import Final

from girginosvm.features.cluster.node.records import cordons_of
from girginosvm.features.vm.migration.evacuation_status import EvacuatedVm
from girginosvm.state.records import Database

# These refusals do not depend on a report that a host may still have to send after its boot.
_FOR_GOOD: Final = ("host-device-attached", "migration-unsupported", "replica-elsewhere")
_WITHOUT_GUEST: Final = ("vm-off", "vm-paused", "vm-stopping")


def takes_vms_back(db: Database, node: str) -> bool:
    """Return whether no user keeps the VMs of a node away. The cordon of a shutdown ends soon after the boot."""
    return all(cordon.holder == "shutdown" for cordon in cordons_of(db, node))


def is_returning(vm: EvacuatedVm) -> bool:
    """Return whether a VM returns by waiting."""
    return vm.state == "away" and (not vm.code or bool(vm.retry_at))


def is_refused_for_now(vm: EvacuatedVm) -> bool:
    """Return whether the return of a VM is refused for a reason that the next report of a node may end."""
    return vm.state == "away" and not is_returning(vm) and vm.code not in (*_FOR_GOOD, *_WITHOUT_GUEST)
