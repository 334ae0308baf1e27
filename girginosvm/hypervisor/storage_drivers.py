"""The interfaces of the drivers for disks and images. The rules of ``drivers.py`` apply."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Protocol

from girginosvm.core.backup.exports import ExportedDisk
from girginosvm.core.host.disk_types import DiskScan, ScanOrder
from girginosvm.core.host.host_types import (
    DiskSpec,
    ImageFacts,
    ObservedVolume,
    PoolFacts,
    SeedSpec,
    VolumeSpec,
)
from girginosvm.core.host.image_types import UploadFacts
from girginosvm.core.host.pool_types import PoolHistory
from girginosvm.core.host.replica_types import ObservedReplica, ReplicaSpec
from girginosvm.hypervisor.storage.mirror_client import Response

FetchInto = Callable[[Path, int], Awaitable[None]]
# Sends a GET request for a URL, with these headers.
OpenSource = Callable[[str, dict[str, str]], Response]


class Volumes(Protocol):
    """Disks in pools: files in directories, or logical volumes. ``core/host/pool_paths.py`` has the paths of both.

    The host recognizes each pool that it has used. While one is not mounted, or another one is in its place, all calls
    but ``facts`` raise HostError ``pool-unavailable``. So a volume that is not found does not exist.
    """

    async def ensure_pool(self, path: str, history: PoolHistory | None = None) -> None:
        """Create the directory with the owner and mode that QEMU needs. An empty one, or a pool, stays as it is. Raises
        HostError ``pool-unsuitable`` for any other directory and does not change it.

        Volume groups and thin pools are never created. Raises HostError ``volume-group-missing`` or
        ``thin-pool-missing``.

        ``history`` identifies a pool that an earlier release has used, or accepts another one in its place."""
        ...

    async def facts(self, path: str) -> PoolFacts:
        """Return free space and capacity of a pool. One that is missing or cannot take new disks is reported in
        ``problem``, not raised."""
        ...

    async def observe(self, path: str, only: Collection[str] | None = None) -> tuple[ObservedVolume, ...]:
        """Return all volumes of the pool, ordered by path, without unfinished ones. Those of a volume group include the
        ones in its thin pools, which use none of its space; other people's logical volumes are left out. With
        ``only``, volumes with other paths are left out, too."""
        ...

    async def ensure(self, spec: VolumeSpec) -> None:
        """Create the volume, unless it exists. It is unfinished until all its data is on the disk. Never shrinks or
        overwrites a volume."""
        ...

    def fill(self, disk: DiskSpec) -> AbstractAsyncContextManager[DiskSpec]:
        """Return a block in which a worker writes into a new, empty volume. It yields what the worker has to open.

        The volume has the data when the block has ended without an error."""
        ...

    async def remove(self, path: str) -> None:
        """Delete the volume, if it exists."""
        ...

    async def copy(self, source: DiskSpec, target: DiskSpec, size_bytes: int) -> None:
        """Copy the first ``size_bytes`` of a disk that no guest has open, and flush them. The source is only read, and
        may be outside all pools. The target is a new volume or replicated disk, or has a part of the same copy."""
        ...

    async def remove_snapshots(self, path: str) -> None:
        """Delete all snapshots inside a qcow2 file that no guest has open."""
        ...

    async def backing_chain(self, path: str, disk_format: str = "qcow2") -> tuple[str, ...]:
        """Return the files that a disk is based on, the nearest first; none for a missing disk. It may be outside all
        pools. A disk in another format than qcow2 is not read, since its guest can write any header into it."""
        ...

    async def remove_leftovers(self, path: str, vms: Collection[str] | None = None) -> tuple[str, ...]:
        """Delete the unfinished volumes that a crash left, or in a directory those of ``vms``. Returns their paths."""
        ...


class Replicas(Protocol):
    """Disks that DRBD keeps equal on several hosts. One host writes, the primary."""

    async def problem(self) -> str:
        """Return why this host cannot replicate disks and what to do, or an empty text."""
        ...

    async def version(self) -> int:
        """Return the major version of DRBD that this host uses or would use, or 0 without one. It loads nothing."""
        ...

    async def observe(self) -> tuple[ObservedReplica, ...]:
        """Return all resources of ours that are up, ordered by VM."""
        ...

    async def ensure(self, spec: ReplicaSpec) -> None:
        """Bring the resource up, or change it to ``spec``, also to more or fewer disks. Creates DRBD's metadata in a
        backing volume that has none. Attaches a disk again after an error. Never makes this host primary, and does not
        reconnect copies that have given up. A larger size needs ``grow``. Raises HostError ``volume-lost`` when a
        backing volume is missing, and ``replica-in-use`` while a program has a disk open that ``spec`` lacks."""
        ...

    async def make_room(self, vm: str, number: int, size_bytes: int) -> None:
        """Extend the volume of a disk, so that the primary can enlarge the disk. Its size stays."""
        ...

    async def grow(self, vm: str, number: int, size_bytes: int) -> bool:
        """Enlarge a disk on all hosts without a resync, and return whether it has the size. That needs this host to be
        the primary, and the other one to be connected and to have room. Never shrinks a disk."""
        ...

    async def compare(self, vm: str, number: int, start_bytes: int, end_bytes: int) -> int:
        """Compare a part of a disk with the other copy; the disk cannot grow meanwhile. Returns the bytes of all disks
        that were found to differ since the last resync. Raises HostError ``replica-not-ready`` unless both copies stay
        connected and up to date."""
        ...

    async def erase_signature(self, path: str) -> None:
        """Make an instant copy of a backing volume an ordinary disk. A guest would take it for a volume of DRBD."""
        ...

    async def activate_disk(self, vm: str, number: int) -> bool:
        """Declare the copies of a new spare disk equal, and let the primary write to it. Returns false until both hosts
        have attached it and are connected."""
        ...

    async def skip_first_sync(self, vm: str) -> None:
        """Declare new, connected copies equal, since all are full of zeros, unless they are equal already. Raises
        HostError ``replica-refused`` when one has ever been written."""
        ...

    async def promote(self, vm: str, *, force: bool = False) -> None:
        """Let this host write, unless it may already. Raises HostError ``replica-refused`` when another host writes, or
        when this copy is not up to date. ``force`` accepts an outdated or incomplete copy."""
        ...

    async def demote(self, vm: str) -> None:
        """No longer let this host write. Raises HostError ``replica-in-use`` while a program has the disk open."""
        ...

    async def allow_two_primaries(self, vm: str, *, allowed: bool) -> None:
        """For the end of a migration, when QEMU has the disk open on both hosts. Both hosts have to allow it.

        While a host also has fencing on, both hosts may give up when they try to connect again."""
        ...

    async def set_fencing(self, vm: str, *, enabled: bool) -> None:
        """Set whether this host suspends all writes when it loses the connection as the primary. They continue when the
        connection is back, or after ``resume_writes``. Fencing is off after a boot."""
        ...

    async def resume_writes(self, vm: str) -> None:
        """Complete suspended writes, if there are any, without the other copy."""
        ...

    async def disconnect(self, vm: str) -> None:
        """Drop the connection at once, without asking the other host, until ``reconnect``. For that one it is lost."""
        ...

    async def reconnect(self, vm: str, *, discard_own_data: bool = False) -> None:
        """Connect to the other copies again. With ``discard_own_data`` this copy is overwritten where they differ, by
        DRBD 9 even if it is the newer one. That lasts until the disks are compared, or until a call without it."""
        ...

    async def remove(self, vm: str) -> None:
        """Take the resource down, if it is up. The backing volumes stay. Raises HostError ``replica-in-use``."""
        ...

    def events(self) -> AsyncIterator[str]:
        """Yield the id of each VM whose replicas have changed, and an empty id when changes may have been missed."""
        ...


class Images(Protocol):
    """The image store of this node."""

    async def convert(
        self, path: Path, *, check_growth: Callable[[int], None], max_bytes: int, disk: int | None = None
    ) -> UploadFacts:
        """Replace an upload in another format by a qcow2 file of at most ``max_bytes``. ``check_growth`` is called
        before an unpacked file grows to a size. ``disk`` chooses one of an OVA.

        Returns what the file says about itself."""
        ...

    async def copy_disk(
        self, disk: ExportedDisk, target: Path, disk_format: str, on_progress: Callable[[float], None]
    ) -> ImageFacts:
        """Replace ``target`` by a copy of a disk, as qcow2 or vmdk. Raises HostError, also ``disk-full``."""
        ...

    async def import_iso(self, source: Path, stamp: str, target: Path) -> ImageFacts | None:
        """Make an image of an ISO file, or return None if that no longer has its stamp. Raises Invalid for a wrong
        file. The caller removes the ``unrecorded_mark`` of the image when it has recorded it."""
        ...

    async def inspect(self, path: Path) -> ImageFacts:
        """Return format, sizes and SHA-256, read by our own bounded parser. Raises Invalid (``image-unsafe``) for
        backing files, external data files, encryption, unknown incompatible features and absurd sizes."""
        ...

    async def ensure(
        self,
        source: str,
        target: Path,
        *,
        sha256: str,
        size_bytes: int,
        progress: Callable[[int, int], None],
        open_source: OpenSource | None = None,
    ) -> ImageFacts:
        """Copy or download ``source`` (a path or an http(s) URL) to ``target``: resume, verify, inspect, rename.

        A ``sha256`` of 128 digits is a SHA-512 checksum. ``open_source`` sends the requests for a URL that is not a
        mirror's."""
        ...

    async def receive(self, bring: FetchInto, target: Path, *, sha256: str, size_bytes: int) -> ImageFacts:
        """Like ``ensure``, with the bytes from ``bring(file, offset)``, which appends all that follows ``offset``."""
        ...

    async def remove(self, path: Path) -> None:
        """Delete the image, if it exists."""
        ...

    async def remove_leftovers(self, directory: Path, keep: frozenset[str]) -> tuple[str, ...]:
        """Delete unfinished files, and uploads that were never recorded, whose image id is not in ``keep``. Returns
        their paths. Other complete images stay, since disks may need them."""
        ...


class CloudInitSeeds(Protocol):
    """ISO images with the cloud-init data of a VM (data source NoCloud)."""

    async def ensure(self, spec: SeedSpec) -> None:
        """Write the image, readable by QEMU only, unless the same one exists."""
        ...

    async def remove(self, path: str) -> None:
        """Delete the image, if it exists."""
        ...


class Disks(Protocol):
    """The physical disks of this host. A witness has this driver, too."""

    async def scan(self, order: ScanOrder) -> DiskScan:
        """Examine all disks and the paths of the order, without waking a disk. What hangs is reported as such."""
        ...
