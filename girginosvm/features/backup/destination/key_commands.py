"""Commands that store, confirm and remove recovery keys."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import InUse, Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination import records
from girginosvm.features.backup.destination.records import KeyOrigin
from girginosvm.state import removals
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

KeyId = Annotated[str, field("ID of the key, as `backup key list` has it.", min_length=1, max_length=64)]


def _record_event(tx: Tx, kind: str, key: str) -> dict[str, str]:
    tx.event(kind, "recovery-key", key, event_text(kind, key=key))
    return {"id": key}


@action(
    "POST /v1/backup-keys/store",
    permission="recoverykey.report",
    summary="Store a recovery key",
    audit="store recovery key {id}",
    response=dict[str, str],
    levels=(3, 4),
)
class StoreRecoveryKey(Command, frozen=True, kw_only=True):
    """Sent by a node. A key that the cluster has already changes nothing, and neither does a second first key."""

    id: KeyId
    text: Annotated[str, field("The key.", secret="seal", max_length=200)]
    origin: Annotated[KeyOrigin, field("Where it comes from.")]
    confirmed: Annotated[bool, field("Whether an administrator is known to have a copy.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        current = records.current_key(tx)
        if self.origin == "first" and current is not None:
            return {"id": current.id}
        if tx.one("SELECT 1 FROM backup_key WHERE id = ?", (self.id,)):
            return {"id": self.id}
        waits = self.origin == "rotated" and not self.confirmed and current is not None and records.confirms_first(tx)
        is_current = self.origin in ("first", "rotated") and not waits
        if is_current and current is None:
            _begin_to_confirm_first(tx)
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
        if waits:
            return _record_event(tx, "recovery-key.waiting", self.id) | {"state": "waiting"}
        return _record_event(tx, kind, self.id)


@since(version=2)
def _begin_to_confirm_first(tx: Tx) -> None:
    """A cluster that gets its first key now has no script that expects a rotation to take effect at once."""
    tx.execute("INSERT OR IGNORE INTO backup_key_rule VALUES (1)")


@action(
    "POST /v1/backup-keys/settings",
    cli="backup key set",
    permission="recoverykey.change",
    summary="Choose whether a rotated recovery key is used only after its confirmation",
    audit="change when a rotated recovery key is used",
    response=dict[str, bool],
    levels=(4,),
    examples=("girginosvm backup key set --confirm-first",),
)
class SetKeyRotation(Command, frozen=True, kw_only=True):
    """New clusters wait for the confirmation. A cluster that had its key before 0.4.0 uses a rotated key at once, until
    you change that here. A key that is already waiting for its confirmation keeps waiting."""

    confirm_first: Annotated[bool | None, field("Backups use the former key until the new one is confirmed.")] = None

    def apply(self, tx: Tx) -> dict[str, bool]:
        if self.confirm_first is not None:
            tx.execute("DELETE FROM backup_key_rule")
            if self.confirm_first:
                tx.insert("backup_key_rule", confirm_first=1)
            kind = "recovery-key.confirm-first" if self.confirm_first else "recovery-key.use-at-once"
            tx.event(kind, "cluster", tx.node, event_text(kind))
        return {"confirm_first": records.confirms_first(tx)}


@action(
    "POST /v1/backup-keys/{id}/display",
    permission="recoverykey.report",
    summary="Record that a recovery key is shown",
    audit="show recovery key {id}",
    response=dict[str, str],
    levels=(3,),
)
class RecordKeyDisplay(Command, frozen=True, kw_only=True):
    """Sent by a node before it shows the key."""

    id: KeyId

    def apply(self, tx: Tx) -> dict[str, str]:
        return _record_event(tx, "recovery-key.shown", records.get_key(tx, self.id).id)


@action(
    "POST /v1/backup-keys/{id}/confirmation",
    permission="recoverykey.report",
    summary="Record that an administrator has a copy of a recovery key",
    audit="confirm recovery key {id}",
    response=dict[str, str],
    levels=(3, 4),
)
class RecordKeyConfirmation(Command, frozen=True, kw_only=True):
    """Sent by the node that has derived the ID from the key. A key that has waited becomes the current one."""

    id: KeyId

    def apply(self, tx: Tx) -> dict[str, str]:
        keys = {key.id: key for key in records.all_keys(tx)}
        key, current, waiting = keys.get(self.id), records.current_key(tx), records.waiting_key(tx)
        if key is None:
            detail = phrase("this is a recovery key, but not one of this cluster")
        elif key.confirmed_at_ms and waiting is not None:
            detail = phrase(
                "this is an older recovery key; the new key {key} waits for its confirmation", key=waiting.id
            )
        elif key.confirmed_at_ms and current is not None and not current.confirmed_at_ms:
            detail = phrase("this is an older recovery key; new backups use the key {key}", key=current.id)
        else:
            tx.execute("UPDATE backup_key SET confirmed_at_ms = ? WHERE id = ?", (tx.log_time_ms, self.id))
            answer = _record_event(tx, "recovery-key.confirmed", self.id)
            if key == waiting:  # no key waits below feature level 4
                tx.execute("UPDATE backup_key SET is_current = 0 WHERE is_current")
                tx.execute("UPDATE backup_key SET is_current = 1 WHERE id = ?", (self.id,))
                _record_event(tx, "recovery-key.rotated", self.id)
            return answer
        errors = (field_error("/recovery_key", detail),)
        raise Invalid("recovery-key-invalid", detail, errors=errors, hint="girginosvm backup key show")


@action(
    "DELETE /v1/backup-keys/{id}",
    cli="backup key rm",
    permission="recoverykey.change",
    summary="Remove an older recovery key from the cluster",
    audit="remove recovery key {id}",
    response=dict[str, str],
    destructive=True,
    preview_path="/v1/backup-keys/{id}",
    levels=(3,),
)
class RemoveRecoveryKey(Command, frozen=True, kw_only=True):
    """Backups that were made with it can then be read only with your own copy of the key."""

    id: KeyId

    def apply(self, tx: Tx) -> dict[str, str]:
        obstacle = removals.find_obstacle(tx, tx.holdings, "backup_key", self.id)
        if records.get_key(tx, self.id).is_current:
            obstacle = removals.Obstacle(phrase("new backups use it"), "girginosvm backup key rotate")
        if obstacle:
            detail = phrase("cannot remove recovery key {key}: {reason}", key=self.id, reason=obstacle.reason)
            raise InUse("recovery-key-in-use", detail, hint=obstacle.hint)
        removals.delete(tx, "backup_key", self.id)
        return _record_event(tx, "recovery-key.removed", self.id)
