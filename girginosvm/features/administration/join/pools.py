"""Describes the pools of a joining node to the cluster, and makes the commands that import them."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.storage.pool_disks import name_at
from girginosvm.core.storage.pool_keys import key_id
from girginosvm.features.cluster.membership.responses import ImportedPool
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.pool_encryption import records as encrypted
from girginosvm.features.storage.pool_encryption.commands import StorePoolKey
from girginosvm.features.storage.shared_pool.commands import StoreSharedPool
from girginosvm.features.storage.shared_pool.records import find_shared_pool, storage_of
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row


def describe_pool(reader: Reader, row: Row) -> ImportedPool:
    """Return a pool for the inventory. A shared one is given by its storage, since its path has only its name."""
    shared = find_shared_pool(reader, row["id"])
    return ImportedPool(row["name"], storage_of(shared.settings) if shared else row["path"])


def pool_command(row: Row) -> AddPool:
    """Return the command for a local pool. A cluster whose release does not know LVM refuses the fields of that."""
    group, thin_pool = lvm_names(row["path"])
    return AddPool(
        name=row["name"],
        path="" if group else row["path"],
        volume_group=group,
        thin_pool=thin_pool,
        reserve_percent=row["reserve_percent"],
    )


def has_encrypted_disks(reader: Reader, row: Row, node: str) -> bool:
    """Return whether a node may have encrypted disks of a pool. It brings such a pool along even if that is empty."""
    return encrypted.find_on_node(reader, name_at(row["path"]), node) is not None


def pool_keys_to_import(reader: Reader, rows: Iterable[Row], decrypt: Callable[[str], str]) -> tuple[StorePoolKey, ...]:
    """Return the commands for the keys of the node's encrypted pools, which may be locked while it joins."""
    names = sorted({name_at(row["path"]) for row in rows})
    keys = ((name, key) for name in names for key in encrypted.keys_of(reader, name, decrypt))
    return tuple(StorePoolKey(name=name, key_id=key_id(key), key=key) for name, key in keys)


def shared_pools_to_import(
    reader: Reader, rows: Iterable[Row], decrypt: Callable[[str], str]
) -> tuple[StoreSharedPool, ...]:
    """Return the commands for the shared pools. They are not claimed: the former cluster may still use them."""
    return tuple(
        StoreSharedPool(
            name=pool.name,
            settings=pool.settings,
            key=decrypt(pool.key),
            reserve_percent=pool.reserve_percent,
            is_claimed=False,
        )
        for row in rows
        if (pool := find_shared_pool(reader, row["id"]))
    )
