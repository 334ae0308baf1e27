"""The markers of the directories and volume groups of a real host, and the host's record of them."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable
from pathlib import Path

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.pool_paths import DATA_DIRECTORY
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.hypervisor.storage.pool_drivers import PoolDriver


class HostPlaces:
    """The interface ``Places``.

    Each record is a file in ``pools/``. One that a crash has left empty makes the node identify the pool again.
    """

    def __init__(self, root: Path, driver: Callable[[str], PoolDriver]) -> None:
        self._driver = driver
        self._records = root / DATA_DIRECTORY.lstrip("/") / "pools"

    async def read_marker(self, place: str) -> str | None:
        """See ``Places``."""
        return await self._driver(place).read_marker(place)

    async def write_marker(self, place: str) -> str:
        """See ``Places``."""
        return await self._driver(place).write_marker(place)

    async def list_disks(self, place: str) -> frozenset[str]:
        """See ``Places``."""
        return await self._driver(place).list_disks(place)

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
