"""A placement rule as it is stored."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.selector import Selector
from girginosvm.features.vm.placement_rule.book import Kind
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

RESOURCE: Final = "placement-rule"
decode_list: Final = msgspec.json.Decoder(tuple[str, ...]).decode


class StoredRule(Record, frozen=True, kw_only=True):
    """A row of ``placement_rule``."""

    id: str
    created_index: int
    name: str
    kind: Kind
    is_soft: bool = False
    is_enabled: bool = True
    vms: str = "[]"
    tags: str = "[]"
    projects: str = "[]"
    plans: str = "[]"
    node_tags: str = "[]"


def encode_list(texts: Iterable[str]) -> str:
    """Return texts as a sorted JSON array, which has each of them once."""
    return msgspec.json.encode(sorted(set(texts))).decode()


def resolve(db: Database, text: str) -> str | None:
    """Return the ID of the rule with this name or ID, or None."""
    found: str | None = db.value("SELECT id FROM placement_rule WHERE id = ?1 OR name = ?1 ORDER BY id", (text,))
    return found


def get_rule(db: Database, rule: str) -> StoredRule:
    """Return a rule. Raises NotFound."""
    row = db.load_one(StoredRule, "SELECT * FROM placement_rule WHERE id = ?", (rule,))
    if row is None:
        raise NotFound("placement-rule-missing", phrase("there is no placement rule {rule}", rule=rule))
    return row


def selector_of(db: Database, rule: StoredRule) -> Selector:
    """Return the selection of a rule."""
    return Selector(
        vms=decode_list(rule.vms),
        tags=decode_list(rule.tags),
        projects=decode_list(rule.projects),
        plans=decode_list(rule.plans),
        match="any" if db.one("SELECT 1 FROM placement_match_any WHERE rule = ?", (rule.id,)) else "all",
    )


def follow_name(tx: Tx, former: str, node: str) -> None:
    """Let the rules that name a host name the node as which it has returned."""
    tx.execute("UPDATE OR REPLACE placement_node SET node = ? WHERE node = ?", (node, former))
