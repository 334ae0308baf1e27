"""The rows of exports as records, and the functions that load them."""

from __future__ import annotations

from typing import Annotated, Literal

from girginosvm.core.errors import NotFound
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record

ExportType = Literal["ova", "qcow2"]
ExportRef = Annotated[
    str, field("ID of the export, or its first characters.", resource="export", min_length=1, max_length=63)
]


class StoredExport(Record, frozen=True, kw_only=True):
    """A complete export. ``file`` is the name of its download."""

    id: str
    vm: str
    node: str
    type: ExportType
    file: str
    size_bytes: int
    consistency: str
    created_at_ms: int
    expires_at_ms: int


def get_export(db: Database, export: str) -> StoredExport:
    """Return the export with this ID. Raises NotFound ``export-missing``."""
    row = db.load_one(StoredExport, "SELECT * FROM vm_export WHERE id = ?", (export,))
    if row is None:
        raise NotFound("export-missing", phrase("there is no export {export}", export=export))
    return row


def resolve(db: Database, text: str) -> str | None:
    """Return the ID if an export has it. Exports have no names."""
    return text if db.value("SELECT 1 FROM vm_export WHERE id = ?", (text,)) else None
