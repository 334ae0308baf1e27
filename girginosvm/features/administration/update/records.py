"""The rows of the last update and of its nodes. The event log has the earlier updates."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.state.records import Database, Record

# States of an update. Nodes that were unreachable still get their turns in the states of ``COMPLETE``.
RUNNING: Final = ("checking", "installing")
COMPLETE: Final = ("installed", "confirmed", "rolled-back")
OPEN: Final = (*RUNNING, "stopped", "installed")  # a rollback is possible, and no other update
HOLD_MS: Final = 24 * 3600 * 1000


class Update(Record, frozen=True, kw_only=True):
    """An update of the cluster, or its rollback.

    ``state`` goes from checking over installing to installed and confirmed, or to rolled-back. It can also become
    stopped and abandoned. ``revision`` rises with each change of a state, also a node's, so that a late decision of a
    leader has no effect.
    """

    id: str
    revision: int
    state: str
    is_rollback: bool
    from_release: str
    to_release: str
    sha256: str  # of the bundle
    size_bytes: int
    url: str  # of the bundle; empty for an upload
    origin: str  # the node that got the request
    is_forced: bool  # critical findings of `doctor` do not stop it
    backup_to: str  # the ID of a destination; empty: a node's directory
    backup: str  # the name of the archive; empty until it is requested
    backup_operation: str  # empty unless the archive is being written
    held_level: int
    held_until_ms: int  # 0 until all reachable nodes have the release
    code: str  # of the error that has stopped it
    why: str  # a stored message: that error, or what the next turn waits for
    started_at_ms: int
    changed_at_ms: int
    is_held: bool = False  # only a user confirms it

    @property
    def confirms_at_ms(self) -> int:
        """When it confirms itself if all nodes work; 0: never. A node that is updated late begins the time anew."""
        if self.state != "installed" or self.is_held:
            return 0
        return max(self.held_until_ms, self.changed_at_ms + HOLD_MS)


class NodeUpdate(Record, frozen=True, kw_only=True):
    """The part of one node. ``state`` goes from pending over ready and turn to done, or becomes failed.
    It is skipped if a user has given up a node that was late.

    ``request`` names the node's present check or turn, in its reports.
    """

    node: str
    name: str
    state: str
    request: str
    is_rollback: bool  # of the request; a turn that has begun ends as it was meant
    from_release: str  # empty until the node has reported
    release: str  # what it had installed at its last report
    has_bundle: bool
    step: str
    code: str
    why: str
    turn_at_ms: int  # when its last turn began; 0 if it has had none
    changed_at_ms: int


_NODES: Final = "SELECT u.*, member.name FROM update_node u JOIN member ON member.id = u.node"


def find_update(db: Database) -> Update | None:
    """Return the last update, or None if there was none."""
    return db.load_one(Update, "SELECT * FROM update_run")


def node_updates(db: Database) -> list[NodeUpdate]:
    """Return the rows of all present members, by name."""
    return db.load(NodeUpdate, f"{_NODES} ORDER BY member.name")


def find_node_update(db: Database, node: str) -> NodeUpdate | None:
    """Return the row of a member, or None if it has no part in the last update."""
    return db.load_one(NodeUpdate, f"{_NODES} WHERE u.node = ?", (node,))


def installed_releases(db: Database) -> dict[str, str]:
    """Return the release of each member that has reported one.

    A node's report about the update counts until its Raft process reports again, as after an upgrade by hand.
    """
    return db.mapping(
        "SELECT r.node, iif(u.release <> '' AND u.changed_at_ms >= r.at_ms, u.release, r.release) FROM node_release r "
        "JOIN member ON member.id = r.node LEFT JOIN update_node u ON u.node = r.node ORDER BY r.node"
    )


def mirror_url(db: Database) -> str:
    """Return the mirror of releases; empty if none is set."""
    return db.value("SELECT url FROM update_mirror") or ""


def read_why(stored: str) -> Message | None:
    """Return the message in a column ``why``, or None if it is empty."""
    return (decode_message(stored, "update") or Message(stored)) if stored else None
