"""Patches and checks pysyncobj 0.3.17. Only this module, `core` and `raft_log` import the library.

Importing this module checks the library's version and replaces these module attributes:

* `syncobj.createJournal`: the log is always a `RaftLog`. The library's own journal flushes nothing.
* `pickle.*` and `journal.dumps`, `journal.loads`: entries are encoded by msgspec, and nothing is unpickled. The
  library's own formats (dump files, split messages) are refused.
* `syncobj.PIPE_NOTIFIER_ENABLED`: no pipe per object, since the event loop is woken in another way.
* `syncobj.createPoller`: the library has no socket, and would otherwise call the kernel in every tick.

It also restores `socket.inet_ntop`, which the library replaces on every system by a version that works on Windows only.

Run `tests/unit/raft/consensus` before the supported version is changed.
"""

from __future__ import annotations

import _socket
import logging
import math
import socket
import zlib
from typing import Any, Final

import msgspec
import pysyncobj.journal
import pysyncobj.pickle
import pysyncobj.poller
import pysyncobj.syncobj
import pysyncobj.version
from pysyncobj.node import Node

from girginosvm.core.log_entries import Entry

socket.inet_ntop = _socket.inet_ntop

SUPPORTED_VERSION: Final = "0.3.17"
_OVERRIDDEN_METHODS: Final = (
    "_checkCommandsToApply",
    "_SyncObj__doApplyCommand",
    "_SyncObj__sendAppendEntries",
    "_SyncObj__tryLogCompaction",
)
_EXPECTED_JOURNAL_METHODS: Final = (
    "add",
    "clear",
    "deleteEntriesFrom",
    "deleteEntriesTo",
    "setRaftCommitIndex",
    "getRaftCommitIndex",
    "setCurrentTerm",
    "getCurrentTerm",
    "getVotedForNodeId",
    "onOneSecondTimer",
)
_entry: Final = msgspec.msgpack.Decoder(Entry)


class LibraryNode(Node):  # type: ignore[misc]
    """A member, as the library needs it.

    The hash does not depend on the process's hash seed. So the library visits peers in the same order in every process,
    and simulated faults replay exactly. `pending_entry` is the entry of a conf change that is being proposed.
    """

    def __init__(self, member: str) -> None:
        super().__init__(member, _stable_hash=zlib.crc32(member.encode()), pending_entry=b"")

    def __hash__(self) -> int:
        return int(self._stable_hash)


class LibraryRaft(pysyncobj.syncobj.SyncObj):  # type: ignore[misc]
    """The library's Raft object. It applies nothing: `ApplyLoop` applies committed entries."""

    @pysyncobj.syncobj.replicated  # type: ignore[untyped-decorator]
    def append(self, payload: bytes = b"") -> None:
        """Append an entry to the log."""

    def _checkCommandsToApply(self) -> None:
        """Append all queued commands.

        The library stops after 100 ms, even if the process was suspended meanwhile. But a change of voters must be
        appended in the tick for which it was prepared.
        """
        waiting = self._SyncObj__commandsQueue._FastQueue__queue
        super()._checkCommandsToApply()
        while waiting:
            super()._checkCommandsToApply()

    def _SyncObj__doApplyCommand(self, command: bytes) -> None:
        """Do nothing for a committed entry.

        The library would decode each entry again. It would also repeat a change of voters that it made when the entry
        came, and so undo the next change on a follower that already has it.
        """

    def _SyncObj__sendAppendEntries(self) -> None:
        """Send nothing: `Replicator` does.

        The library sends each entry and each heartbeat to all observers. After an acknowledgement it also sends the
        entries again that are still on their way.
        """

    def _SyncObj__tryLogCompaction(self) -> None:
        """Do nothing: `ApplyLoop` compacts the log."""

    def forget_campaign(self) -> None:
        """Cancel a campaign that the last tick did not start.

        The library campaigns only while a peer is connected, and otherwise remembers to do so. Much later, and without
        a pre-vote, that would replace a healthy leader.
        """
        if self._SyncObj__raftElectionDeadline == 0:  # type: ignore[has-type]
            self._SyncObj__raftElectionDeadline = math.inf
            self._SyncObj__transferInProgress = False


def decode_entry(payload: bytes) -> Entry:
    """Decode an entry strictly. Raises msgspec.MsgspecError if it is invalid."""
    return _entry.decode(payload)


class _NullPoller(pysyncobj.poller.Poller):  # type: ignore[misc]
    """A poller without files."""

    def poll(self, timeout: float) -> None:
        """Return at once."""


def _dumps(value: Any, protocol: object = None) -> bytes:
    match value:
        case (0, (bytes() as payload,)):  # 0 is the number of `LibraryRaft.append`, the only replicated method
            return payload
        case ["add" | "rem", str(), LibraryNode() as peer] if peer.pending_entry:
            return bytes(peer.pending_entry)
        case _:
            raise RuntimeError(f"the core wants to store {type(value).__name__}: that is not of our making")


def _loads(payload: bytes) -> Any:
    """Decode a change of voters. The library decodes no other entry."""
    change = decode_entry(payload).change
    if change is None:
        raise RuntimeError("the core wants to load an entry without a change of members")
    return ["add" if change.kind == "promote" else "rem", change.member, LibraryNode(change.member)]


def _refuse_pickle(*_: object) -> Any:
    raise RuntimeError("nothing is pickled here")


def _require_raft_log(journal: object = None) -> Any:
    if not isinstance(journal, pysyncobj.journal.Journal):
        raise RuntimeError("the core wants a journal of ours")
    return journal


def check_version() -> None:
    """Raise RuntimeError if the library is not the supported version."""
    if pysyncobj.version.VERSION != SUPPORTED_VERSION:
        raise RuntimeError(
            f"pysyncobj {pysyncobj.version.VERSION} is not {SUPPORTED_VERSION}, the only supported version"
        )
    missing = [name for name in _EXPECTED_JOURNAL_METHODS if not hasattr(pysyncobj.journal.Journal, name)]
    if missing:
        raise RuntimeError(f"pysyncobj's journals have no {', '.join(missing)}")
    missing = [name for name in _OVERRIDDEN_METHODS if not hasattr(pysyncobj.syncobj.SyncObj, name)]
    if missing:
        raise RuntimeError(f"pysyncobj's object has no {', '.join(missing)}")


def apply_patches() -> None:
    """Check the version and patch the library. Calling it again changes nothing."""
    check_version()
    pysyncobj.syncobj.createJournal = _require_raft_log
    pysyncobj.syncobj.PIPE_NOTIFIER_ENABLED = False
    pysyncobj.syncobj.createPoller = lambda kind: _NullPoller()
    pysyncobj.pickle.dumps, pysyncobj.pickle.loads = _dumps, _loads
    pysyncobj.pickle.dump = pysyncobj.pickle.load = _refuse_pickle
    pysyncobj.journal.dumps, pysyncobj.journal.loads = _dumps, _loads
    # This package logs its own events.
    logging.getLogger("pysyncobj").setLevel(logging.CRITICAL + 1)


apply_patches()
