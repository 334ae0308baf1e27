"""Tells on which network the two copies of a VM's disks connect."""

from __future__ import annotations

from girginosvm.state.records import Database


def replication_addresses(db: Database, vm: str) -> dict[str, str]:
    """Return the address of each copy on the replication network, by node.

    It is empty unless both nodes have one, of the same IP version. The copies then use the addresses of the members.
    """
    addresses: dict[str, str] = db.mapping(
        "SELECT node, address FROM replica_address JOIN replica USING (vm, node) WHERE vm = ? AND removing = 0 "
        "AND address <> '' ORDER BY node",
        (vm,),
    )
    is_usable = len(addresses) == 2 and len({":" in address for address in addresses.values()}) == 1
    return addresses if is_usable else {}
