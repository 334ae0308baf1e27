"""Commands that store and remove destinations."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Conflict, InUse, Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.deleted.service import resume_purges
from girginosvm.features.backup.destination import records
from girginosvm.features.backup.destination.service import DestinationRef, require_mode_allowed, store_settings
from girginosvm.features.backup.destination.validation import parse_time
from girginosvm.features.cluster.node.service import delete_report_numbers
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
    settings: Annotated[DestinationSettings, field("What is not secret.")]
    secrets: Annotated[dict[str, str], field("Passwords and keys.", secret="seal")] = {}

    def needs_version(self) -> int:
        settings = self.settings
        is_new = settings.bucket_in_host or settings.connections or settings.has_marker or settings.kind == "rest"
        return 2 if is_new or settings.mode != "normal" else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        _require_free_name(tx, self.name, self.id)
        require_mode_allowed(tx, self.settings)
        if self.settings.at_ms > tx.log_time_ms:  # the bucket would still change
            detail = phrase(
                "the time {time} is in the future; a time without a zone is read as UTC", time=self.settings.at
            )
            raise Invalid("destination-invalid", detail, errors=(field_error("/at", detail),))
        settings = msgspec.json.encode(self.settings).decode()
        secrets = msgspec.json.encode(self.secrets, order="sorted").decode()
        if self.id:
            destination, kind = records.get_destination(tx, self.id).id, "destination.changed"
            tx.execute("UPDATE destination SET name = ?, secrets = ? WHERE id = ?", (self.name, secrets, destination))
            store_settings(tx, records.get_destination(tx, destination), self.settings)
            if self.settings.may_delete:
                resume_purges(tx, destination)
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


def destination_at(tx: Tx, destination: str, time: str) -> str:
    """Return the ID of a read-only destination that shows a bucket as it was at a time. It is added if necessary."""
    row = records.get_destination(tx, destination)
    if row.kind != "s3":
        detail = phrase("destination {name} is not an S3 bucket, so it has no earlier versions", name=row.name)
        raise Invalid("destination-invalid", detail, errors=(field_error("/at", detail),))
    settings = msgspec.structs.replace(row.settings, at_ms=parse_time(time), append_only=False, read_only=True)
    if known := [each for each in records.all_destinations(tx) if each.settings.location == settings.location]:
        return known[0].id
    digits = "".join(filter(str.isdigit, settings.at))
    name = f"{row.name[:44].rstrip('-')}-at-{digits[:8]}-{digits[8:]}"
    return StoreDestination(name=name, settings=settings, secrets=row.sealed_secrets).apply(tx)["destination"]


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
    """The cluster forgets the destination's address and credentials. The destination must not be in use."""

    destination: DestinationRef

    def apply(self, tx: Tx) -> dict[str, str]:
        row = records.get_destination(tx, self.destination)
        if obstacle := removals.find_obstacle(tx, tx.holdings, "destination", row.id):
            detail = phrase("cannot remove destination {name}: {reason}", name=row.name, reason=obstacle.reason)
            raise InUse("destination-in-use", detail, hint=obstacle.hint)
        removals.delete(tx, "destination", row.id)
        delete_report_numbers(tx, row.id)
        tx.event("destination.removed", "destination", row.id, event_text("destination.removed", name=row.name))
        return {"destination": row.id}
