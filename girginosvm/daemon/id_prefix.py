"""Finds an object by the beginning of its id, as users copy it from a list."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.core.access import Role
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.reader import Reader

# Four characters are enough, except for deletions: a script that deletes the VM `1234` again must not find another one
# whose id begins with 1234.
MIN_LENGTH_TO_DELETE: Final = 8
_ID_START: Final = re.compile(r"[0-9a-f][0-9a-f-]{3,34}")
_MAX_LISTED: Final = 10


def is_too_short_to_delete(text: str) -> bool:
    """Return whether the text is the beginning of an id that is enough to find an object, but not to delete it."""
    return bool(_ID_START.fullmatch(text.strip().lower())) and len(text.strip()) < MIN_LENGTH_TO_DELETE


def find_by_id_prefix(reader: Reader, resource: str, objects_sql: str, text: str, *, deletes: bool) -> str | None:
    """Return the only id that begins with ``text``, or None. Raises Conflict ``id-ambiguous`` if there are several.

    ``objects_sql`` is a query for the ids and names of all objects of the resource.
    """
    prefix = text.strip().lower()
    if not _ID_START.fullmatch(prefix) or (deletes and is_too_short_to_delete(prefix)):
        return None
    # All characters of an id sort before "g", so this is a range of the index.
    sql = f"SELECT id, name FROM ({objects_sql}) WHERE id >= ? AND id < ? ORDER BY id LIMIT {_MAX_LISTED + 1}"
    rows = reader.all(sql, (prefix, f"{prefix}g"))
    if len(rows) > 1:
        if reader.role is Role.BILLING:  # some of them may be the operator's
            detail = phrase(
                "several objects ({resource}) have IDs that begin with {prefix}", resource=resource, prefix=prefix
            )
            raise Conflict("id-ambiguous", detail, hint=phrase("use more characters of the ID, or the name"))
        names = ", ".join(f"{row['id']} ({row['name']})" if row["name"] else row["id"] for row in rows[:_MAX_LISTED])
        listed = phrase("{names} and more", names=names) if len(rows) > _MAX_LISTED else names
        raise Conflict(
            "id-ambiguous",
            phrase(
                "several objects ({resource}) have IDs that begin with {prefix}: {listed}",
                resource=resource,
                prefix=prefix,
                listed=listed,
            ),
            hint=phrase("use more characters of the ID, or the name"),
        )
    return str(rows[0]["id"]) if rows else None
