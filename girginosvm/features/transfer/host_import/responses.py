"""The answers about the VMs of a host."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.errors import ErrorInfo
from girginosvm.features.backup.vm_restore.request import Remark
from girginosvm.features.transfer.vm_import.responses import ImportPreview


class HostVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM of a source host, with its ``id`` there, and its ``name`` here.

    It is ``ready`` for an import, ``refused`` with these choices, ``unreadable``, or has an import whose VM is ``vm``.
    """

    id: str
    source: str
    source_name: str
    name: str
    state: Literal["ready", "refused", "unreadable", "importing", "imported"]
    vm: str = ""
    problem: ErrorInfo | None = None
    preview: ImportPreview | None = None


class HostVms(msgspec.Struct, frozen=True):
    """The chosen VMs of a host. ``remarks`` name the pairs of ``networks`` and ``pools`` that have had no effect."""

    host: str
    items: list[HostVm]
    remarks: list[Remark] = []


class HostImports(msgspec.Struct, frozen=True):
    """The IDs and names of the imports from a host that a command was about."""

    host: str
    vms: list[str]
    names: list[str]
