"""Changes how long a host may be silent, and says what the cluster has learned from gaps in its network."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.protection.failover_policy import chosen_dead_after_ms, dead_after_ms, load_policy
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

GAP_MEMORY_MS: Final = 86_400_000
_BOOT_MARGIN_MS: Final = 1000  # a report reaches the log a little after the end of its gap


class NetworkGap(Record, frozen=True, kw_only=True):
    """A time in which the node with this name answered no probes."""

    name: str
    gap_ms: int
    at_ms: int


def deciding_gap(db: Database) -> NetworkGap | None:
    """Return the gap because of which a host may be silent for longer than the setting says, if there is one."""
    if dead_after_ms(db) == chosen_dead_after_ms(db):
        return None
    return db.load_one(
        NetworkGap,
        "SELECT ifnull(node.name, gap.node) AS name, gap_ms, gap.at_ms FROM network_gap gap "
        "LEFT JOIN node ON node.id = gap.node ORDER BY gap_ms DESC LIMIT 1",
    )


def gaps_of_boot(db: Database, node: str, boot_ms: int) -> list[int]:
    """Return the lengths of a node's gaps that were none, since its host booted meanwhile, at this log time."""
    sql = "SELECT gap_ms FROM network_gap WHERE node = ?1 AND ?2 BETWEEN at_ms - gap_ms - ?3 AND at_ms + ?3 "
    return db.column(sql + "ORDER BY gap_ms", (node, boot_ms, _BOOT_MARGIN_MS))


def gap_warnings(db: Database) -> list[Message]:
    """Return the warning that a failover takes longer because of a gap, if it does."""
    gap = deciding_gap(db)
    return [message("ha.network-gap", name=gap.name, gap_ms=gap.gap_ms, dead_after_ms=dead_after_ms(db))] if gap else []


def is_default(db: Database) -> bool:
    """Whether nobody has chosen a time."""
    return bool(db.value("SELECT dead_after_ms IS NULL FROM liveness_policy WHERE id = 1"))


def is_off_since_upgrade(db: Database) -> bool:
    """Whether the fast rule is off only because failover was switched on before the cluster had that rule."""
    return bool(db.value("SELECT is_inherited FROM liveness_policy WHERE id = 1"))


def require_within_stale_after(tx: Tx, wanted_ms: int) -> None:
    """Raise Invalid if the slow rule would apply before the fast one."""
    stale_after_s = load_policy(tx).stale_after_s
    if wanted_ms > stale_after_s * 1000:
        detail = phrase(
            "dead_after cannot be longer than stale_after, which is {stale_after_s} s", stale_after_s=stale_after_s
        )
        raise Invalid(
            "request-invalid",
            detail,
            hint=phrase("choose a shorter time or off, or raise GIRGINOSVM_STALE_AFTER"),
            errors=(field_error("/dead_after", detail),),
        )


def set_dead_after(tx: Tx, wanted_ms: int | None) -> None:
    """Set the silence after which the fast rule applies: 0 for never, None for the default."""
    before_ms = chosen_dead_after_ms(tx)
    tx.execute("UPDATE liveness_policy SET dead_after_ms = ?, is_inherited = 0", (wanted_ms,))
    after_ms = chosen_dead_after_ms(tx)
    if after_ms != before_ms:
        kind = "cluster.dead-after-set" if after_ms else "cluster.dead-after-off"
        tx.event(kind, "cluster", "", event_text(kind, dead_after_ms=after_ms))


def forget_gaps(tx: Tx) -> None:
    """Forget all gaps, so that the setting applies again."""
    tx.execute("DELETE FROM network_gap")
