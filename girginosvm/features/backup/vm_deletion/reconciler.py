"""Writes the records that are due, and tries again while a destination is away."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.backup.record_jobs import WriteRecords
from girginosvm.core.errors import HostError
from girginosvm.features.backup.cluster_restore.lines import own_cluster
from girginosvm.features.backup.destination.records import StoredDestination, all_destinations
from girginosvm.features.backup.destination.service import load_destination, load_keys
from girginosvm.features.backup.vm_deletion.reports import MAX_RECORDS, RecordFile, ReportVmRecords
from girginosvm.features.backup.vm_deletion.signing import VmRecord, encode_record
from girginosvm.features.cluster.chore.working_node import working_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import is_paused, is_rehearsal
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_FIRST_RETRY_S: Final = 5
MAX_RETRY_S: Final = 300
# ``?2`` is this node if each node has a directory of its own, and ``?3`` says whether it works for the cluster.
_DUE: Final = f"""SELECT key, vm, at_ms, is_deleted, line_s FROM vm_record_due JOIN vm_fate USING (vm)
  WHERE destination = ?1 AND iif(?2 = '' OR node = '', ?3, node = ?2) ORDER BY node, vm, key LIMIT {MAX_RECORDS}"""

_Due = list[tuple[str, VmRecord]]  # each record with the ID of its key


class RecordReconciler:
    """Runs one job for each destination at a time, so that one that is away delays no other."""

    name = "vm-records"
    watched_tables = ("vm_record_due", "destination", "cluster_restore")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        # Failures in a row, and the time of the next attempt. New settings end the pause, so they are in the key.
        self._pauses: dict[StoredDestination, tuple[int, int]] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start the jobs that are due, and return the seconds until the next pause ends."""
        context = self._context
        due = {} if context.host_shutdown.has_begun() else await context.read(self._load)
        self._pauses = {row: pause for row, pause in self._pauses.items() if row in due}
        now_ms = context.clock.monotonic_ms()
        waits_s = {row: (until_ms - now_ms) / 1000 for row, (_, until_ms) in self._pauses.items() if until_ms > now_ms}
        for row, records in due.items():
            if row not in waits_s:
                queue.keep_running(row.id, partial(self._write, row, records))
        return min(waits_s.values(), default=None)

    def _load(self, reader: Reader) -> dict[StoredDestination, _Due]:
        """A restored center writes only after its confirmation: until then, it may turn out to be a rehearsal."""
        if not reader.one("SELECT 1 FROM vm_record_due LIMIT 1") or is_paused(reader) or is_rehearsal(reader):
            return {}
        node, cluster, due = self._context.node, own_cluster(reader), {}
        is_working = working_node(reader) == node
        for row in all_destinations(reader):
            values = row.id, node if row.is_on_own_disk else "", int(is_working)
            if row.settings.may_write and (rows := reader.all(_DUE, values)):
                due[row] = [
                    (
                        each["key"],
                        VmRecord(
                            vm=each["vm"],
                            cluster=cluster,
                            line_s=each["line_s"],
                            at_ms=each["at_ms"],
                            is_deleted=bool(each["is_deleted"]),
                        ),
                    )
                    for each in rows
                ]
        return due

    async def _write(self, row: StoredDestination, records: _Due) -> None:
        context = self._context
        spec, keys = await load_destination(context, row.id), {key.id: key for key in await load_keys(context)}
        files = {encode_record(record, keys[key]): record for key, record in records if key in keys}
        try:
            await context.workers.run(WriteRecords(spec, tuple(files)))
        except HostError as error:
            failures = self._pauses.get(row, (0, 0))[0] + 1
            pause_s = retry_delay_s(failures, first_s=_FIRST_RETRY_S, max_s=MAX_RETRY_S)
            self._pauses[row] = failures, context.clock.monotonic_ms() + int(1000 * pause_s)
            context.log.warning("backup.records-not-written", destination=row.name, detail=error.detail)
            return
        self._pauses.pop(row, None)
        present = tuple(RecordFile(path.file, path.key, record) for (path, _), record in files.items())
        await context.propose(ReportVmRecords(destination=row.id, node=context.node, present=present))
