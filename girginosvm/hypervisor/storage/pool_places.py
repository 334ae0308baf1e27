"""The markers of the directories and volume groups of a real host, and the host's record of them."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from pathlib import Path

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.pool_paths import DATA_DIRECTORY, lvm_names
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.hypervisor.storage import lvm, pool_directory


class HostPlaces:
    """The interface ``Places``. The marker of a volume group is its UUID.

    Each record is a file in ``pools/``. One that a crash has left empty makes the node identify the pool again.
    """

    def __init__(self, root: Path) -> None:
        self._root = root
        self._records = root / DATA_DIRECTORY.lstrip("/") / "pools"

    async def read_marker(self, place: str) -> str | None:
        """See ``Places``."""
        if group := lvm_names(place)[0]:
            return await lvm.group_uuid(group)
        try:
            return await asyncio.to_thread(pool_directory.read_marker, Path(place))
        except OSError as error:
            raise HostError("pool-unreadable", f"{place}: {error.strerror}") from error

    async def write_marker(self, place: str) -> str:
        """See ``Places``."""
        if lvm_names(place)[0]:
            return (await lvm.find_pool(place)).filesystem
        try:
            return await asyncio.to_thread(pool_directory.write_marker, Path(place), self._root)
        except OSError as error:
            raise HostError("pool-unwritable", f"{place}: {error.strerror}") from error

    async def list_disks(self, place: str) -> frozenset[str]:
        """See ``Places``."""
        if group := lvm_names(place)[0]:
            return frozenset(volume.path for volume in await lvm.list_volumes(group))
        return await asyncio.to_thread(lambda: frozenset(map(str, Path(place).glob("*"))))

    def recorded_marker(self, place: str) -> str | None:
        """See ``Places``."""
        try:
            return self._record_of(place).read_text(encoding="ascii", errors="replace")
        except FileNotFoundError:
            return None
        except OSError as error:
            raise HostError("pool-unreadable", f"{self._record_of(place)}: {error.strerror}") from error

    def record_marker(self, place: str, marker: str | None) -> None:
        """See ``Places``."""
        record = self._record_of(place)
        try:
            self._records.mkdir(mode=0o700, parents=True, exist_ok=True)
            if marker is None:
                record.unlink(missing_ok=True)
            else:
                write_file(record, marker.encode())
            fsync_path(self._records)
        except OSError as error:
            with contextlib.suppress(OSError):  # an empty record would keep the node from deleting disks to make room
                record.unlink()
            raise disk_error("pool-unwritable", str(record), error) from error

    def _record_of(self, place: str) -> Path:
        return self._records / hashlib.sha256(place.encode()).hexdigest()[:32]
