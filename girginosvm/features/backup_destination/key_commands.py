"""Commands that store recovery keys."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup_destination import records
from girginosvm.features.backup_destination.records import KeyOrigin
from girginosvm.state.tx import Tx


@action(
    "POST /v1/backup-keys/store",
    permission="recovery_key.report",
    summary="Store a recovery key",
    audit="store recovery key {id}",
    response=dict[str, str],
    levels=(3,),
)
class StoreRecoveryKey(Command, frozen=True, kw_only=True):
    """Sent by a node. A key that the cluster has already changes nothing, and neither does a second first key."""

    id: Annotated[str, field("ID of the key.", max_length=64)]
    text: Annotated[str, field("The key.", secret="seal", max_length=200)]
    origin: Annotated[KeyOrigin, field("Where it comes from.")]
    confirmed: Annotated[bool, field("Whether an administrator is known to have a copy.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        current = records.current_key(tx)
        if self.origin == "first" and current is not None:
            return {"key": current.id}
        if tx.one("SELECT 1 FROM backup_key WHERE id = ?", (self.id,)):
            return {"key": self.id}
        is_current = self.origin in ("first", "rotated")
        if is_current:
            tx.execute("UPDATE backup_key SET is_current = 0 WHERE is_current")
        tx.insert(
            "backup_key",
            id=self.id,
            created_index=tx.index,
            sealed_text=self.text,
            is_current=int(is_current),
            origin=self.origin,
            created_at_ms=tx.log_time_ms,
            confirmed_at_ms=tx.log_time_ms if self.confirmed else 0,
        )
        kind = "recovery-key.created" if self.origin == "first" else f"recovery-key.{self.origin}"
        tx.event(kind, "recovery-key", self.id, event_text(kind, key=self.id))
        return {"key": self.id}
