"""What the journal, the files, the units and the settings of this node say, for `doctor`."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from girginosvm.core import settings
from girginosvm.core.errors import Problem
from girginosvm.core.host.connection_types import KernelTable
from girginosvm.core.settings import Settings
from girginosvm.features.monitoring.diagnostics import facts
from girginosvm.http.certificates import tls
from girginosvm.hypervisor import host_stats, systemd_units
from girginosvm.hypervisor.conntrack import table_sizes
from girginosvm.raft.status import Status

_DAY_MS: Final = 86_400_000
# Given on the command line, not a setting of the file, or read again each time it is needed.
_NEED_NO_RESTART: Final = frozenset({"root", "port", "fake_host", "shutdown_timeout", "shutdown_migration_timeout"})


def count_unapplied_entries(status: Status | None) -> int:
    """Entries that are committed, and not in this node's database yet."""
    return status.commit_index - status.applied_index if status else 0


def journal_facts(status: Status | None, disk_bytes: int) -> facts.Journal | None:
    """The journal as the Raft process reports it; None if that process does not answer."""
    if status is None:
        return None
    journal = status.journal
    return facts.Journal(
        segments=journal.segments,
        used_bytes=journal.used_bytes,
        disk_bytes=disk_bytes,
        truncated_bytes=journal.truncated_bytes,
        slowest_flush_ms=journal.slowest_flush_ms,
        current_flush_ms=journal.current_flush_ms,
        error=status.disk_error,
    )


def filesystem_facts(config: Settings) -> tuple[facts.FileSystem, ...]:
    """The file systems that this node writes to."""
    file_systems = host_stats.file_systems(config.path(directory) for directory in facts.DATA_DIRECTORIES)
    return tuple(
        facts.FileSystem(file_system.paths, file_system.free_bytes, file_system.capacity_bytes, file_system.free_inodes)
        for file_system in file_systems
    )


def certificate_facts(pki: Path, now_ms: int) -> tuple[facts.Certificate, ...]:
    """The cluster's CA and this node's certificate."""
    now = datetime.fromtimestamp(now_ms / 1000, UTC)
    certificates = []
    for kind, file in (("ca", "ca.crt"), ("server", "server.pem")):
        validity = tls.certificate_validity(pki / file, now=now)
        certificates.append(
            facts.Certificate(kind, validity.path, validity.age_days, validity.days_left, validity.problem)
        )
    return tuple(certificates)


async def shutdown_facts(config: Settings) -> facts.ShutdownUnits | None:
    """The units that act on guests when the host goes off; None where systemd does not run this node's VMs."""
    if config.witness or config.fake_host or config.root != "/" or not systemd_units.has_systemd():
        return None
    other = systemd_units.LIBVIRT_GUESTS_UNIT
    is_on = await systemd_units.is_active(other) or await systemd_units.is_enabled(other)
    return facts.ShutdownUnits(
        is_active=await systemd_units.is_active(systemd_units.GUESTS_UNIT),
        libvirt_guests=systemd_units.libvirt_guests_actions() if is_on else None,
    )


def kernel_table_facts(config: Settings) -> tuple[KernelTable, ...]:
    """The tables that guests share with this host. None is examined where no real guests run."""
    return () if config.witness or config.fake_host or config.root != "/" else table_sizes.observe()


def file_age_days(path: Path, now_ms: int) -> int | None:
    """Whole days since the file was last written; None if it does not exist."""
    try:
        return max(0, now_ms - path.stat().st_mtime_ns // 1_000_000) // _DAY_MS
    except OSError:
        return None


def changed_settings(config: Settings) -> tuple[tuple[str, ...], str]:
    """Names of the settings that a restart would read differently, or why it would refuse them."""
    try:
        current = settings.load(config.root, os.environ)
    except Problem as problem:
        return (), problem.detail
    names = [name for name in Settings.__struct_fields__ if name not in _NEED_NO_RESTART]
    return tuple(name for name in names if getattr(current, name) != getattr(config, name)), ""
