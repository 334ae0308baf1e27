"""Stores the addresses that are kept from VMs, because something else in the network uses them."""

from __future__ import annotations

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.records import Network
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx


class ReservedAddress(Record, frozen=True, kw_only=True, rename={"address": "text"}):
    """A reservation. ``mac`` is the device on which the address was seen, or empty if a user has reserved it."""

    address: str
    mac: str
    note: str
    at_ms: int


def reserved_in(db: Database, network: str) -> list[ReservedAddress]:
    """Return the reservations of a network."""
    return db.load(ReservedAddress, "SELECT * FROM reservation WHERE network = ? ORDER BY text", (network,))


def is_reserved(db: Database, network: str, address: str) -> bool:
    """Return whether an address of a network is reserved."""
    return db.one("SELECT 1 FROM reservation WHERE network = ? AND text = ?", (network, address)) is not None


def require_not_reserved(db: Database, network: Network, address: str) -> None:
    """Raise Conflict ``address-taken`` if the address is reserved."""
    if is_reserved(db, network.id, address):
        hint = phrase(
            "if it is free now: girginosvm net address release {network} {address}",
            network=network.name,
            address=address,
        )
        raise Conflict(
            "address-taken",
            phrase("{address} is reserved in network {network}", address=address, network=network.name),
            hint=hint,
        )


def reserve(tx: Tx, network: str, address: str, *, mac: str, note: str) -> None:
    """Reserve an address, or replace its reservation."""
    values = (network, address, tx.index, mac, note, tx.log_time_ms)
    tx.execute("INSERT OR REPLACE INTO reservation VALUES (?, ?, ?, ?, ?, ?)", values)


def release(tx: Tx, network: str, address: str) -> bool:
    """End the reservation of an address, and return whether it had one."""
    return tx.execute("DELETE FROM reservation WHERE network = ? AND text = ?", (network, address)) > 0


def release_device(tx: Tx, network: str, mac: str) -> None:
    """End the reservations of the addresses that were seen on this MAC address."""
    tx.execute("DELETE FROM reservation WHERE network = ? AND mac = ?", (network, mac))
