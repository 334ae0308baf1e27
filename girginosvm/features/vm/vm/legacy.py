"""What old versions of the commands for VMs do differently. Old log entries must give the same rows."""

from typing import Any

from girginosvm.core.errors import Conflict
from girginosvm.core.host.host_types import ObservedNic
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.vm.records import UnmanagedVm, Vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def deletion_waits(tx: Tx, row: Vm) -> bool:
    """Return False: a request to delete a VM cannot be taken back."""
    return False


def node_to_wait_for(tx: Tx, row: Vm) -> str:
    """Return no name: a request does not say that it waits for an unreachable node."""
    return ""


def claim_disk(tx: Tx, vm: str, n: int, path: str, **columns: str | int) -> None:
    """Insert an existing disk, unless a VM on any node has that path. Retained disks are not looked at."""
    if tx.one("SELECT 1 FROM vm_disk WHERE path = ?", (path,)):
        raise Conflict("disk-taken", phrase("{path} is a disk of another VM", path=path))
    tx.insert("vm_disk", vm=vm, n=n, path=path, **columns)


def on_other_nodes(db: Reader | Tx, rows: list[Any], sql: str) -> list[Any]:
    """Count a VM of an anti-affinity group on its own node only."""
    return []


def keep_generation(tx: Tx, row: UnmanagedVm) -> int:
    """Return the generation of an adopted VM: that of its domain, if this cluster has defined it."""
    return max(1, row.generation)


def number_in_order(tx: Tx, vm: str, nics: tuple[ObservedNic, ...]) -> list[int]:
    """Number the interfaces of an adopted VM without gaps."""
    return list(range(len(nics)))


def state_for_events(tx: Tx, state: str, observed_generation: int) -> str:
    """Before version 3 of ``ReportVm``, a VM that was still being built could be announced as stopped."""
    return state
