"""The rows of replicated disks as records. ``schema.py`` explains their columns."""

from girginosvm.state.records import Record


class ReplicaSet(Record, frozen=True, kw_only=True):
    """What the copies of the disks of a VM have in common."""

    vm: str
    port: int
    secret: str
    attempt: int
    discards: str
    forced: str
    verifiable: bool = False


class ObservedCopy(Record, frozen=True, kw_only=True):
    """The state of one node's copy as that node has last reported it."""

    vm: str
    node: str
    is_primary: bool
    disk: str
    connection: str
    synced_percent: int
    changed_bytes: int
    problem_code: str
    problem: str
    peer_disk: str | None = None  # None below feature level 3
    peer: str | None = None
