"""What the features below ``vm`` may know of a VM. They cannot import its record, which has these fields and more."""

from typing import Protocol

from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record


class VmView(Protocol):
    """The identity, the node and the size of a VM."""

    @property
    def id(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def node(self) -> str: ...
    @property
    def vcpu(self) -> int: ...
    @property
    def memory_bytes(self) -> int: ...


class VmState(Record, frozen=True, kw_only=True, rename={"deletion": "doomed"}):
    """Where a VM is, whether it is to be on or off, and whether it is being deleted."""

    id: str
    name: str
    node: str
    power: str
    deletion: str


class _Deletable(Protocol):
    @property
    def name(self) -> str: ...
    @property
    def deletion(self) -> str: ...


def get_vm_state(db: Database, vm: str, *, allow_deleting: bool = True) -> VmState:
    """Return the state of a VM. Raises the errors of ``require_vm``."""
    return require_vm(db.load_one(VmState, "SELECT * FROM vm WHERE id = ?", (vm,)), vm, allow_deleting=allow_deleting)


def require_vm[RowT: _Deletable](row: RowT | None, vm: str, *, allow_deleting: bool) -> RowT:
    """Return the row of a VM. Raises NotFound, or Conflict when it is being deleted and ``allow_deleting`` is false."""
    if row is None:
        raise NotFound("vm-missing", phrase("there is no VM {vm}", vm=vm))
    if row.deletion and not allow_deleting:
        raise Conflict("vm-doomed", phrase("VM {name} is being deleted", name=row.name))
    return row
