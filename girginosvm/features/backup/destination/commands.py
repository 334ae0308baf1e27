"""Commands that store and remove destinations."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Conflict, InUse, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination import records
from girginosvm.features.backup.destination.service import DestinationRef, record_mode
from girginosvm.state import removals
from girginosvm.state.tx import Tx


def _require_free_name(tx: Tx, name: str, destination: str) -> None:
    if tx.one("SELECT 1 FROM destination WHERE name = ? AND id != ?", (name, destination)):
        detail = phrase("there is already a destination {name}", name=name)
        raise Conflict("name-taken", detail, errors=(field_error("/name", detail),))


@action(
    "POST /v1/backup-destinations/store",
    permission="destination.report",
    summary="Store a destination",
    audit="store destination {name}",
    response=dict[str, str],
    levels=(3, 4),
)
class StoreDestination(Command, frozen=True, kw_only=True):
    """Sent by the node that has tested it."""

    id: Annotated[str, field("ID of the destination to change; empty: a new one.", max_length=64)] = ""
    name: Name
    settings: Annotated[DestinationSettings, field("What is no secret.")]
    secrets: Annotated[dict[str, str], field("Passwords and keys.", secret="seal")] = {}

    def needs_version(self) -> int:
        settings = self.settings
        return 2 if settings.bucket_in_host or settings.connections or settings.mode != "normal" else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        _require_free_name(tx, self.name, self.id)
        settings = msgspec.json.encode(self.settings).decode()
        secrets = msgspec.json.encode(self.secrets, order="sorted").decode()
        if self.id:
            former = records.get_destination(tx, self.id)
            destination, kind = former.id, "destination.changed"
            sql = "UPDATE destination SET name = ?, settings = ?, secrets = ? WHERE id = ?"
            tx.execute(sql, (self.name, settings, secrets, destination))
            record_mode(tx, former)
        else:
            destination, kind = tx.new_id(), "destination.added"
            tx.insert(
                "destination",
                id=destination,
                created_index=tx.index,
                name=self.name,
                kind=self.settings.kind,
                settings=settings,
                secrets=secrets,
                created_at_ms=tx.log_time_ms,
            )
        tx.event(kind, "destination", destination, event_text(kind, name=self.name, location=self.settings.location))
        return {"destination": destination}


@action(
    "DELETE /v1/backup-destinations/{destination}",
    cli="backup destination rm",
    permission="destination.delete",
    summary="Remove a destination; the files there are not deleted",
    audit="remove destination {destination}",
    response=dict[str, str],
    destructive=True,
    levels=(3,),
)
class RemoveDestination(Command, frozen=True, kw_only=True):
    """The cluster forgets its address and its credentials. It must not be in use."""

    destination: DestinationRef

    def apply(self, tx: Tx) -> dict[str, str]:
        row = records.get_destination(tx, self.destination)
        if obstacle := removals.find_obstacle(tx, tx.holdings, "destination", row.id):
            detail = phrase("cannot remove destination {name}: {reason}", name=row.name, reason=obstacle.reason)
            raise InUse("destination-in-use", detail, hint=obstacle.hint)
        removals.delete(tx, "destination", row.id)
        tx.event("destination.removed", "destination", row.id, event_text("destination.removed", name=row.name))
        return {"destination": row.id}
