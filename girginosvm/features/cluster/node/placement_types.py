"""Input and result of placement."""

from __future__ import annotations

import msgspec

from girginosvm.features.cluster.node.messages import PlacementMessage


class PoolSpace(msgspec.Struct, frozen=True):
    """A storage pool on one node. ``available_bytes`` is the space that can still be provisioned above
    ``reserve_bytes``; it may be negative."""

    available_bytes: int
    reserve_bytes: int
    problem: str = ""


class GroupMembers(msgspec.Struct, frozen=True):
    """The VMs of an anti-affinity group on one node. ``is_exclusive``: one of them must not share its node with others
    of the group. ``are_copies``: the node is only their standby node."""

    names: tuple[str, ...] = ()
    is_exclusive: bool = False
    are_copies: bool = False


class PlacementRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The VM to place. ``node`` is the id of the only allowed node, or empty. ``required``: the VM must not share a
    node with others of ``group``. ``leaves`` is the id of the node that it moves away from, or empty.
    ``excluded`` has the nodes that lack something else, each with a code of ``FILTERS`` and the reason. The
    nodes ``in_huge_pages`` have its memory in huge pages. ``reserved`` has the memory for failovers that the VM may
    not use, by node; None stands for the whole reserve of each. With ``locations``, only the nodes ``located`` are
    allowed, which have one of these tags. The nodes ``avoided`` are chosen only if no other one fits.
    ``unwanted`` has the weight with which placement rules speak against a node, and the rule that it breaks."""

    memory_bytes: int
    disk_bytes: int
    pool: str
    firmware: str
    node: str = ""
    group: str = ""
    required: bool = True
    leaves: str = ""
    excluded: dict[str, tuple[str, PlacementMessage]] = {}
    in_huge_pages: frozenset[str] = frozenset()
    reserved: dict[str, int] | None = None
    locations: tuple[str, ...] = ()
    located: frozenset[str] = frozenset()
    avoided: frozenset[str] = frozenset()
    unwanted: dict[str, tuple[int, PlacementMessage | None]] = {}


class CandidateResult(msgspec.Struct, frozen=True):
    """The result for one node. ``node`` is empty when the result counts several nodes, and ``code`` is empty when the
    node can take the VM. ``text`` is the message ``message_code`` with ``values`` (``messages.MESSAGES``)."""

    node: str
    name: str
    code: str
    text: str
    message_code: str = ""
    values: dict[str, str | int] = {}

    @property
    def stored_text(self) -> str:
        """The text as it is written into the database."""
        return PlacementMessage(self.message_code, self.values).stored_text if self.message_code else self.text


def candidate_result(node: str, name: str, code: str, message: PlacementMessage | None) -> CandidateResult:
    """Return the result for one node. ``message`` is None for the nodes that are only counted."""
    return (
        CandidateResult(node, name, code, message.text, message.code, message.values)
        if message
        else CandidateResult(node, name, code, "")
    )


class PlacementResult(msgspec.Struct, frozen=True):
    """The node that was chosen for a VM, with the result for every node.

    ``node`` is empty if no node can take the VM. ``candidates`` has the chosen node first, then the others that can
    take the VM, best first, and then the rest by ID.
    """

    node: str
    candidates: tuple[CandidateResult, ...]
