"""These requests list and download exports."""

from typing import ClassVar, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, StreamingRequest, action
from girginosvm.features.shared.answers import to_answer
from girginosvm.features.transfer.vm_export.records import ExportRef, ExportType, get_export
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_SQL: Final = """SELECT e.*, vm.name AS vm_name, node.name AS node_name FROM vm_export e
JOIN vm ON vm.id = e.vm JOIN node ON node.id = e.node"""
_COLUMNS: Final = {name: name for name in ("id", "vm", "vm_name", "type", "file", "size_bytes")} | {"node": "node_name"}


class VmExport(msgspec.Struct, frozen=True, kw_only=True):
    """An export that ``node`` keeps for download. ``consistency``: stopped, frozen or crash, as that of a backup."""

    id: str
    vm: str
    vm_name: str
    node: str
    type: ExportType
    file: str
    size_bytes: int
    consistency: str
    created_at: str
    expires_at: str


class VmExports(msgspec.Struct, frozen=True):
    """A page of exports."""

    items: list[VmExport]
    next: str
    applied_index: int


@action("GET /v1/exports", cli="export list", permission="vm.read", summary="List exports of VMs", response=VmExports)
class ListExports(ListQuery, frozen=True, kw_only=True):
    """Only complete exports are listed. `operation list` shows the exports that are in progress."""

    def fetch(self, reader: Reader) -> VmExports:
        rows, cursor = fetch_page(reader, _SQL, _COLUMNS, self)
        return VmExports(
            [to_answer(VmExport, row, node=row["node_name"]) for row in rows], cursor, reader.applied_index
        )


@action(
    "GET /v1/exports/{export}", cli="export show", permission="vm.read", summary="Show an export", response=VmExport
)
class ShowExport(Query, frozen=True, kw_only=True):
    """The size of an export, its node, and when it expires."""

    etag_rows = (("vm_export", "id"),)
    export: ExportRef

    def fetch(self, reader: Reader) -> VmExport:
        row = reader.one(f"{_SQL} WHERE e.id = ?", (get_export(reader, self.export).id,))
        assert row is not None
        return to_answer(VmExport, row, node=row["node_name"])


@action(
    "GET /v1/exports/{export}/content",
    cli="export download",
    permission="vm.export",
    summary="Download an export",
    examples=("girginosvm vm exports download 0192f3a1 --output web-01.ova",),
)
class DownloadExport(StreamingRequest, frozen=True, kw_only=True):
    """You can download through any node. The event log records each download. If an error occurs, the response is
    shorter than its announced length."""

    media_type: ClassVar[str] = "application/octet-stream"

    export: ExportRef


@action("GET /v1/exports/{export}/relay", permission="vm.report", summary="Send an export of this node to another one")
class RelayExport(StreamingRequest, frozen=True, kw_only=True):
    """Sent by the node that has a user's request."""

    media_type: ClassVar[str] = "application/octet-stream"

    export: ExportRef
