"""Searches every table for what is left of a customer, so that no later table can be forgotten."""

from __future__ import annotations

from collections.abc import Iterable

from tests.support.feature_engine import Engine

USAGE = {"usage_interval", "traffic"}
# These go with the events, by the same retention. A result is kept for a day, so that its request can be repeated.
HISTORY = {"event", "event_owner", "operation", "operation_key", "batch_result", "lease_history", "request"}
DELETED_BACKUPS = {"deleted_backup", "backup_place", "backup_full_read"}  # until their delay has passed
# These keep the random ID of a deleted VM for good, like the records at the destinations, and nothing else of it.
_DELETION_RECORDS = ("vm_fate", "vm_record")
_OWN = "project IN (SELECT name FROM project WHERE customer = ?1)"
_VMS = f"(SELECT id FROM vm WHERE {_OWN})"
_WORDS = (
    "SELECT id, name, email, external_id, notes FROM customer WHERE id = ?1",
    "SELECT id, name FROM project WHERE customer = ?1",
    "SELECT id, email FROM tenant_user WHERE customer = ?1",
    f"SELECT id, name, external_id FROM vm WHERE {_OWN}",
    f"SELECT id, name FROM network WHERE {_OWN} AND kind = 'vpc'",
    f"SELECT id, vm FROM vm_backup WHERE {_OWN}",
    f"SELECT id, path FROM disk_kept WHERE {_OWN}",
    f"SELECT id FROM snapshot WHERE vm IN {_VMS}",
    f"SELECT name FROM reverse_name WHERE vm IN {_VMS}",
    f"SELECT mac FROM vm_nic WHERE vm IN {_VMS}",
    f"SELECT text FROM lease WHERE vm IN {_VMS} AND network IN (SELECT id FROM network WHERE kind <> 'vpc')",
)


def words_of(engine: Engine, customer: str) -> set[str]:
    """Return the IDs, names and addresses of all that a customer has now."""
    return {value for sql in _WORDS for row in engine.rows(sql, customer) for value in row.values() if value}


def tables_with(engine: Engine, words: Iterable[str]) -> set[str]:
    """Return the tables in which a value contains one of these words, apart from the VM's ID in a deletion's record."""
    wanted = [word.encode() for word in words]

    def has_word(table: str) -> bool:
        kept = "vm" if table in _DELETION_RECORDS else ""
        rows = engine.rows(f"SELECT * FROM {table}")
        values = (value for row in rows for column, value in row.items() if column != kept)
        texts = (value if isinstance(value, bytes) else str(value).encode() for value in values)
        return any(word in text for text in texts for word in wanted)

    return set(filter(has_word, engine.reader.column("SELECT name FROM sqlite_schema WHERE type = 'table'")))
