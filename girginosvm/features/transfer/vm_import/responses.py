"""The answers about imports."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.converter.guest_jobs import GuestNetwork
from girginosvm.core.converter.settings import KeptSettings
from girginosvm.core.converter.source import Platform
from girginosvm.core.errors import ErrorInfo
from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.vm_restore.request import Remark
from girginosvm.features.shared.vm_summary import VmSummary

ImportState = Literal["copying", "waiting", "paused", "converting", "done", "failed", "cancelled"]
TrialResult = Literal["running", "passed", "unconfirmed", "failed", "cancelled"]
InterfaceResult = Literal["answered", "other-address", "dhcp", "silent", "disconnected", "untested"]
PauseBasis = Literal["", "first-pass", "later-pass", "other-vms"]


class Trial(msgspec.Struct, frozen=True, kw_only=True):
    """The latest trial boot of a copy. It has ``passed`` if the guest agent has answered within ``duration_s``."""

    result: TrialResult
    duration_s: int
    problem: ErrorInfo | None = None
    has_screenshot: bool = False


class TriedInterface(msgspec.Struct, frozen=True, kw_only=True):
    """An interface in a trial boot. ``answered`` has the addresses on which the guest has answered.

    The result is ``answered`` if one of them is ``expected``, or if none is expected. Otherwise the guest has only an
    ``other-address``, has asked for ``dhcp``, or was ``silent``. ``has_ssh`` says that TCP port 22 was open.
    """

    number: int
    mac: str
    result: InterfaceResult
    expected: tuple[str, ...] = ()
    answered: tuple[str, ...] = ()
    has_ssh: bool = False


class ImportInterface(msgspec.Struct, frozen=True, kw_only=True):
    """An interface of the new VM. ``blocked_addresses`` are set in the guest, but the interface does not have them.

    With ``is_unconfirmed``, its address is a free one, and it is not known whether the guest has another."""

    number: int
    network: str
    addresses: tuple[str, ...]
    blocked_addresses: tuple[str, ...]
    is_unconfirmed: bool


class VmImport(msgspec.Struct, frozen=True, kw_only=True):
    """An import, with the ID and the name of its VM. ``operation`` has its progress, and ends with it.

    It is ``waiting`` for `finish`, ``paused`` by ``problem``, or ``converting`` while drivers are installed.
    ``copied_bytes`` is what the latest complete pass has copied. ``host`` is the source without its path.

    ``expected_pause_s`` is how long the last pass should take, or null if that is unknown; with ``installs_drivers``
    these come on top. It is the time of the ``first-pass``, which is usually too long, that of a ``later-pass``, or
    follows from the rate of ``other-vms`` of the host.

    ``guest_network`` is null if the import does not read the guest's network settings. ``interfaces`` and
    ``firewall`` (a preset, or custom) are those of the VM. ``warnings`` name fixed addresses that are blocked.
    """

    id: str
    name: str
    project: str
    node: str
    source: str
    platform: Platform
    host_key: str
    state: ImportState
    is_last_pass: bool
    size_bytes: int
    copied_bytes: int
    operation: str
    problem: ErrorInfo | None
    remarks: list[Remark]
    created_at: str
    host: str
    expected_pause_s: int | None
    pause_basis: PauseBasis
    installs_drivers: bool
    trial: Trial | None
    trial_interfaces: list[TriedInterface]
    guest_network: GuestNetwork | None = None
    interfaces: list[ImportInterface] = []
    firewall: str = ""
    accepts_connections: bool = True
    warnings: list[str] = []
    warnings_said: list[Message] = []


class VmImports(msgspec.Struct, frozen=True):
    """A page of imports."""

    items: list[VmImport]
    next: str
    applied_index: int


class PlannedDisk(msgspec.Struct, frozen=True):
    """A disk of the source, with the size and the pool that it gets."""

    number: int
    name: str
    format: str
    size_bytes: int
    source_storage: str
    pool: str


class PlannedInterface(msgspec.Struct, frozen=True, kw_only=True):
    """An interface of the source. Without ``mac`` or ``addresses`` it gets new ones; without a network, none."""

    number: int
    source_network: str
    network: str = ""
    mac: str
    addresses: tuple[str, ...]


class ImportPreview(msgspec.Struct, frozen=True, kw_only=True):
    """What an import would create. ``refused`` says why it is not possible like this.

    With ``installs_drivers``, bus and model are those that the VM gets if that fails.
    """

    name: str
    source_name: str
    platform: Platform
    is_running: bool
    node: str
    vcpu: int
    memory_bytes: int
    firmware: str
    secure_boot: bool
    tpm: bool
    os: str
    disk_bus: str
    nic_model: str
    installs_drivers: bool
    disks: list[PlannedDisk]
    interfaces: list[PlannedInterface]
    remarks: list[Remark]
    kept: KeptSettings
    refused: ErrorInfo | None
    summary: VmSummary | None = None
