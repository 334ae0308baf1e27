"""Examines the database of an opened archive, and writes the state with which a restored node starts."""

from __future__ import annotations

import base64
import contextlib
from collections.abc import Mapping
from pathlib import Path

import msgspec

from girginosvm.core.backup.archives import OpenedArchive
from girginosvm.core.clock import RandomSource
from girginosvm.core.errors import HostError
from girginosvm.core.log_entries import AppliedPosition, SnapshotRejected
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.secrets import Keyring, load_keyring
from girginosvm.features.administration.cluster.service import key_fingerprint
from girginosvm.features.backup.cluster_restore.queries import TENANT_TOKENS, TENANTS
from girginosvm.features.backup.recovery.lost_vms import describe_all
from girginosvm.features.cluster.membership import service as members
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.membership.votes import reported_voters
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.restore_pause import is_rehearsal, present_line
from girginosvm.features.vm.expected_vm.lost_rows import LostRow
from girginosvm.raft.consensus.recovery import TERM_GAP
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import EntryId, HardState
from girginosvm.state import feature_level
from girginosvm.state.later_tables import LaterTables
from girginosvm.state.reader import Reader
from girginosvm.state.saved_settings import Settings, read_settings
from girginosvm.state.schema_changes import SchemaChanges
from girginosvm.state.snapshot import applied_position, open_snapshot
from girginosvm.state.sqlite import Row


class ArchivedCluster(msgspec.Struct, frozen=True, kw_only=True):
    """What the database of an archive says. ``users`` and ``tokens`` are those that can sign in, with their roles.

    ``settings`` has those of its VMs if its feature level has no table that keeps them. ``rows`` has what its VMs
    need to return with their disks in shared pools.
    """

    id: str
    position: AppliedPosition
    keyring: Keyring
    members: tuple[MemberRow, ...]
    voters: tuple[str, ...]
    vm_count: int
    users: list[str]
    tokens: list[str]
    tenants: list[str]
    tenant_tokens: list[str]
    line_s: int
    is_rehearsal: bool
    settings: dict[str, Settings]
    rows: tuple[LostRow, ...] = ()


def examine(database: Path, archive: OpenedArchive, random_source: RandomSource, now_ms: int) -> ArchivedCluster:
    """Check that this release can continue with the database, and that the archive's keys fit it.

    Raises HostError ``archive-damaged`` or ``cluster-key-damaged``, and Conflict for the database of a newer release.
    """
    try:
        db = open_snapshot(database)
    except SnapshotRejected as error:
        detail = phrase("the archive {name} cannot be used: {reason}", name=database.name, reason=error)
        raise HostError("archive-damaged", detail) from error
    with contextlib.closing(db):
        feature_level.check_supported(db, REGISTRY.level)
        SchemaChanges(REGISTRY.features).check_known(db)
        reader = Reader(db, LaterTables(REGISTRY.features))
        rows = members.members(reader)
        return ArchivedCluster(
            id=archive.manifest.cluster,
            position=applied_position(db),
            keyring=_load_keys(reader, archive.files.cluster_keys, database.with_name("cluster.key"), random_source),
            members=rows,
            voters=reported_voters(reader) or tuple(row.id for row in rows),
            vm_count=reader.value("SELECT count(*) FROM vm"),
            users=reader.column("SELECT email || ' (' || role || ')' FROM user WHERE NOT disabled ORDER BY email"),
            tokens=reader.column(
                "SELECT name || ' (' || role || ')' FROM token "
                "WHERE revoked_at_ms IS NULL AND ifnull(expires_at_ms > ?, true) ORDER BY name",
                (now_ms,),
            ),
            tenants=_with_roles(reader.all(TENANTS, (reader.applied_index + 1,))),
            tenant_tokens=_with_roles(reader.all(TENANT_TOKENS, (reader.applied_index + 1, now_ms))),
            line_s=present_line(reader),
            is_rehearsal=is_rehearsal(reader),
            rows=tuple(describe_all(reader)),
            settings={}
            if reader.has_table("lost_settings")
            else read_settings(reader, reader.holdings, "SELECT id FROM vm"),
        )


def _with_roles(rows: list[Row]) -> list[str]:
    return [f"{row['name']} ({row['role']})" for row in rows]


def _load_keys(reader: Reader, content: bytes, file: Path, random_source: RandomSource) -> Keyring:
    """Return the archive's cluster keys, with those of a rotation that its node had not installed yet."""
    write_file(file, content)
    keyring = load_keyring(file, random_source, fingerprint=key_fingerprint(reader))
    for ca in members.list_cas(reader):
        if ca.sealed_cluster_key:
            keyring.add_key(base64.b64decode(keyring.decrypt(ca.sealed_cluster_key)), file)
    return keyring


def write_state(
    staging: Path, database: Path, files: Mapping[str, bytes], position: AppliedPosition, *, segment_bytes: int
) -> None:
    """Move the database below ``staging``, and write the files and a journal that begins after its last entry.

    The term leaves a gap, as after a recovery: the old members have used the following indexes for other entries.
    """
    fsync_path(database)
    database.rename(staging / "db" / "state.db")
    for name, data in sorted(files.items()):
        write_file(staging / name, data)
    with contextlib.closing(
        Journal(DirectoryDisk(staging / "raft" / "journal"), segment_bytes=segment_bytes)
    ) as journal:
        journal.reset_after(EntryId(position.index, position.term))
        journal.save_hard_state(HardState(position.term + TERM_GAP, ""))
        journal.flush()
