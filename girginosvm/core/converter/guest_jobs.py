"""The jobs that read the network settings of a copied guest, and keep the names of its interfaces (ADR 0144)."""

from __future__ import annotations

from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from girginosvm.core.backup.jobs import Job
from girginosvm.core.converter.nic_places import NicPlace
from girginosvm.core.converter.source import SourceVm, TargetDisk
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# The files in the directory ``scratch`` of the jobs.
ORDER_PIPE: Final = "order"
RESULT_FILE: Final = "result.json"
UNFINISHED_FILE: Final = "unfinished.json"  # while it exists, the disks may have only a part of the changes


class GuestInterface(msgspec.Struct, frozen=True, kw_only=True):
    """Interface ``nic`` of the new VM, which was ``source_nic`` of the source, and what the guest's files say about it.

    ``name`` is empty while it is unknown. ``addresses`` are the fixed ones, with their prefix lengths."""

    nic: int
    source_nic: int
    mac: str
    name: str = ""
    addresses: tuple[str, ...] = ()
    is_dhcp: bool = False


class GuestNetwork(msgspec.Struct, frozen=True, kw_only=True):
    """The network settings in a copy. They are ``pending``, then ``found``, and in the end ``files`` are ``written``.

    If that has ``failed``, the copy is unchanged, and ``notes`` say why."""

    state: Literal["pending", "found", "written", "failed"] = "pending"
    interfaces: tuple[GuestInterface, ...]
    files: tuple[str, ...] = ()
    notes: tuple[Message, ...] = ()

    def failed(self, reason: Message | str) -> GuestNetwork:
        """Return the settings after a step that has failed."""
        note = phrase("the import cannot keep the names of the guest's interfaces: {reason}", reason=reason)
        return replace(self, state="failed", files=(), notes=(note,))


class GuestOrder(msgspec.Struct, frozen=True, kw_only=True):
    """What to do with the disks, which nothing else may use meanwhile. ``leases``: those of each known interface."""

    targets: tuple[TargetDisk, ...]
    source: SourceVm
    places: tuple[NicPlace, ...] = ()
    known: GuestNetwork
    leases: tuple[tuple[str, ...], ...]
    writes: bool


class OpenGuest(Job[None], frozen=True):
    """Starts libguestfs with blank disks of these sizes, and waits for one ``GuestOrder`` in the pipe ``ORDER_PIPE``.

    It opens the real disks only then, and ends with a ``GuestNetwork`` in ``RESULT_FILE``. The order may take
    ``timeout_s``. If the job fails and leaves ``UNFINISHED_FILE``, ``FinishGuest`` must follow."""

    function = "guest_networks.open_guest"
    has_low_priority = False
    sizes: tuple[int, ...]
    scratch: str
    uses_kvm: bool
    timeout_s: float


class FinishGuest(Job[GuestNetwork], frozen=True):
    """Writes the changes of an interrupted ``OpenGuest`` again."""

    function = "guest_networks.finish_guest"
    has_low_priority = False
    targets: tuple[TargetDisk, ...]
    scratch: str
