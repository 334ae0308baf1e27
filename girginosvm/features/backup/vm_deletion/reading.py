"""Compares the records at a destination with those that the cluster knows. Only new ones are read."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from girginosvm.core.backup.destinations import DestinationSpec, RecoveryKey
from girginosvm.core.backup.record_jobs import ListRecords, ReadRecords, RecordPath
from girginosvm.features.backup.cluster_restore.lines import own_cluster
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.service import load_destination, load_keys
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_deletion.reports import MAX_RECORDS, RecordFile, ReportVmRecords
from girginosvm.features.backup.vm_deletion.signing import decode_record
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_RECORDS_IN_A_JOB: Final = 1000


async def compare_records(context: NodeContext, destination: str) -> None:
    """Report the new records at a destination, and let it get those of this cluster again that it has lost.

    The cluster keeps what it has learned from the lost records of other clusters. Raises if the destination fails.
    """
    # Read before the destination is, so that a record that is written meanwhile does not count as missing.
    known = await context.read(partial(_known_files, destination=destination, node=context.node))
    if known is None:
        return
    spec, keys = await load_destination(context, destination), {key.id: key for key in await load_keys(context)}
    paths = await context.workers.run(ListRecords(spec, tuple(keys)))
    report = partial(ReportVmRecords, destination=spec.id, node=context.node)
    for some in _batches([path for path in paths if path.file not in known], _RECORDS_IN_A_JOB):
        for present in _batches(await _read(context, spec, some, keys), MAX_RECORDS):
            await deliver(context, report(present=present))
    listed = {path.file for path in paths}
    lost = [file for file, is_own in known.items() if is_own and file not in listed]
    for missing in _batches(lost if spec.may_write else (), MAX_RECORDS):
        await deliver(context, report(missing=missing))


def _no_table(reader: Reader, destination: str, node: str) -> dict[str, bool] | None:
    return None


@since(level=5, before=_no_table)
def _known_files(reader: Reader, destination: str, node: str) -> dict[str, bool] | None:
    """Return for each known file whether this cluster has written it."""
    row = get_destination(reader, destination)
    sql = "SELECT file, cluster = ? AS is_own FROM vm_record WHERE destination = ? AND node = ? ORDER BY file"
    return reader.mapping(sql, (own_cluster(reader), row.id, node if row.is_on_own_disk else ""))


async def _read(
    context: NodeContext, spec: DestinationSpec, paths: tuple[RecordPath, ...], keys: dict[str, RecoveryKey]
) -> list[RecordFile]:
    """An invalid file does not fail the scan, because an append-only destination would keep it for ever."""
    found, contents = [], await context.workers.run(ReadRecords(spec, paths))
    for path, content in zip(paths, contents, strict=True):
        if record := decode_record(content, keys[path.key]):
            found.append(RecordFile(path.file, path.key, record))
        else:
            context.log.warning("backup.record-unreadable", destination=spec.name, file=path.file)
    return sorted(found, key=lambda each: -each.record.at_ms)  # the newest makes the others outdated


def _batches[T](items: Sequence[T], size: int) -> Iterator[tuple[T, ...]]:
    return (tuple(items[start : start + size]) for start in range(0, len(items), size))
