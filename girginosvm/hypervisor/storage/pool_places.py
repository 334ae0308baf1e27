"""The markers of the directories and volume groups of a real host, and the host's record of them."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.pool_paths import DATA_DIRECTORY
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.messages import Message
from girginosvm.hypervisor.storage.pool_drivers import PoolDriver


class LockRecords:
    """Says for each volume group on encrypted disks why it is locked. The files are below /run, for all processes."""

    def __init__(self, root: Path) -> None:
        self._directory = root / "run/girginosvm/locked-pools"

    def read(self, group: str) -> Message | None:
        """Return the description of the error, or None if the group is not known to be locked."""
        try:
            return msgspec.json.decode((self._directory / group).read_bytes(), type=Message)
        except OSError:
            return None

    def write(self, group: str, error: Message | None) -> None:
        """Replace the record of a group. None deletes it."""
        file, new = self._directory / group, self._directory / f".{group}"
        try:
            if error is None:
                file.unlink(missing_ok=True)
            else:
                self._directory.mkdir(parents=True, exist_ok=True)
                new.write_bytes(msgspec.json.encode(error))
                new.replace(file)
        except OSError as failure:
            raise disk_error("pool-unwritable", str(file), failure) from failure


class HostPlaces:
    """The interface ``Places``.

    Each record is a file in ``pools/``. One that a crash has left empty makes the node identify the pool again.
    """

    def __init__(self, root: Path, driver: Callable[[str], PoolDriver]) -> None:
        self._driver = driver
        self._records = root / DATA_DIRECTORY.lstrip("/") / "pools"
        self._locks = LockRecords(root)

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

    def lock_of(self, group: str) -> Message | None:
        """See ``Places``."""
        return self._locks.read(group)

    def _record_of(self, place: str) -> Path:
        return self._records / hashlib.sha256(place.encode()).hexdigest()[:32]
