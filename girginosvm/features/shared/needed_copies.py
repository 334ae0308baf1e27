"""Finds the copies of replicated disks that a VM on another node depends on, because its own copy is not up to date.

Such a copy may be the only one with all data, so nothing may delete it, give it up or switch it off. Features below
``replica`` need to know that, too.
"""

from typing import Final

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A condition for the rows of the table ``replica``. A copy that is only consistent has not been compared since a boot.
IS_NEEDED: Final = """replica.removing = 0 AND EXISTS (SELECT 1 FROM vm
  JOIN replica own ON own.vm = vm.id AND own.node = vm.node JOIN replica_found f ON f.vm = vm.id AND f.node = vm.node
  WHERE vm.id = replica.vm AND vm.node <> replica.node
  AND (own.detached = 1 OR f.disk NOT IN ('up-to-date', 'consistent'))
  AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND d.path LIKE '/dev/drbd%'))"""


class DependentVm(Record, frozen=True, kw_only=True):
    """A VM that needs the copy on another node. ``node_name`` is that of its own node."""

    id: str
    name: str
    node_name: str


def vms_that_need(db: Database, node: str) -> list[DependentVm]:
    """Return the VMs of other nodes that depend on their copy on ``node``, in order of name."""
    return db.load(
        DependentVm,
        "SELECT v.id, v.name, ifnull(n.name, v.node) AS node_name FROM replica JOIN vm v ON v.id = replica.vm "
        f"LEFT JOIN node n ON n.id = v.node WHERE replica.node = ? AND {IS_NEEDED} ORDER BY v.name, v.id",
        (node,),
    )


def needed_node(db: Database, vm: str) -> str:
    """Return the other node whose copy a VM depends on, or an empty text."""
    return db.value(f"SELECT node FROM replica WHERE vm = ? AND {IS_NEEDED} ORDER BY node", (vm,)) or ""


@since(level=3)
def require_no_needed_copy(tx: Tx, node: str, node_name: str) -> None:
    """Raise SafetyCheckFailed ``replica-needed`` if a VM would lose its disks when this node's host is switched off."""
    for vm in vms_that_need(tx, node):
        raise needed_copy_error(vm.name, vm.node_name, node_name)


def needed_copy_error(vm_name: str, node_name: str, standby_name: str) -> SafetyCheckFailed:
    """Return the refusal of a command that needs both copies of a VM's disks, or would give up the standby node's."""
    return SafetyCheckFailed(
        "replica-needed",
        phrase(
            "VM {name} depends on its copy on {standby}: the one on its node {node} is not up to date",
            name=vm_name,
            node=node_name,
            standby=standby_name,
        ),
        hint=phrase("repair that copy and wait until it has caught up: girginosvm ha repair {name}", name=vm_name),
    )
