"""One attempt to back up a VM on its node: export the disks, let a worker write them, and end the export."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from girginosvm import __version__
from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.exports import Export, ExportSpec, export_ended
from girginosvm.core.backup.vm_jobs import DeleteBackups, WriteBackup
from girginosvm.core.errors import Problem
from girginosvm.core.host.host_types import DiskSpec
from girginosvm.features.backup.check.generations import repository_for
from girginosvm.features.backup.destination.service import ensure_key, load_destination
from girginosvm.features.backup.vm_backup.full_reads import full_read_reason
from girginosvm.features.backup.vm_backup.loss_reports import report_losses
from girginosvm.features.backup.vm_backup.manifest import MANIFEST_FILE, Manifest, VmSpec, disk_file, encode_manifest
from girginosvm.features.backup.vm_backup.records import BackupRun, StoredBackup, backups_in
from girginosvm.features.backup.vm_backup.reports import CompleteBackup, ReportVmBackup
from girginosvm.features.backup.vm_backup.scratch import scratch_pool, watch_scratch
from girginosvm.features.backup.vm_backup.storage_snapshots import disks_with_snapshots
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.vm.pause.records import is_hibernated
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm
from girginosvm.features.vm.vm.on_host.step_executor import disk_spec
from girginosvm.features.vm.vm.records import excluded_disks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_NO_AGENT: Final = "the VM is paused, or its guest agent is not connected"
_MAX_REASON: Final = 1000
_LAST_CONSISTENCY: Final = """SELECT consistency FROM vm_backup WHERE vm = ? AND consistency <> 'stopped'
  ORDER BY taken_at_ms DESC, id DESC LIMIT 1"""


class _Source(NamedTuple):
    """What the database says about the VM. ``user_data`` is encrypted. ``was_frozen``: at its last backup."""

    spec: VmSpec
    user_data: str
    disks: dict[int, DiskSpec]
    scratch_pool: Pool
    previous: StoredBackup | None
    was_frozen: bool
    keeps_changes: bool
    snapshot_disks: list[int]
    is_hibernated: bool
    is_paused: bool


async def back_up(context: NodeContext, run: BackupRun) -> ReportVmBackup:
    """Write the backup of a run that has begun, and return its report.

    After an error or a cancellation the caller has to end the export."""
    key, exports = await ensure_key(context), context.host.disk_exports
    path = await context.read(lambda reader: repository_for(reader, context.cluster, run, key))
    repository = RepositorySpec(await load_destination(context, run.destination), path, key.text)
    source = await context.read(lambda reader: _load_source(reader, context, run, path))
    request = _export_spec(context, run, source)
    export = await exports.begin(request)
    files = await context.host.firmware.read_files(run.vm)  # only now: minutes can pass before the backup's moment
    source = source._replace(spec=_with_real_sizes(source.spec, export))
    job = WriteBackup(
        repository=repository,
        backup=run.id,
        vm_name=source.spec.name,
        disks={disk_file(number): disk for number, disk in zip(source.disks, export.disks, strict=True)},
        files={**files, MANIFEST_FILE: _manifest(context, run, source, export)},
        parent=source.previous.snapshot if source.previous else None,
        is_repeated=run.attempts > 1,
        bandwidth_bytes_s=run.bandwidth_bytes_s,
    )
    work = context.workers.run(job, operation=run.operation)
    if export.consistency == "stopped":
        written = await work
    else:
        written = await _beside_watch(context, run, source.scratch_pool, work)
    if not await exports.finish(run.vm, succeeded=True):
        with contextlib.suppress(Problem):  # a scan would take it for a backup
            await context.workers.run(
                DeleteBackups(repository=repository, snapshots=(written.snapshot,), frees_space=False)
            )
        raise export_ended()
    await report_losses(context, run.destination, path, written, before_index=run.created_index)
    backup = CompleteBackup(
        id=run.id,
        cluster=context.cluster,
        repository=path,
        key=key.id,
        snapshot=written.snapshot,
        taken_at_ms=run.started_at_ms,
        consistency=_consistency(source, export),
        spec=source.spec,
        read_bytes=written.read_bytes,
        sent_bytes=written.sent_bytes,
        frozen_ms=export.frozen_ms,
    )
    has_lost_agent = export.consistency == "crash" and source.was_frozen and not source.is_paused
    return ReportVmBackup(
        vm=run.vm,
        node=run.node,
        backup=run.id,
        result=backup,
        freeze_problem=(export.freeze_problem or (_NO_AGENT if has_lost_agent else ""))[:_MAX_REASON],
        full_read_reason=full_read_reason(request, export, written)[:_MAX_REASON],
    )


async def _beside_watch[T](context: NodeContext, run: BackupRun, pool: Pool, work: Coroutine[Any, Any, T]) -> T:
    """Return the result of the worker, unless the watch of the scratch space fails first.

    The export then ends before the worker does, which may take seconds.
    """

    async def watch() -> None:
        try:
            await watch_scratch(context, run.vm, pool)
        except Problem:
            worker.cancel()
            with contextlib.suppress(Problem):
                await context.host.disk_exports.finish(run.vm, succeeded=False)
            raise

    try:
        async with asyncio.TaskGroup() as group:
            worker, watcher = group.create_task(work), group.create_task(watch())
            await asyncio.wait([worker])
            if not worker.cancelled():
                watcher.cancel()
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return worker.result()


def _load_source(reader: Reader, context: NodeContext, run: BackupRun, repository: str) -> _Source:
    row, desired = get_vm(reader, run.vm), desired_vm(reader, context, run.vm)
    newest = backups_in(reader, run.destination, repository)[-1:]
    excluded = excluded_disks(reader, run.vm)
    return _Source(
        spec=_leave_out(load_spec(reader, row), excluded),
        user_data=row.user_data,
        disks={disk.number: disk_spec(desired, disk) for disk in desired.disks if disk.number not in excluded},
        scratch_pool=scratch_pool(reader, run.vm),
        previous=next((backup for backup in newest if not backup.damage and not backup.deleter), None),
        was_frozen=reader.value(_LAST_CONSISTENCY, (run.vm,)) == "frozen",
        keeps_changes=_keeps_changes(reader),
        snapshot_disks=[number for number in disks_with_snapshots(reader, context, run.vm) if number not in excluded],
        is_hibernated=is_hibernated(reader, run.vm),
        is_paused=desired.is_paused,
    )


@since(level=4, before=lambda _reader: False)
def _keeps_changes(_reader: Reader) -> bool:
    """Until then the node can return to a release that would not delete the bitmaps in the files of disks."""
    return True


def _leave_out(spec: VmSpec, excluded: list[int]) -> VmSpec:
    return replace(
        spec,
        disks=tuple(disk for disk in spec.disks if disk.number not in excluded),
        excluded_disks=tuple(disk for disk in spec.disks if disk.number in excluded),
    )


def _export_spec(context: NodeContext, run: BackupRun, source: _Source) -> ExportSpec:
    return ExportSpec(
        vm=run.vm,
        backup=_attempt_name(run.id, run.started_at_ms),
        destination=run.destination,
        previous_backup=_attempt_name(source.previous.id, source.previous.taken_at_ms) if source.previous else None,
        disks={f"disk{number}": disk for number, disk in source.disks.items()},
        scratch_directory=context.host_path(source.scratch_pool.path),
        keeps_changes=source.keeps_changes,
        snapshot_disks=tuple(f"disk{number}" for number in source.snapshot_disks),
    )


def _attempt_name(backup: str, taken_at_ms: int) -> str:
    """Return the name under which the host lists the changes since one snapshot.

    The ID would not do: each attempt can leave a snapshot with it, and a scan can list any of them. Up to 0.4.0 the
    lists had only the ID, so none of those counts."""
    return f"{backup}@{taken_at_ms}"


def _with_real_sizes(spec: VmSpec, export: Export) -> VmSpec:
    """A disk can be larger than the database says: LVM rounds up, and an enlargement can be interrupted."""
    pairs = zip(spec.disks, export.disks, strict=True)
    return replace(spec, disks=tuple(replace(disk, size_bytes=exported.size_bytes) for disk, exported in pairs))


def _consistency(source: _Source, export: Export) -> str:
    """Return the consistency of a backup. The guest of a hibernated VM has not closed its files."""
    return "crash" if source.is_hibernated else export.consistency


def _manifest(context: NodeContext, run: BackupRun, source: _Source, export: Export) -> bytes:
    manifest = Manifest(
        backup=run.id,
        cluster=context.cluster,
        release=__version__,
        taken_at_ms=run.started_at_ms,
        consistency=_consistency(source, export),
        vm=replace(source.spec, policy=run.policy),
        user_data=context.decrypt(source.user_data),
    )
    return encode_manifest(manifest)
