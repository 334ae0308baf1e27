"""Answers of the REST API about replicated disks."""

import msgspec


class Replica(msgspec.Struct, frozen=True, kw_only=True):
    """The copy of a VM's disks on one node.

    ``role``: primary on the node where the VM is, secondary on the other; replaced for an earlier copy that is kept
    until the new one is up to date; removing. ``disk``: up-to-date, consistent (it has
    not been compared with the other copy since a boot or an error), outdated, inconsistent (it is being written for the
    first time or synchronized) or missing. ``connection``: connected, connecting, off (the copies differ), or unknown
    while the node is unreachable. ``changed_bytes``: how much the copies differ. ``devices``: block devices of the
    disks on each node. ``since``: time of the last change.
    """

    id: str
    vm: str
    node: str
    role: str
    disk: str
    connection: str
    synced_percent: int
    changed_bytes: int
    problem: str
    since: str
    devices: list[str]
    vm_id: str
    problem_code: str = ""


class Replicas(msgspec.Struct, frozen=True):
    """A page of copies."""

    items: list[Replica]
    next: str
    applied_index: int
