"""The leases of VMs that are missing after a restore of the center. They have no interface, and keep their address."""

from __future__ import annotations

import ipaddress
from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import released
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

RESERVED_HINT: Final = phrase("let its host join, or confirm the restore; girginosvm cluster restored shows it")
_TABLES: Final = ("lease", "lease6")
_HAS_NO_VM: Final = "NOT EXISTS (SELECT 1 FROM vm WHERE vm.id = e.vm)"


def require_not_reserved(db: Database, network: str, address: str) -> None:
    """Raise Conflict ``address-taken`` if a missing VM has this address, or this /64."""
    if not is_paused(db):
        return
    for name in _holders(db, "e.name", network, address):
        detail = phrase(
            "{address} is reserved for VM {name}, which is missing since the restore", address=address, name=name
        )
        raise Conflict("address-taken", detail, hint=RESERVED_HINT)


def _holders(db: Database, column: str, network: str, address: str) -> list[str]:
    """Return a column of the leases of missing VMs with this address."""
    table, key = ("lease6", "text") if ":" in address else ("lease", "address")
    return db.column(
        f"SELECT {column} FROM {table} JOIN expected_vm e USING (vm) WHERE network = ? AND {key} = ? "
        f"AND {_HAS_NO_VM} ORDER BY mac",
        (network, address if ":" in address else int(ipaddress.IPv4Address(address))),
    )


def has_mac(db: Database, mac: str) -> bool:
    """Return whether a lease of a missing VM has this MAC address."""
    return any(db.one(f"SELECT 1 FROM {table} JOIN expected_vm USING (vm) WHERE mac = ?", (mac,)) for table in _TABLES)


def release(tx: Tx, vm: str) -> None:
    """Delete the leases of a missing VM, and record who had them."""
    released.record(tx, vm, "")
    _delete(tx, "e.vm = ?1", vm)


def release_all(tx: Tx) -> None:
    """Delete the leases of all missing VMs."""
    released.record_all_without_vm(tx)
    _delete(tx, "?1", 1)


def give_way(tx: Tx, network: str, mac: str, addresses: tuple[str, ...]) -> None:
    """Delete the leases of missing VMs that conflict with an interface which exists on a host."""
    if not is_paused(tx):
        return
    macs = [other for text in addresses if text for other in _holders(tx, "mac", network, text)]
    for each in (mac, *macs):
        _delete(tx, "mac = ?1", each)


def delete_with_network(tx: Tx, network: str) -> None:
    """Delete the leases of missing VMs in a network that is deleted."""
    _delete(tx, "network = ?1", network)


def _delete(tx: Tx, condition: str, value: str | int) -> None:
    def leases(table: str) -> str:
        return (
            f"FROM {table} JOIN expected_vm e USING (vm) JOIN network ON network.id = network "
            f"WHERE {condition} AND {_HAS_NO_VM}"
        )

    for table in _TABLES:
        tx.execute(
            "INSERT OR REPLACE INTO lease_history SELECT text || ' ' || mac || ' ' || at_ms, text, mac, network.name, "
            f"vm, e.name, e.project, external_id, at_ms, ?2 {leases(table)} ORDER BY mac",
            (value, tx.log_time_ms),
        )
    tx.execute(f"DELETE FROM lease WHERE mac IN (SELECT mac {leases('lease')})", (value,))
    tx.execute(f"DELETE FROM lease6 WHERE mac IN (SELECT mac {leases('lease6')})", (value,))
