"""What failover does differently at feature levels 2 and 3. Old log entries must give the same rows."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.failover.decision import FailoverFacts
from girginosvm.features.ha.failover.records import WatchedVm
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def complete_facts(db: Reader | Tx, row: WatchedVm, facts: FailoverFacts) -> FailoverFacts:
    """Add no facts. A recorded decision has counted the members that are online, and not their votes."""
    if isinstance(db, Reader):
        return facts
    count = db.value(
        "SELECT count(*) FROM member WHERE state = 'member' AND drained = 0 AND id NOT IN (SELECT node FROM node_away)"
    )
    return msgspec.structs.replace(facts, enough_nodes=count >= 3)


def with_rule(db: Reader | Tx, facts: FailoverFacts, rule: str) -> FailoverFacts:
    """Know no rule, so a failover waits for the lease and for DRBD."""
    return facts


def protected_vms(reader: Reader, standby: str) -> dict[str, str]:
    """Take no VM from a node that the leader reaches."""
    return {}


def vms_with_uplinks(reader: Reader, standby: str, vms: Iterable[str]) -> frozenset[str]:
    """Take no VM that its node offers."""
    return frozenset()


def may_take_from_connected_host(db: Reader | Tx, vm: str) -> bool:
    """Take no VM from a host to which its standby node is connected."""
    return False


def closed_failovers(db: Reader | Tx, node: str) -> dict[str, int]:
    """No interfaces are closed."""
    return {}


def power_after_takeover(tx: Tx, row: Vm) -> str:
    """Start each VM that is taken over."""
    return "on"


def has_lost_its_copy(tx: Tx, row: Vm) -> bool:
    """Take no VM over from a node that is online."""
    return False


def failed_starts(db: Reader | Tx, node: str, vm: str = "") -> list[Any]:
    """Move no VM because it does not start."""
    return []


def best_standby(tx: Tx, vm: Vm, suitable: list[str]) -> str:
    """Choose the standby node as the node of a new VM."""
    return suitable[0]


def lacks_writes(tx: Tx, vm: str, node: str) -> bool:
    """An error of the copy itself does not count."""
    return tx.one("SELECT 1 FROM replica_set WHERE vm = ? AND wrote_alone = 1 AND protected = 0", (vm,)) is not None


def refuse_tpm(tx: Tx, row: Vm) -> None:
    """Refuse to replicate a VM with a TPM, since the log cannot carry its state."""
    if get_options(tx, row.id).tpm:
        detail = phrase("cannot replicate VM {name}: after a failover it would lack the keys in its TPM", name=row.name)
        raise Conflict("tpm-not-replicated", detail)
