"""These queries list the imports in progress, and the latest ones that have ended."""

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_restore.request import as_remarks
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.transfer.vm_import.fields import ImportRef
from girginosvm.features.transfer.vm_import.responses import VmImport, VmImports
from girginosvm.features.transfer.vm_import.task import ImportTask
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_SQL: Final = """SELECT *, task ->> 'state' AS state, task ->> '$.source.platform' AS platform FROM (
  SELECT * FROM ended_import UNION ALL
  SELECT vm.id, vm.created_index, vm.name, project, ifnull(node.name, ''), task, vm.created_at_ms, 0
  FROM vm_task t CROSS JOIN vm ON vm.id = t.vm LEFT JOIN node ON node.id = vm.node WHERE t.kind = 'vm.import')"""
NAMES: Final = f"SELECT id, name FROM ({_SQL})"
_COLUMNS: Final = {name: name for name in ("id", "name", "state", "platform")} | {
    "node": "node_name",
    "project": "project_name",
    "created_at": "created_at_ms",
}


class _ListedImport(Record, frozen=True, kw_only=True):
    id: str
    name: str
    project_name: str
    node_name: str
    task: str
    created_at_ms: int
    ended_at_ms: int


def resolve(reader: Reader, text: str) -> str | None:
    """Return the ID of the import in progress that has this name, or else that of the latest one."""
    sql = f"{_SQL} WHERE ? IN (id, name, project_name || '/' || name) ORDER BY ended_at_ms > 0, created_index DESC, id"
    found = reader.load(_ListedImport, f"{sql} LIMIT 2", (text,))
    if len(found) > 1 and not found[1].ended_at_ms:
        detail = phrase("several projects import a VM named {name}; write it as PROJECT/{name}", name=text)
        raise Conflict("vm-ambiguous", detail)
    return found[0].id if found else None


def _to_response(row: _ListedImport) -> VmImport:
    task = msgspec.json.decode(row.task, type=ImportTask)
    return VmImport(
        id=row.id,
        name=row.name,
        project=row.project_name,
        node=row.node_name,
        source=str(task.origin),
        platform=task.source.platform,
        host_key=task.origin.host_key,
        state=task.state,
        is_last_pass=task.is_last,
        size_bytes=sum(disk.size_bytes for disk in task.source.disks),
        copied_bytes=task.copied_bytes,
        operation=task.operation,
        problem=task.problem,
        remarks=as_remarks(task.remarks),
        created_at=rfc3339(row.created_at_ms),
    )


@action("GET /v1/imports", cli="vm import list", permission="import.read", summary="List imports", response=VmImports)
class ListImports(ListQuery, frozen=True, kw_only=True):
    """Shows those in progress, and the last 200 that have ended."""

    def fetch(self, reader: Reader) -> VmImports:
        rows, cursor = load_page(_ListedImport, reader, _SQL, _COLUMNS, self)
        return VmImports([_to_response(row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/imports/{name}",
    cli="vm import show",
    permission="import.read",
    summary="Show an import",
    response=VmImport,
)
class ShowImport(Query, frozen=True, kw_only=True):
    """Shows its state, why it has stopped, and what the VM does not get from its source."""

    etag_rows = (("vm_task", "vm"), ("ended_import", "id"))
    name: ImportRef

    def fetch(self, reader: Reader) -> VmImport:
        row = reader.load_one(_ListedImport, f"{_SQL} WHERE id = ?", (self.name,))
        if row is None:
            raise NotFound("import-missing", phrase("there is no import {name}", name=self.name))
        return _to_response(row)
