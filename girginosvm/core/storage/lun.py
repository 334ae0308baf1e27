"""Data types of storage pools on one LUN that all nodes reach, over iSCSI or Fibre Channel."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import AbstractAsyncContextManager
from typing import Final, Literal, Protocol

import msgspec

# The volume group is named after the LUN, so every cluster and every driver finds the LUN from the path of a disk.
LUN_PREFIX: Final = "/dev/gvm.lun."
WWID_PATTERN: Final = r"^[A-Za-z0-9_.+-]{1,64}$"
# "Write exclusive, all registrants": it lasts while any host is registered.
RESERVATION_TYPE: Final = 7


def lun_pool_path(wwid: str) -> str:
    """Return the path of the storage pool on a LUN. Its disks are logical volumes below that path."""
    return f"{LUN_PREFIX}{wwid}"


def wwid_of(path: str) -> str:
    """Return the WWID of the LUN that has this pool or disk."""
    return path.removeprefix(LUN_PREFIX).partition("/")[0]


class LunPath(msgspec.Struct, frozen=True, kw_only=True):
    """One way from this host to a LUN."""

    device: str  # such as sdb
    is_up: bool


class FoundLun(msgspec.Struct, frozen=True, kw_only=True):
    """A multipath device of this host."""

    wwid: str
    size_bytes: int
    model: str = ""  # vendor and product
    paths: tuple[LunPath, ...] = ()
    # "pool": it has the volume group of a pool, or the beginning of one. "unknown": it could not be read.
    contents: Literal["empty", "pool", "data", "unknown"] = "unknown"
    contents_detail: str = ""  # what the data is, such as "xfs", or why the LUN could not be read
    is_in_use: bool = False  # this host has it mounted or open, other than by the gate


class LunSurvey(msgspec.Struct, frozen=True, kw_only=True):
    """The LUNs of a host. Without the programs or without multipath, ``problem`` says what to install or start."""

    initiators: tuple[str, ...] = ()  # its iSCSI name, and the names of its Fibre Channel ports
    luns: tuple[FoundLun, ...] = ()
    problem: str = ""


class LunAbilities(msgspec.Struct, frozen=True, kw_only=True):
    """What an array says about its reservations. Only a trial shows whether it has PREEMPT AND ABORT and the reset."""

    has_type: bool  # reservations of ``RESERVATION_TYPE``
    has_aptpl: bool  # reservations outlast a power failure of the array
    reports_aborts: bool  # the bit TAS of its control mode page
    is_registered_by_multipath: bool = False  # multipathd has a ``reservation_key`` for this LUN


class LunReservation(msgspec.Struct, frozen=True, kw_only=True):
    """Who may write to a LUN. A key is written as ``0x`` and 16 small hexadecimal digits."""

    type: int = 0  # 0 without a reservation: then every host can write
    keys: tuple[str, ...] = ()  # sorted, with one entry for each registration


class PathTrial(msgspec.Struct, frozen=True, kw_only=True):
    """What has become of a write on one path. ``refused`` is a reservation conflict."""

    device: str
    result: Literal["written", "refused", "down", "failed"]
    detail: str = ""


class Gate(msgspec.Struct, frozen=True, kw_only=True):
    """The one device through which this host writes to the volumes of a LUN. After a boot it is missing."""

    state: Literal["missing", "closed", "open"] = "missing"
    size_bytes: int = 0


class LunVolume(msgspec.Struct, frozen=True, kw_only=True):
    """A logical volume of ours in the metadata of a LUN."""

    path: str
    size_bytes: int
    unfinished_on: str = ""  # the ID of the node that fills it; empty when all its data is on the LUN


class LunGroup(msgspec.Struct, frozen=True, kw_only=True):
    """The volume group on a LUN. ``device_bytes`` is the size that the LUN had when the group last grew."""

    capacity_bytes: int
    free_bytes: int
    device_bytes: int
    volumes: tuple[LunVolume, ...] = ()  # ordered by path


class LunLog(Protocol):
    """What the driver of a pool on a LUN asks of the cluster. Each method raises HostError if the log refuses."""

    async def wait_for_admission(self, pool: str) -> None:
        """Return when this node is admitted to the pool with this path. It waits for that for some seconds."""

    def turn(self, pool: str) -> AbstractAsyncContextManager[None]:
        """Return a block in which only this task changes LVM's metadata in the pool with this path.

        The turn ends when no command of the block runs any more, or with a fence of this node; never by time."""

    def use_volumes(
        self, paths: Collection[str], *, alone: bool = False, wait: bool = True
    ) -> AbstractAsyncContextManager[None]:
        """Return a block in which this node is admitted, and has the rows of these volumes of one pool.

        The node gives up none of them during the block, and a fence ends it before the next admission opens the gate.
        With ``alone`` no other node has a row, not even for a migration. Without ``wait`` no node is asked to give one
        up."""

    async def give_up(self, paths: Collection[str]) -> None:
        """Remove the devices of these volumes of one pool, and end their rows. Those in use stay."""
