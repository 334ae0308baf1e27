"""Other features use these functions to record where a VM was before a failure, and whether it returns by itself."""

from __future__ import annotations

from girginosvm.core.texts.messages import event_text
from girginosvm.features.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=3)
def remember_node(tx: Tx, vm: str) -> None:
    """Record the node of a VM that is about to leave it because of a failure, unless it returns to its former one."""
    tx.execute("INSERT INTO former_node SELECT id, node FROM vm WHERE id = ? ON CONFLICT DO NOTHING", (vm,))


def set_automatic(tx: Tx, vm: str, *, is_on: bool) -> None:
    """Set whether a replicated VM returns to its former node by itself."""
    name = get_vm(tx, vm, allow_deleting=False).name
    if is_on:
        tx.execute("INSERT INTO failback_vm VALUES (?) ON CONFLICT DO NOTHING", (vm,))
    else:
        tx.execute("DELETE FROM failback_vm WHERE vm = ?", (vm,))
    kind = "vm.failback-on" if is_on else "vm.failback-off"
    tx.event(kind, "vm", vm, event_text(kind, name=name))


def is_automatic(db: Reader | Tx, vm: str) -> bool:
    """Return whether a VM returns to its former node by itself."""
    return db.one("SELECT 1 FROM failback_vm WHERE vm = ?", (vm,)) is not None
