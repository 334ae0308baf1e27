"""The records of deleted VMs at the destinations in memory, with the workers that use them."""

from __future__ import annotations

from collections import defaultdict

from girginosvm.core.backup.destinations import restriction
from girginosvm.core.backup.record_jobs import MAX_RECORD_BYTES, ListRecords, ReadRecords, WriteRecords
from girginosvm.core.errors import HostError


class StoredRecords:
    """``files`` has the content by the name of the destination and the ``RecordPath``."""

    def __init__(self, connect):
        self.files = defaultdict(dict)
        self._connect = connect

    @property
    def answers(self):
        return {WriteRecords: self._write, ListRecords: self._list, ReadRecords: self._read}

    async def _write(self, job, progress):
        await self._connect(0.5, job)
        spec, files = job.destination, self.files[job.destination.name]
        for path, content in job.files:
            if not spec.may_write or (not spec.may_delete and files.get(path, content) != content):
                raise HostError("destination-restricted", restriction(spec.name, spec.mode))
            files[path] = content

    async def _list(self, job, progress):
        await self._connect(0.5, job)
        return sorted(path for path in self.files[job.destination.name] if path.key in job.keys)

    async def _read(self, job, progress):
        await self._connect(0.5, job)
        return [self.files[job.destination.name].get(path, b"")[:MAX_RECORD_BYTES] for path in job.paths]
