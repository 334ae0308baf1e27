"""These queries list the imports in progress, and the latest ones that have ended."""

import math
from collections.abc import Callable
from functools import cache, partial
from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.converter.addresses import host_of
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_restore.request import as_remarks
from girginosvm.features.backup.vm_summary.sentence import accepts_connections, preset_name
from girginosvm.features.network.firewall.records import NO_FIREWALL, find_firewall
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.transfer.vm_import.fields import ImportRef
from girginosvm.features.transfer.vm_import.guest.addresses import Addresses, describe
from girginosvm.features.transfer.vm_import.guest.notes import current_notes
from girginosvm.features.transfer.vm_import.responses import PauseBasis, VmImport, VmImports
from girginosvm.features.transfer.vm_import.task import ImportTask
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_SQL: Final = """SELECT *, task ->> 'state' AS state, task ->> '$.source.platform' AS platform,
  substr(url, 1, instr(replace(url, '://', ':::'), '/') - 1) AS host
  FROM (SELECT *, task ->> '$.origin.url' AS url FROM (
  SELECT * FROM ended_import UNION ALL
  SELECT vm.id, vm.created_index, vm.name, project, ifnull(node.name, ''), task, vm.created_at_ms, 0
  FROM vm_task t CROSS JOIN vm ON vm.id = t.vm LEFT JOIN node ON node.id = vm.node WHERE t.kind = 'vm.import'))"""
_FIRST_PASSES: Final = f"SELECT task FROM ({_SQL}) WHERE host = ? AND task -> 'times' NOTNULL ORDER BY id"
NAMES: Final = f"SELECT id, name FROM ({_SQL})"
_COLUMNS: Final = {name: name for name in ("id", "name", "state", "platform", "host")} | {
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


def _first_pass_ms_per_byte(reader: Reader, host: str) -> float:
    others = [msgspec.json.decode(text, type=ImportTask) for text in reader.column(_FIRST_PASSES, (host,))]
    return sum(each.pass_times.first_ms for each in others) / max(1, sum(each.size_bytes for each in others))


def _expected_pause_ms(task: ImportTask, ms_per_byte: Callable[[str], float]) -> tuple[float, PauseBasis]:
    if task.state != "waiting":
        return 0, ""
    if (times := task.pass_times).first_ms:
        return (times.later_ms, "later-pass") if times.later_ms else (times.first_ms, "first-pass")
    return task.size_bytes * ms_per_byte(host_of(task.origin.url)), "other-vms"


def _addresses(reader: Reader, row: _ListedImport, task: ImportTask) -> Addresses:
    """The guest's settings are outdated once a user has changed the addresses of the finished VM."""
    name = row.name if row.project_name == "default" else f"{row.project_name}/{row.name}"
    found = describe(reader, row.id, name, task)
    is_changed = row.ended_at_ms and reader.one(
        "SELECT 1 FROM lease WHERE vm = ? AND at_ms > ?", (row.id, row.ended_at_ms)
    )
    return found._replace(warnings=[]) if is_changed or task.state in ("failed", "cancelled") else found


def _to_response(reader: Reader, row: _ListedImport, ms_per_byte: Callable[[str], float]) -> VmImport:
    task = msgspec.json.decode(row.task, type=ImportTask)
    pause_ms, basis = _expected_pause_ms(task, ms_per_byte)
    addresses, firewall = _addresses(reader, row, task), (find_firewall(reader, row.id) or NO_FIREWALL).policy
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
        size_bytes=task.size_bytes,
        copied_bytes=task.copied_bytes,
        operation=task.operation,
        problem=task.problem,
        remarks=as_remarks(current_notes(addresses.remarks, task.guest_network)),
        created_at=rfc3339(row.created_at_ms),
        host=host_of(task.origin.url),
        expected_pause_s=math.ceil(pause_ms / 1000) or None,
        pause_basis=basis if pause_ms else "",
        installs_drivers=task.installs_drivers,
        trial=task.last_trial,
        trial_interfaces=list(task.tried or ()),
        guest_network=task.guest_network,
        interfaces=addresses.interfaces,
        firewall=preset_name(firewall) if addresses.interfaces else "",
        accepts_connections=accepts_connections(reader, firewall, row.project_name),
        warnings=[warning.text for warning in addresses.warnings],
        warnings_said=addresses.warnings,
    )


@action("GET /v1/imports", cli="vm import list", permission="import.read", summary="List imports", response=VmImports)
class ListImports(ListQuery, frozen=True, kw_only=True):
    """Shows the imports in progress and the last 200 that have ended. Older imports from hosts are listed as long as
    their VMs exist."""

    def fetch(self, reader: Reader) -> VmImports:
        rows, cursor = load_page(_ListedImport, reader, _SQL, _COLUMNS, self)
        ms_per_byte = cache(partial(_first_pass_ms_per_byte, reader))
        return VmImports([_to_response(reader, row, ms_per_byte) for row in rows], cursor, reader.applied_index)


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
        return _to_response(reader, row, partial(_first_pass_ms_per_byte, reader))
