"""The interface of the driver ``Trials``, and its types. The rules of ``drivers.py`` apply."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal, Protocol

import msgspec

from girginosvm.core.host.probes import ProbePath

# ``screen`` is ``read`` after a connection to the VM's screen. ``flush`` is ``read`` after timed writes.
GuestRequest = Literal["read", "screen", "write", "flush"]
# What a guest under UEFI has in place of its marker, if its TPM works and if it does not.
WITH_TPM: Final = "uefi+tpm"
WITHOUT_TPM: Final = "uefi-tpm"


class GuestAnswer(msgspec.Struct, frozen=True):
    """The marker that the guest has just read from its disk, and the size that it sees. ``flush_us``: how long a
    write with its flush has taken on average."""

    marker: str
    disk_bytes: int
    flush_us: int = 0


class FrameProbe(msgspec.Struct, frozen=True, kw_only=True):
    """A frame with ``size_bytes`` of payload that is sent through a bridge of this host to the guest with ``mac``.

    No frame from another node reaches the host itself in a VPC. There it is sent in the name of a second guest, on this
    host, whose interface is ``own_tap`` with ``own_mac``.
    """

    bridge: str
    mac: str
    size_bytes: int
    own_tap: str = ""
    own_mac: str = ""


class PathFacts(msgspec.Struct, frozen=True, kw_only=True):
    """``mtu`` is the size up to which this host sends packets on a path, and ``largest_bytes`` the size up to which
    they arrive. That and ``delay_us``, the time there and back, are 0 if no ping is answered."""

    mtu: int
    largest_bytes: int
    delay_us: int


APPARMOR: Final = "AppArmor"


class Denials(msgspec.Struct, frozen=True):
    """The ``mode`` of SELinux, and what it has denied to VMs, libvirt and girginosvm, or would have if it enforced.

    On a host with AppArmor, ``mode`` is ``APPARMOR``, and each text begins with that word."""

    mode: str
    texts: tuple[str, ...] = ()


class Trials(Protocol):
    """Talks to the guests of the acceptance test, and measures the paths to other nodes."""

    async def ask_guest(self, vm: str, request: GuestRequest, marker: str = "") -> GuestAnswer:
        """Return the answer of a guest. ``marker``, for ``write``, has eight hexadecimal digits. Raises HostError
        ``console-missing`` if it does not answer within a few seconds, and ``volume-failed`` if its disk fails."""
        ...

    async def is_echoed(self, probe: FrameProbe) -> bool:
        """Return whether the guest sends the frame back within a few seconds."""
        ...

    async def closed_ports(self, path: ProbePath, tcp: Sequence[int], udp: int) -> tuple[list[int], bool]:
        """Return the TCP ports that a firewall closes, and whether one rejects the UDP port. A port on which nothing
        listens is open."""
        ...

    async def measure(self, path: ProbePath) -> PathFacts:
        """Measure a path with pings that must not be fragmented."""
        ...

    async def denials(self, since_s: float) -> Denials:
        """Return the denials since this time. Raises HostError if the audit log cannot be read."""
        ...
