"""Says what a VM in an encrypted pool has in clear text, and writes an event when a command adds to that.

The answer of such a command repeats the event as a warning (``daemon/api/clear_text_warnings.py``).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.storage.pool_keys import KeyPlace
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.storage.pool.records import Pool, find_pool
from girginosvm.features.storage.pool_encryption.records import host_key_of, is_encrypted
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

EVENT: Final = "vm.clear-text"
DISK: Final = phrase("a disk")
CLONE: Final = phrase("a clone")
STANDBY_COPY: Final = phrase("a standby copy")
MEMORY: Final = phrase("saved memory")
EXPORT: Final = phrase("an export")
IMAGE: Final = phrase("an image")
_RETAINED: Final = phrase("a snapshot of a former disk")
# The pools and nodes that have each kind of data of a VM. An empty pool stands for the system disk.
_PLACES: Final = (
    (DISK, "SELECT pool, node FROM vm_disk JOIN vm ON vm.id = vm WHERE vm = ?1 AND pool <> ''"),
    (
        STANDBY_COPY,
        "SELECT pool, node FROM replica JOIN replica_disk USING (vm) WHERE vm = ?1 "
        "AND node <> (SELECT node FROM vm WHERE id = ?1)",
    ),
    (
        MEMORY,
        "SELECT pool, node FROM vm_hibernation WHERE vm = ?1 UNION SELECT k.pool, k.node FROM snapshot_volume v "
        "JOIN disk_kept k ON k.path = v.path WHERE vm = ?1 AND n < 0",
    ),
    (
        _RETAINED,
        "SELECT k.pool, k.node FROM snapshot_volume v JOIN disk_kept k ON k.path = v.path WHERE vm = ?1 AND n >= 0",
    ),
    (EXPORT, "SELECT '' AS pool, node FROM vm_export WHERE vm = ?1"),
)


class VmEncryption(msgspec.Struct, frozen=True, kw_only=True):
    """The VM has a disk in an encrypted pool. ``key``: where its host last said that it keeps the key (tpm, file, or
    missing). ``clear_text``: what of the VM is outside of encrypted pools. ``clear_text_said``: codes and values."""

    key: KeyPlace
    clear_text: list[str]
    clear_text_said: list[Message]


def _pools_of(db: Database, vm: str) -> list[Pool]:
    return db.load(Pool, "SELECT * FROM pool WHERE id IN (SELECT pool FROM vm_disk WHERE vm = ?) ORDER BY id", (vm,))


def encrypted_pool_of(db: Database, vm: str) -> Pool | None:
    """Return a pool that has a disk of the VM, and is encrypted on the VM's node."""
    node = db.value("SELECT node FROM vm WHERE id = ?", (vm,))
    return next((pool for pool in _pools_of(db, vm) if is_encrypted(db, pool, node)), None)


def in_clear_text(db: Database, what: Message, pools: Iterable[str], node: str) -> list[Message]:
    """Describe data in those of the pools with these IDs that are not encrypted on a node, or on its system disk."""
    name, found = node_name(db, node), []
    for pool in (find_pool(db, each) for each in sorted(set(pools))):
        if pool is None:
            found.append(phrase("{what} on the system disk of {node}", what=what, node=name))
        elif not is_encrypted(db, pool, node):
            found.append(phrase("{what} in storage pool {pool} on {node}", what=what, pool=pool.name, node=name))
    return found


@since(level=5)
def note_copy(tx: Tx, vm: str, what: Message, pools: Iterable[str] = ("",), node: str = "") -> None:
    """Write the event if data of an encrypted VM goes to a place in clear text.

    Without ``pools`` that is the system disk, and without ``node`` it is on the VM's own.
    """
    row = tx.one("SELECT name, node FROM vm WHERE id = ?", (vm,)) if encrypted_pool_of(tx, vm) else None
    if row and (parts := in_clear_text(tx, what, pools, node or row["node"])):
        tx.event(EVENT, "vm", vm, event_text(EVENT, name=row["name"], parts=parts))


@since(level=5)
def note_standby_copy(tx: Tx, vm: str, node: str) -> None:
    """The same for the copy of a VM's disks that a node gets in the same pools."""
    note_copy(tx, vm, STANDBY_COPY, (pool.id for pool in _pools_of(tx, vm)), node)


def restore_remarks(db: Database, pools: Iterable[Pool], node: str, *, was_encrypted: bool) -> list[Message]:
    """Return the remark for the backup of an encrypted VM that is restored into these pools. ``node`` may be empty."""
    names = ", ".join(sorted({pool.name for pool in pools if was_encrypted and not is_encrypted(db, pool, node)}))
    remark = phrase("it was in an encrypted pool, but is restored in clear text, in storage pool {pool}", pool=names)
    return [remark] if names else []


def describe_vm(db: Database, vm: str, node: str) -> VmEncryption | None:
    """Return None unless a disk of the VM is encrypted."""
    if (pool := encrypted_pool_of(db, vm)) is None:
        return None
    said = [
        part
        for what, sql in _PLACES
        for row in db.all(f"SELECT DISTINCT pool, node FROM ({sql}) ORDER BY pool, node", (vm,))
        for part in in_clear_text(db, what, (row["pool"],), row["node"])
    ]
    return VmEncryption(
        key=host_key_of(db, pool.path, node), clear_text=[part.text for part in said], clear_text_said=said
    )
