"""Applies the rules that the features have declared (``core.holdings``) when an object is removed or a VM moves."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from girginosvm.core.holdings import KINDS, Block, Call, Delete, Follow, Holding, Kind, Rule
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_MAX_NAMES: Final = 5


class Obstacle(NamedTuple):
    """Why something cannot be done, with the names of the rows that prevent it, and what a user can do about it."""

    reason: Message
    hint: Message | str


def find_obstacle(db: Reader | Tx, holdings: Iterable[Holding], kind: Kind, object_id: str) -> Obstacle | None:
    """Return all reasons for which an object cannot be removed, with the first hint, or None.

    They are named at once, so that no user deletes data for one of them and only then learns of the next.
    """
    blocks = [(table, rule) for table, rule in _rules(db, holdings, kind) if isinstance(rule, Block)]
    found = [check(db, table, rule, _condition(rule, kind), kind, object_id) for table, rule in blocks]
    obstacles = [obstacle for obstacle in found if obstacle is not None]
    if not obstacles:
        return None
    hints = (obstacle.hint for obstacle in obstacles if obstacle.hint)
    return Obstacle(clauses(obstacle.reason for obstacle in obstacles), next(hints, ""))


def check(db: Reader | Tx, table: str, rule: Block, condition: str, kind: Kind, object_id: str) -> Obstacle | None:
    """Return the obstacle if the table has rows that meet the condition."""
    sql = f"SELECT DISTINCT {rule.named_by} FROM {table} WHERE {condition} ORDER BY 1 LIMIT {_MAX_NAMES + 1}"
    names = [str(name) for name in db.column(sql, (object_id,))]
    if not names:
        return None
    shown = names if len(names) <= _MAX_NAMES else [*names[:_MAX_NAMES], "..."]
    hint = rule.hint
    if callable(hint):
        hint = hint(db.value(f"SELECT name FROM {kind} WHERE id = ?", (object_id,)) or object_id)
    return Obstacle(phrase("{subject}: {reason}", subject=rule.reason, reason=", ".join(shown)), hint)


def delete(tx: Tx, kind: Kind, object_id: str) -> None:
    """Delete an object and the rows that go with it, whatever ``find_obstacle`` says.

    The tables are taken last to first, since a later one may need the rows of an earlier one.
    """
    for table, rule in _rules(tx, reversed(tx.holdings), kind):
        apply_rule(tx, table, rule, kind, object_id)
    tx.execute(f"DELETE FROM {kind} WHERE id = ?", (object_id,))


def follow_vm(tx: Tx, vm: str) -> None:
    """Change the rows of a VM whose own row has just got another node, or which has other disks on the same one."""
    for holding in tx.holdings:
        if holding.move is not None and applies(tx, holding.table, holding.move.level):
            apply_rule(tx, holding.table, holding.move, "vm", vm)


@since(level=4)
def leave_customer(tx: Tx, vm: str) -> None:
    """Take from a VM what has belonged to the customer that it leaves."""
    for holding in tx.holdings:
        if (rule := holding.customer_change) is not None and applies(tx, holding.table, rule.level):
            apply_rule(tx, holding.table, rule, "vm", vm)


def interrupt_work(tx: Tx, vm: str) -> None:
    """End the work of other features that would keep a VM from being powered off. It may change the VM's row."""
    for holding in tx.holdings:
        if holding.power_off is not None and applies(tx, holding.table, holding.power_off.level):
            holding.power_off.function(tx, vm)


def make_way(tx: Tx, vm: str, kind: str) -> None:
    """End the work of other features that would delay a request to start, stop, delete or move a VM."""
    for holding in tx.holdings:
        if holding.give_way is not None and tx.has_table(holding.table):
            holding.give_way(tx, vm, kind)


def rescue_from(tx: Tx, node: str) -> None:
    """Let other features save what does not depend on the host of a node that is about to be removed as lost."""
    for holding in tx.holdings:
        if holding.node_loss is not None:
            holding.node_loss(tx, node)


def follow_host(tx: Tx, former: str, node: str) -> None:
    """Let the rows of other features follow a host that returns as another node. It can be repeated."""
    for holding in tx.holdings:
        if holding.host_return is not None and tx.has_table(holding.table):
            holding.host_return(tx, former, node)


def follow_name(tx: Tx, former: str, node: str) -> None:
    """Give the settings that other features have for a lost node to the node that replaces it under the same name."""
    for holding in tx.holdings:
        if holding.same_name is not None and tx.has_table(holding.table):
            holding.same_name(tx, former, node)
    if not knows_hosts_by_identity(tx):
        follow_host(tx, former, node)


@since(level=5, before=lambda _: False)
def knows_hosts_by_identity(db: Reader | Tx) -> bool:
    """Return whether a host that returns names its former member ID. At lower levels its name is taken for proof."""
    return True


def applies(db: Reader | Tx, table: str, level: int) -> bool:
    """Whether the cluster has reached the level of a rule, and the one that creates its table."""
    return db.level >= level and db.has_table(table)


def _rules(db: Reader | Tx, holdings: Iterable[Holding], kind: Kind) -> Iterator[tuple[str, Rule]]:
    for holding in holdings:
        yield from ((holding.table, rule) for rule in holding.rules(kind) if applies(db, holding.table, rule.level))


def _condition(rule: Block | Delete, kind: Kind) -> str:
    if rule.where:
        return rule.where
    return "project = (SELECT name FROM project WHERE id = ?1)" if kind == "project" else f"{kind} = ?1"


def apply_rule(tx: Tx, table: str, rule: Rule | Follow, kind: Kind, object_id: str) -> None:
    """Change the rows of one table as one of its rules says."""
    match rule:
        case Delete() if table in KINDS:
            for dependent in tx.column(
                f"SELECT id FROM {table} WHERE {_condition(rule, kind)} ORDER BY id", (object_id,)
            ):
                delete(tx, table, dependent)
        case Delete():
            tx.execute(f"DELETE FROM {table} WHERE {_condition(rule, kind)}", (object_id,))
        case Follow():
            tx.execute(f"UPDATE {table} SET node = (SELECT node FROM vm WHERE id = ?1) WHERE vm = ?1", (object_id,))
        case Call():
            rule.function(tx, object_id)
