"""Lists destinations and recovery keys, without their secrets."""

from __future__ import annotations

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.features.access.grant.offered import listed_rows
from girginosvm.features.backup.destination import records
from girginosvm.features.backup.destination.key_commands import KeyId
from girginosvm.features.backup.destination.responses import Destination, Destinations, ListedRecoveryKey, RecoveryKeys
from girginosvm.features.backup.destination.service import DestinationRef
from girginosvm.features.backup.destination.state import state_of
from girginosvm.features.backup.destination.validation import fingerprint_of
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader


def find_id(reader: Reader, text: str) -> str | None:
    """Find a destination by ID or name."""
    row = records.find_destination(reader, text)
    return row.id if row else None


def _to_destination(reader: Reader, row: records.StoredDestination) -> Destination:
    settings, space, test = row.settings, records.space_of(reader, row.id), records.deletion_test_of(reader, row.id)
    known = state_of(reader, row.id)
    values = msgspec.structs.asdict(settings) | {
        "id": row.id,
        "name": row.name,
        "location": settings.location,
        "state": known.state,
        "answered_at": rfc3339(known.answered_ms) if known.answered_ms else None,
        "failing_since": rfc3339(known.since_ms) if known.since_ms else None,
        "failing_only_on": list(known.only_on.values()),
        "problem": known.problem.text if known.problem else "",
        "problem_said": known.problem,
        "mode": settings.mode,
        "at": settings.at or None,
        "has_marker": settings.has_marker or row.kind == "local",
        "deletion": test.result if test else None,
        "deletion_tested_at": rfc3339(test.tested_at_ms) if test else None,
        "used_bytes": sum(each.used_bytes for each in space) if space else None,
        "free_bytes": min((each.free_bytes for each in space if each.free_bytes is not None), default=None),
        "measured_at": rfc3339(min(each.measured_at_ms for each in space)) if space else None,
        "port": settings.port or None,
        "host_key": settings.host_key and fingerprint_of(settings.host_key),
        "has_ca_cert": bool(settings.ca_cert),
        "own_disk": row.is_on_own_disk,
        "credentials": sorted(row.sealed_secrets),
        "created_at": rfc3339(row.created_at_ms),
    }
    return msgspec.convert(values, Destination)


def _for_projects(destination: Destination) -> Destination:
    """Return what a user of single projects learns about a destination. All other fields are empty."""
    shown = ("id", "name", "kind", "state", "mode", "append_only", "read_only", "own_disk", "created_at")
    empty = {str: "", bool: False, int: 0, list[str]: []}
    values = {each.name: empty.get(each.type) for each in msgspec.structs.fields(Destination)}
    return msgspec.convert(values | {name: getattr(destination, name) for name in shown}, Destination)


def _to_key(reader: Reader, row: records.StoredKey) -> ListedRecoveryKey:
    return ListedRecoveryKey(
        id=row.id,
        current=row.is_current,
        waiting=row == records.waiting_key(reader),
        confirm_first=records.confirms_first(reader),
        origin=row.origin,
        created_at=rfc3339(row.created_at_ms),
        confirmed_at=rfc3339(row.confirmed_at_ms) if row.confirmed_at_ms else None,
    )


@action(
    "GET /v1/backup-destinations",
    cli="backup destination list",
    permission="destination.read",
    summary="List the destinations for backups",
    response=Destinations,
)
class ListDestinations(ListQuery, frozen=True, kw_only=True):
    """A destination is a directory or a server where backups go."""

    def fetch(self, reader: Reader) -> Destinations:
        request, columns = msgspec.structs.replace(self, sort=self.sort or "name"), {"name": "name", "kind": "kind"}
        sql = listed_rows(reader, "destination", "SELECT * FROM destination")
        rows, cursor = load_page(records.StoredDestination, reader, sql, columns, request)
        items = [_to_destination(reader, row) for row in rows]
        shown = list(map(_for_projects, items)) if reader.row_filter else items
        return Destinations(shown, cursor, reader.applied_index)


@action(
    "GET /v1/backup-destinations/{destination}",
    cli="backup destination show",
    permission="destination.read",
    summary="Show the settings of a destination",
    response=Destination,
)
class ShowDestination(Query, frozen=True, kw_only=True):
    """Passwords and keys are never shown."""

    etag_rows = (("destination", "id"),)
    destination: DestinationRef

    def fetch(self, reader: Reader) -> Destination:
        return _to_destination(reader, records.get_destination(reader, self.destination))


@action(
    "GET /v1/backup-keys",
    cli="backup key list",
    permission="recoverykey.read",
    summary="List the recovery keys, without their texts",
    response=RecoveryKeys,
)
class ListRecoveryKeys(ListQuery, frozen=True, kw_only=True):
    """New backups use the current key. The other keys are kept to read older backups."""

    def fetch(self, reader: Reader) -> RecoveryKeys:
        request = msgspec.structs.replace(self, sort=self.sort or "-current")
        columns = {"id": "id", "current": "is_current", "origin": "origin"}
        rows, cursor = load_page(records.StoredKey, reader, "SELECT * FROM backup_key", columns, request)
        return RecoveryKeys([_to_key(reader, row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/backup-keys/{id}",
    permission="recoverykey.read",
    summary="Describe a recovery key, without its text",
    response=ListedRecoveryKey,
)
class DescribeRecoveryKey(Query, frozen=True, kw_only=True):
    """It is what `backup key delete --dry-run` shows."""

    etag_rows = (("backup_key", "id"),)
    id: KeyId

    def fetch(self, reader: Reader) -> ListedRecoveryKey:
        return _to_key(reader, records.get_key(reader, self.id))
