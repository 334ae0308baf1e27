"""What decisions about a failover read from the database, as records."""

from girginosvm.state.records import Record


class WatchedVm(Record, frozen=True, kw_only=True):
    """A VM with the state of its node and of its standby node, as ``facts.VMS_SQL`` reads it."""

    id: str
    name: str
    node: str
    node_name: str
    memory_bytes: int  # what it would need on the standby node
    standby: str  # empty if it has none
    standby_name: str
    prepared: bool
    protected: bool
    epoch: int
    paused: bool
    priority: int
    held_until_ms: int
    counted_from_ms: int
    standby_disk: str
    connected: bool
    unreachable_at_ms: int | None  # of its own node
    standby_away: bool
    migrating: bool
    running: bool
    free_bytes: int  # on the standby node


class StoredDecision(Record, frozen=True, kw_only=True):
    """A decision about a failover. ``reason`` and ``facts`` are JSON. A time is 0 if it has not come."""

    number: int
    vm: str
    name: str
    node: str
    standby: str
    action: str
    reason: str
    facts: str
    contact_at_ms: int
    unreachable_at_ms: int
    at_ms: int
    promoted_at_ms: int
    running_at_ms: int
    opened_at_ms: int = 0
