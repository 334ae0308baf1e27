"""Reads the cluster's settings for failover, which decide whether VMs are protected. ``ha`` changes them."""

from typing import Annotated, Final

import msgspec

from girginosvm.features.cluster.membership.votes import count_votes
from girginosvm.state.records import Database

Positive = Annotated[int, msgspec.Meta(ge=1, le=2**31)]
DEFAULT_DEAD_AFTER_MS: Final = 800
_FAST_LEASE_WAIT_MS: Final = 6000


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """``armed``: VMs fail over by themselves, ``stale_after_s`` after the last contact with their host. After
    ``flap_threshold`` failovers within an hour, a VM is on hold for ``flap_cooldown_s``. ``max_nodes_per_min``: the
    VMs of so many failed nodes are taken over within a minute."""

    armed: bool = False
    stale_after_s: Positive = 20
    flap_threshold: Positive = 3
    flap_cooldown_s: Positive = 3600
    max_nodes_per_min: Positive = 10


def load_policy(db: Database) -> Policy:
    """Return the cluster's settings for failover. Below feature level 2 they are the defaults."""
    stored = db.value("SELECT policy FROM ha_policy WHERE id = 1")
    return msgspec.json.decode(stored, type=Policy) if stored else Policy()


def chosen_dead_after_ms(db: Database) -> int:
    """Return the setting for the silence of a host until the fast rule applies; 0 if it is off, as below level 3.

    Somebody who has raised ``stale_after`` wants no fast failover, so the default is off then.
    """
    row = db.one("SELECT dead_after_ms FROM liveness_policy WHERE id = 1")
    if row is None:
        return 0
    stale_after_s = load_policy(db).stale_after_s
    if row["dead_after_ms"] is None:
        return DEFAULT_DEAD_AFTER_MS if stale_after_s <= Policy().stale_after_s else 0
    return min(int(row["dead_after_ms"]), stale_after_s * 1000)


def dead_after_ms(db: Database) -> int:
    """Return the silence of a host until the fast rule applies; 0 if it is off.

    It is at least twice the longest recent gap in the network, and at most ``stale_after``.
    """
    chosen_ms = chosen_dead_after_ms(db)
    gap_ms = int(db.value("SELECT max(gap_ms) FROM network_gap") or 0) if chosen_ms else 0
    return min(2 * gap_ms, load_policy(db).stale_after_s * 1000) if 2 * gap_ms > chosen_ms else chosen_ms


def lease_wait_ms(db: Database) -> int:
    """Return the time from the last grant of a lease until the standby node may put the VM on the network."""
    stale_after_ms = load_policy(db).stale_after_s * 1000
    return min(_FAST_LEASE_WAIT_MS, stale_after_ms) if chosen_dead_after_ms(db) else stale_after_ms


def has_enough_nodes(db: Database) -> bool:
    """Whether the cluster can keep its quorum when one more node fails. Otherwise protection would only do harm: no VM
    could fail over, and each would wait for its writes when its standby node fails."""
    return count_votes(db).has_spare
