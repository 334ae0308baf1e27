"""Adds, replaces and releases single leases of an interface.

The primary lease of each IP version has the position 0. Secondary ones are numbered in the order of their creation.
"""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Iterable

from girginosvm.core.errors import Problem
from girginosvm.features.network.network import released, service
from girginosvm.features.network.network.ipv6 import assign_ipv6, lease_text
from girginosvm.features.network.network.records import Interface, interfaces
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def find_lease(nic: Interface, address: str) -> str:
    """Return the lease of an interface that has this address in any spelling, or an empty text."""
    try:
        text = lease_text(nic.network, ipaddress.ip_interface(address.strip()).ip)
    except ValueError:
        return ""
    return text if text in nic.assigned else ""


def add_secondary(tx: Tx, nic: Interface, address: str = "", *, is_ipv6: bool = False) -> str:
    """Assign the requested address, or else the one that has been free longest. Returns its lease."""
    last = tx.value(
        "SELECT max(position) FROM (SELECT position FROM lease WHERE mac = ?1 "
        "UNION ALL SELECT position FROM lease6 WHERE mac = ?1)",
        (nic.mac,),
    )
    assign = assign_ipv6 if is_ipv6 else service.assign_ipv4
    return assign(tx, nic.network, vm=nic.vm, nic=nic.n, mac=nic.mac, requested=address, position=(last or 0) + 1)


@since(level=3)
def import_secondary(tx: Tx, mac: str, addresses: Iterable[str]) -> None:
    """Store the addresses that a guest has besides those of its interface. Raises Conflict ``address-taken``."""
    for nic in interfaces(tx, "mac = ?", mac):
        for position, text in enumerate((text for text in addresses if text not in nic.assigned), 1):
            if ":" in text:
                assign_ipv6(tx, nic.network, vm=nic.vm, nic=nic.n, mac=mac, requested=text, position=position)
            elif nic.address:
                service.import_lease(
                    tx, nic.network.id, text, vm=nic.vm, node=nic.vm_node, nic=nic.n, mac=mac, position=position
                )


def regain_secondary(tx: Tx, mac: str, addresses: Iterable[str]) -> None:
    """Give the interface of a restored VM those of its former secondary addresses that are free."""
    for nic in interfaces(tx, "mac = ?", mac):
        for text in filter(None, addresses):
            with contextlib.suppress(Problem):
                add_secondary(tx, nic, text, is_ipv6=":" in text)


def replace_primary(tx: Tx, nic: Interface, address: str, *, is_ipv6: bool) -> str:
    """Release a primary address for a free or a secondary one; without ``address``, for the next free one."""
    old = nic.address6 if is_ipv6 else nic.address
    own = find_lease(nic, address) if (":" in address) == is_ipv6 else ""
    new = own or add_secondary(tx, nic, address, is_ipv6=is_ipv6)
    if new != old:
        release(tx, nic, old)
        tx.execute("UPDATE lease SET position = 0 WHERE mac = ? AND text = ?", (nic.mac, new))
        tx.execute("UPDATE lease6 SET position = 0 WHERE mac = ? AND text = ?", (nic.mac, new))
    return new


def release(tx: Tx, nic: Interface, text: str) -> None:
    """Delete one lease of an interface, and record who had it."""
    released.record(tx, nic.vm, nic.mac, text)
    _record_holder(tx, nic.mac, text)
    tx.execute("DELETE FROM lease WHERE mac = ? AND text = ?", (nic.mac, text))
    tx.execute("DELETE FROM lease6 WHERE mac = ? AND text = ?", (nic.mac, text))


def change_mac(tx: Tx, nic: Interface, mac: str) -> None:
    """Give the leases of an interface to another MAC address. The history has a period for each of the two."""
    for text in nic.assigned:
        _record_holder(tx, nic.mac, text)
    tx.execute("UPDATE lease SET mac = ?, at_ms = ? WHERE mac = ?", (mac, tx.log_time_ms, nic.mac))
    tx.execute("UPDATE lease6 SET mac = ?, at_ms = ? WHERE mac = ?", (mac, tx.log_time_ms, nic.mac))


def _record_holder(tx: Tx, mac: str, text: str) -> None:
    holders = service.holders_sql("lease6" if ":" in text else "lease", "?3")
    sql = f"INSERT OR REPLACE INTO lease_history {holders} WHERE mac = ?1 AND text = ?2"
    tx.execute(sql, (mac, text, tx.log_time_ms))
