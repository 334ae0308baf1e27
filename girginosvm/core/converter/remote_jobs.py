"""The jobs that read a VM of another platform, or a physical host, over SSH."""

from __future__ import annotations

import msgspec

from girginosvm.core.backup.jobs import Job
from girginosvm.core.converter.addresses import SourceAddress
from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import CopyResult, SourceVm, TargetDisk
from girginosvm.core.errors import ErrorInfo


class RemoteSource(msgspec.Struct, frozen=True, kw_only=True):
    """A source, the confirmed fingerprint of its host key, and the secrets to sign in. It is never stored."""

    address: SourceAddress
    host_key: str
    password: str = ""
    private_key: str = ""
    passphrase: str = ""

    def __repr__(self) -> str:
        return f"RemoteSource({self.address})"


class DescribeRemote(Job[DescribedVm], frozen=True):
    """Read the configuration of a source. Without a host key it raises ``host-key-unconfirmed``."""

    function = "remote_imports.describe_remote"
    has_low_priority = False

    source: RemoteSource
    disks: DiskChoice = DiskChoice()


class ListedVm(msgspec.Struct, frozen=True):
    """A VM or container as its host lists it. ``path`` is that of its address."""

    id: str
    name: str
    path: str


class ListRemote(Job[tuple[ListedVm, ...]], frozen=True):
    """List the VMs of a host. It opens no disk."""

    function = "remote_imports.list_remote"
    has_low_priority = False

    source: RemoteSource


class Description(msgspec.Struct, frozen=True):
    """A VM, or why it cannot be read."""

    vm: DescribedVm | None = None
    problem: ErrorInfo | None = None


class DescribeSeveral(Job[tuple[Description, ...]], frozen=True):
    """Read the configurations of VMs of one host, over one connection."""

    function = "remote_imports.describe_several"
    has_low_priority = False

    source: RemoteSource
    paths: tuple[str, ...]


class CopyRemote(Job[CopyResult], frozen=True):
    """Copy the chunks in which the targets differ from the disks of ``expected``.

    Only the last pass gives an exact copy, and the source must be off during it. A bandwidth of 0 is no limit.
    With ``clears_rest``, the part of a target beyond the size of its source is set to zeros.
    """

    function = "remote_imports.copy_remote"

    source: RemoteSource
    expected: SourceVm
    targets: tuple[TargetDisk, ...]
    is_last: bool
    bandwidth_mib_s: int = 0
    disks: DiskChoice = DiskChoice()
    clears_rest: bool = False
