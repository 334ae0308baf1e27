"""What one node has to do for a change of a replicated disk, and the order of its steps.

    a new disk       create, creating, created, attach, attached
    a larger disk    extend, extended
    a former disk    release, released, drop, delete

The rows of a new or larger disk end when the VM gets it. A new disk that is given up continues at ``drop`` or
``delete``. In the steps ``attach`` to ``released`` the volume is a *spare disk*: DRBD has it, and the VM does not.
"""

from typing import Final

from girginosvm.state.records import Database, Record

# The step that a node reports when it has done the present one. After ``delete`` the row is gone.
NEXT_STEP: Final = {
    "create": "creating",
    "creating": "created",
    "attach": "attached",
    "extend": "extended",
    "release": "released",
    "released": "drop",
    "drop": "delete",
    "delete": "deleted",
}


class DiskChange(Record, frozen=True, kw_only=True):
    """One node's part of a change. ``name`` is that of the VM, which the row may outlive.

    ``volume`` is the number of the disk in DRBD. ``size_bytes`` is its size after the change, and ``booked_bytes`` what
    no other row books of that. ``image`` fills a new disk. ``keeps``: a former disk is retained instead of deleted.
    """

    vm: str
    node: str
    minor: int
    created_index: int
    name: str
    step: str
    volume: int
    pool: str
    backing: str
    size_bytes: int
    booked_bytes: int
    image: str = ""
    keeps: bool = False
    problem_code: str = ""
    problem: str = ""


def parts_of(db: Database, vm: str, index: int) -> list[DiskChange]:
    """Return the rows of the change that the log entry ``index`` has begun, in order of node."""
    sql = "SELECT * FROM disk_change WHERE vm = ? AND created_index = ? ORDER BY node, minor"
    return db.load(DiskChange, sql, (vm, index))
