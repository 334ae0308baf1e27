"""Applies the rules that the features have declared (``core.holdings``) to a database that was restored from a backup.

All VMs go, and all rows about the nodes, as if each of them were removed. A table with a rule ``restore`` follows only
that. It takes one statement for a table where it can, since there may be 100,000 VMs.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from girginosvm.core.holdings import Call, Delete, Holding, Keep
from girginosvm.state import removals
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def forget_hosts(tx: Tx, nodes: Sequence[str]) -> None:
    """Delete all VMs, and what these nodes had or had to do. Their own rows and their settings stay."""
    holdings = [holding for holding in reversed(tx.holdings) if tx.has_table(holding.table)]
    for holding in holdings:
        match holding.restore:
            case Delete(where=condition):
                tx.execute(f"DELETE FROM {holding.table} WHERE {condition or 'true'}")
            case Call(function):
                function(tx, "")
    by_rules = [holding for holding in holdings if holding.restore is None]
    for holding in by_rules:
        _apply_to_all_vms(tx, holding)
    tx.execute("DELETE FROM vm WHERE true")
    for node in nodes:
        for holding in by_rules:
            for rule in holding.rules("node"):
                removals.apply_rule(tx, holding.table, rule, "node", node)


@since(level=5)
def withdraw_orders(tx: Tx) -> None:
    """Withdraw each order to destroy data. A database that lacks later entries has facts, but can give no orders."""
    for holding in tx.holdings:
        if holding.orders is not None:
            holding.orders(tx)


def _apply_to_all_vms(tx: Tx, holding: Holding) -> None:
    for rule in holding.rules("vm"):
        if isinstance(rule, Delete) and not rule.where:
            tx.execute(f"DELETE FROM {holding.table} WHERE vm IN (SELECT id FROM vm)")
        elif isinstance(rule, Delete | Call):
            for vm in _vms_with_rows(tx, holding.table):
                removals.apply_rule(tx, holding.table, rule, "vm", vm)


def _vms_with_rows(tx: Tx, table: str) -> Iterator[str]:
    condition = f"id IN (SELECT vm FROM {table})" if "vm" in tx.column_names(table) else "true"
    yield from tx.column(f"SELECT id FROM vm WHERE {condition} ORDER BY id")


def move_settings(tx: Tx, former: str, node: str) -> None:
    """Give the settings that the backup has for a lost node to the node that replaces it under the same name."""
    removals.follow_name(tx, former, node)
    for holding in tx.holdings:
        if isinstance(holding.restore, Keep) and any(isinstance(rule, Delete) for rule in holding.rules("node")):
            tx.execute(f"UPDATE {holding.table} SET node = ? WHERE node = ?", (node, former))
