"""Keeps the stored result of a released command the same when its type gets further fields."""

from __future__ import annotations

from typing import Any

import msgspec


def without_unset(result: msgspec.Struct) -> dict[str, Any]:
    """Return the fields of a result that are set, if its type has grown past 15 fields since a release.

    msgspec chooses the header of a map by the number of declared fields, even if some are unset. The longer header
    would change the stored result, and the databases of two releases would differ.
    """
    fields: dict[str, Any] = msgspec.to_builtins(result)
    return fields
