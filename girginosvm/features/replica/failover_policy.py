"""Reads the cluster's settings for failover, which decide whether replicas are protected. ``ha`` changes them."""

from typing import Annotated

import msgspec

from girginosvm.features.membership.votes import count_votes
from girginosvm.state.records import Database

Positive = Annotated[int, msgspec.Meta(ge=1, le=2**31)]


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


def has_enough_nodes(db: Database) -> bool:
    """Whether the cluster can keep its quorum when one more node fails. Otherwise protection would only do harm: no VM
    could fail over, and each would wait for its writes when its standby node fails."""
    return count_votes(db).has_spare
