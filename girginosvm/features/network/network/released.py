"""Remembers the free addresses that VMs have had, so that each stays unused for as long as possible.

Others may still trust such an address, or send to it. It is named by its IP version and the number of its lease.
Triggers delete its row when it is leased again, so no address is both leased and released.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from girginosvm.features.network.network.addresses import LeaseCount
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# In a NAT network, a VM of another node may have the same address.
_RECORD: Final = """
INSERT OR REPLACE INTO released_address
SELECT network, 4, address, ?3, ?4 FROM lease WHERE vm = ?1 AND ?2 IN ('', mac) AND ifnull(text = ?5, 1)
AND NOT EXISTS (
  SELECT 1 FROM lease other WHERE other.network = lease.network AND other.address = lease.address
  AND other.mac <> lease.mac)
UNION ALL SELECT network, 6, number, ?3, ?4 FROM lease6 WHERE vm = ?1 AND ?2 IN ('', mac) AND number IS NOT NULL
  AND ifnull(text = ?5, 1)
ORDER BY 1, 2, 3"""


@since(level=3)
def record(tx: Tx, vm: str, mac: str, text: str | None = None) -> None:
    """Note the addresses whose leases are about to be deleted: all of a VM or of an interface, or only ``text``."""
    tx.execute(_RECORD, (vm, mac, tx.index, tx.log_time_ms, text))


def record_all_without_vm(tx: Tx) -> None:
    """Note the addresses of all leases that have no VM, which are about to be deleted."""
    tx.execute(
        "INSERT OR REPLACE INTO released_address SELECT network, 4, address, ?1, ?2 FROM lease "
        "WHERE vm NOT IN (SELECT id FROM vm) AND NOT EXISTS (SELECT 1 FROM lease other JOIN vm ON vm.id = other.vm "
        "WHERE other.network = lease.network AND other.address = lease.address) UNION ALL SELECT network, 6, number, "
        "?1, ?2 FROM lease6 WHERE vm NOT IN (SELECT id FROM vm) AND number IS NOT NULL ORDER BY 1, 2, 3",
        (tx.index, tx.log_time_ms),
    )


def count_with(tx: Tx, leases: LeaseCount, network: str, version: int, first: int, last: int) -> LeaseCount:
    """Add the released addresses of a range to its leases."""
    row = tx.one(
        "SELECT count(*) AS count, max(number) AS top FROM released_address "
        "WHERE network = ? AND version = ? AND number BETWEEN ? AND ?",
        (network, version, first, last),
    )
    if not row or not row["count"]:
        return leases
    return LeaseCount(leases.count + row["count"], max(leases.top or 0, row["top"]))


def oldest(tx: Tx, network: str, version: int, ranges: Iterable[tuple[int, int]]) -> int | None:
    """Return the address in these ranges that was released first, or None."""
    rows = (
        tx.one(
            "SELECT released_index, number FROM released_address WHERE network = ? AND version = ? "
            "AND number BETWEEN ? AND ? ORDER BY released_index, network, version, number LIMIT 1",
            (network, version, first, last),
        )
        for first, last in ranges
    )
    found: list[tuple[int, int]] = [(row["released_index"], row["number"]) for row in rows if row]
    return min(found)[1] if found else None


def prune(tx: Tx, before_ms: int, limit: int) -> None:
    """Let at most ``limit`` addresses that were released before this time count as never used."""
    tx.execute(
        "DELETE FROM released_address WHERE (network, version, number) IN (SELECT network, version, number "
        "FROM released_address WHERE at_ms < ? ORDER BY at_ms, network, version, number LIMIT ?)",
        (before_ms, limit),
    )
