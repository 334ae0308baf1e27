"""Reads the parameter ``fields`` of a request."""

from __future__ import annotations

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.phrases import phrase


def selected_fields(wanted: str, known: tuple[str, ...] | None) -> list[str]:
    """Return the names in ``wanted``. Raises Invalid for one that is not in ``known``, unless that is None."""
    names = [name.strip().lower() for name in wanted.split(",") if name.strip()]
    if known is not None and (unknown := [name for name in names if name not in known]):
        detail = phrase(
            "unknown field {unknown}; available: {known}", unknown=", ".join(unknown)[:200], known=", ".join(known)
        )
        raise Invalid("fields-unknown", detail, errors=(field_error("/fields", detail),))
    return names
