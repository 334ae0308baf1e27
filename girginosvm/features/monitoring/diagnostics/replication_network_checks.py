"""The checks of the separate network for replicated disks, and of the encryption between nodes."""

from __future__ import annotations

from typing import Final

from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.monitoring.diagnostics.facts import Facts, Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check

_OTHER_ADDRESSES: Final = """SELECT m.name, ifnull(a.address, '') FROM member m
LEFT JOIN replication_address a ON a.node = m.id WHERE witness = 0 AND m.id <> ? ORDER BY m.name"""


def check_replication_network(situation: Situation) -> list[Check]:
    """The host has its ``replication_address``, and all nodes for VMs can use that network with it."""
    address = situation.facts.replication_address
    if not address:
        return []
    if address not in nodes.addresses(situation.db, situation.node):
        return [
            check_result(
                "replication network", "warn", "replication-network.missing", "replication-network", address=address
            )
        ]
    others = situation.db.mapping(_OTHER_ADDRESSES, (situation.node,))
    if names := ", ".join(name for name, other in others.items() if not other or (":" in other) != (":" in address)):
        return [
            check_result(
                "replication network", "warn", "replication-network.partial", "replication-network", names=names
            )
        ]
    return [check_result("replication network", "ok", "replication-network.ok", address=address)]


def check_encryption(facts: Facts) -> list[Check]:
    """The host drops clear text, and its tunnels to all reachable nodes carry packets of full size."""
    found = facts.encryption
    if found is None:
        return []
    if found.problem_message is None:
        return [check_result("encryption", "ok", "encryption.ok", count=found.working_tunnels or 0)]
    if found.state == "faulty":
        return [check_result("encryption", "fail", "encryption.faulty", "encryption", why=[found.problem_message])]
    return [check_result("encryption", "warn", "encryption.unproven", "encryption", why=[found.problem_message])]
