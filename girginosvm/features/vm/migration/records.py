"""The rows of migrations, and of what they leave on a node, as records."""

from girginosvm.features.vm.vm.records import LeftoverKind
from girginosvm.state.records import Record


class Migration(Record, frozen=True, kw_only=True):
    """A VM that moves to another node, or to other disks if ``source`` and ``target`` are the same."""

    vm: str
    source: str
    target: str
    state: str  # preparing or copying
    pool: str  # of the first new disk, and of the snapshots
    port: int
    root: str
    detect_zeroes: bool
    bandwidth_mib_s: int
    cancelled: bool
    memory_bytes: int  # that has to be copied
    at_ms: int
    generation: int  # of the VM, which keeps it until the migration ends
    is_offline: bool = False  # the VM is off, and its files are copied to another node


class Leftover(Record, frozen=True, kw_only=True, rename={"kind": "moved"}):
    """What a node has to delete of a VM. ``is_gone``: the VM is no longer in the cluster. ``is_confirmed``: its node
    has reached a later generation."""

    node: str
    vm: str
    name: str
    generation: int
    disks: str  # a list of ``LeftoverDisk`` in JSON
    kind: LeftoverKind
    is_gone: bool = False
    is_confirmed: bool = False
