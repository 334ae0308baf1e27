"""What the kernel and the programs of one fake host have of a LUN."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.hypervisor.fake.lun.group import Extents, Group, Volume
from girginosvm.hypervisor.fake.lun.reservations import Nexus

Result = Literal["", "done", "refused", "closed", "full", "killed"]


class Path(msgspec.Struct, kw_only=True, omit_defaults=True):
    """A path that returns takes SCSI commands at once. Multipath uses it only after its next check."""

    is_cut: bool = False
    login: int = 1
    used_from_s: float | None = 0  # None while it is down


class Device(msgspec.Struct, array_like=True):
    """An active volume. It keeps the extents that the volume had at its activation, whatever the metadata says."""

    volume: Volume
    users: list[str] = []  # guests by the ID of their VM, and other programs
    programs: list[str] = []  # those of ``users`` that are not guests


class Attachment(msgspec.Struct, kw_only=True, omit_defaults=True):
    """One LUN on one host. Tests change the first group of fields."""

    initiator: str
    paths: list[Path]
    is_attached: bool = True
    is_mounted: bool = False
    multipath_key: str = ""  # with it, multipathd registers a path that returns, if it has just read that key
    late_s: dict[str, float] = {}  # how long a command takes to leave the host, by the kind of its request

    gate: Literal["missing", "closed", "open"] = "missing"
    gate_bytes: int = 0
    devices: dict[str, Device] = {}
    last_port: int = 0

    def nexus(self, port: int) -> Nexus:
        """Return what the array knows of a path."""
        return Nexus(self.initiator, port, self.paths[port].login)

    def ports_up(self) -> list[int]:
        """Return the paths that take a command."""
        return [port for port, path in enumerate(self.paths) if path.used_from_s is not None]

    def ports_used(self, now_s: float) -> list[int]:
        """Return the paths over which multipath sends reads and writes."""
        return [port for port in self.ports_up() if (self.paths[port].used_from_s or 0) <= now_s]


class Request(msgspec.Struct, kw_only=True, omit_defaults=True):
    """A write or a command on its way. It takes effect even if its sender has given up, or has been killed.

    It is first in a ``program`` or the page cache, then ``queued`` in multipath, then in the ``array``. It leaves a
    stage no sooner than ``at_s``.
    """

    kind: Literal["write", "fill", "metadata", "note", "register", "preempt", "reset", "close", "open"]
    host: str
    stage: Literal["program", "queued", "array"] = "program"
    at_s: float = 0
    result: Result = ""
    is_awaited: bool = True  # somebody will ask for the result
    is_of_earlier_boot: bool = False
    nexus: Nexus | None = None  # over which a write has reached the array
    retry_s: float | None = None  # it was aborted; its host sends it again this long after it has ended

    owner: str = ""  # the guest or program that writes to ``name``
    name: str = ""  # the path of a volume, or the name of a note
    extents: Extents = []
    text: str | None = None
    group: Group | None = None
    key: str = ""
    own_key: str = ""
    aborts: bool = False  # PREEMPT AND ABORT, and not PREEMPT alone
    awaits: list[int] = []  # the writes for which a command waits in the array

    @property
    def passes_gate(self) -> bool:
        """Return whether it is a write to a volume or to the metadata."""
        return self.kind in ("write", "fill", "metadata")
