"""Sets the failure domain of a node: the one that a user has chosen, or else the one of its place in a rack.

A place belongs to the name of a node, so that a host has it again when it returns under another ID.
"""

from __future__ import annotations

from girginosvm.core.texts.messages import event_text
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def chosen_domains(db: Database) -> dict[str, str]:
    """Return the failure domains that users have set, by the IDs of the nodes."""
    rows = db.all("SELECT * FROM node_domain ORDER BY node")
    return {row["node"]: row["domain"] for row in rows if not row.get("from_place")}


def choose_domain(tx: Tx, node: str, name: str, domain: str) -> str:
    """Set a user's choice and return the domain that applies now. Without a choice, that of the node's place does."""
    of_place = "" if domain else tx.value("SELECT domain FROM node_place WHERE name = ?", (name,)) or ""
    _store(tx, node, name, domain or of_place)
    _mark(tx, node, bool(of_place))
    return domain or of_place


def set_place_domain(tx: Tx, name: str, domain: str) -> None:
    """Record the failure domain of the place of a node, which need not have joined yet. Empty: it has no place."""
    tx.execute("DELETE FROM node_place WHERE name = ?", (name,))
    if domain:
        tx.insert("node_place", name=name, domain=domain)
    if node := tx.value("SELECT id FROM node WHERE name = ?", (name,)):
        follow_place(tx, node, name, name)


@since(level=3)
def follow_place(tx: Tx, node: str, name: str, former_name: str) -> None:
    """Give a node the failure domain of its place, unless a user has set one. A renamed node keeps its place."""
    if name != former_name:
        tx.execute("UPDATE OR IGNORE node_place SET name = ? WHERE name = ?", (name, former_name))
    if not tx.one("SELECT 1 FROM node_domain WHERE node = ? AND NOT from_place", (node,)):
        choose_domain(tx, node, name, "")


def _store(tx: Tx, node: str, name: str, domain: str) -> None:
    if domain == (tx.value("SELECT domain FROM node_domain WHERE node = ?", (node,)) or ""):
        return
    tx.execute("DELETE FROM node_domain WHERE node = ?", (node,))
    if domain:
        tx.insert("node_domain", node=node, domain=domain)
    code = "node.located" if domain else "node.located.none"
    tx.event("node.located", "node", node, event_text(code, name=name, domain=domain))


@since(level=3)
def _mark(tx: Tx, node: str, is_from_place: bool) -> None:
    tx.execute("UPDATE node_domain SET from_place = ? WHERE node = ?", (is_from_place, node))
