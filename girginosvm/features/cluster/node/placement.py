"""Chooses the node for a VM, with a reason for every node. Pure.

Nodes pass the filters in the order of ``FILTERS``; the first one that a node fails is its reason. The nodes that pass
all of them are then sorted by score.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

import msgspec

from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import (
    CandidateResult,
    GroupMembers,
    PlacementRequest,
    PlacementResult,
    PoolSpace,
    candidate_result,
)

# Nodes report once a minute, and one that missed three reports gets no new VMs. The leader notices much sooner that it
# cannot reach a node (``UNREACHABLE_AFTER_MS``).
REPORT_TIMEOUT_MS: Final = 180_000
UNREACHABLE_AFTER_MS: Final = 5_000
# So many results are stored for one VM. Further nodes are only counted.
MAX_REASONS: Final = 12
# A busy node counts as this much fuller, in millionths. Its level is minutes old, so it must not decide alone.
_BUSY_SHARE: Final = 200_000
# Why a node cannot take a VM, in the order of the checks.
FILTERS: Final = (
    "elsewhere",
    "outside-location",
    "node-cordoned",
    "node-unheard",
    "rule-forbids",
    "foreign-twice",
    "platform-differs",
    "firmware-missing",
    "cpu-incompatible",
    "network-unavailable",
    "numa-node-full",
    "host-device-short",
    "pool-unknown",
    "pool-faulty",
    "memory-short",
    "pool-full",
    "group-apart",
)


def is_state_current(*, is_local: bool, is_unresponsive: bool, is_cut_off: bool) -> bool:
    """Whether the database has the current state of a node and its VMs, not only the last known one.

    ``is_local``: the node is the one that answers. ``is_unresponsive``: the leader cannot reach the node, or its
    reports are missing. ``is_cut_off``: the answering node itself gets no new data.
    """
    return is_local or not (is_unresponsive or is_cut_off)


class Candidate(msgspec.Struct, frozen=True, kw_only=True):
    """A node that may get the VM.

    ``unschedulable`` is the reason why it gets no new VMs, or None. ``unreachable_ms`` is the time since the leader
    lost the connection, or -1. ``pool`` is None before the node has reported the requested pool.
    ``reserve_bytes`` is kept for the host, and ``failover_bytes`` for the VMs that it would take over.
    """

    id: str
    name: str
    domain: str = ""
    memory_bytes: int  # with its overcommit
    reserve_bytes: int = 0
    provisioned_bytes: int = 0
    idle_huge_bytes: int = 0
    failover_bytes: int = 0
    busy_level: int = 0  # 0: quiet or not known; 1: busy; 2: short of processor time or memory
    firmwares: tuple[str, ...] = ()
    unschedulable: PlacementMessage | None = None
    report_age_ms: int = 0
    unreachable_ms: int = -1
    pool: PoolSpace | None = None
    group_members: GroupMembers = GroupMembers()

    @property
    def failure_domain(self) -> str:
        """The failure domain of the node. A node without one counts as a domain of its own."""
        return f"domain {self.domain}" if self.domain else f"node {self.id}"


def choose_node(request: PlacementRequest, candidates: tuple[Candidate, ...]) -> PlacementResult:
    """Choose the node for a VM.

    Of the nodes that can take it, the best one has the fewest VMs of its anti-affinity group in the failure domain,
    then on the node itself, then no shortage, then the smallest share of provisioned memory, then the lowest id.
    Nodes that the request avoids come last, and before them those that placement rules speak against.
    """
    fitting: list[Candidate] = []
    rejected: list[CandidateResult] = []
    for candidate in sorted(candidates, key=lambda candidate: candidate.id):
        code, message = _failed_filter(request, candidate)
        if code:
            rejected.append(candidate_result(candidate.id, candidate.name, code, message))
        else:
            fitting.append(candidate)
    members = Counter[str]()  # VMs of the group, by failure domain
    for candidate in candidates:
        members[candidate.failure_domain] += len(candidate.group_members.names)
    fitting.sort(
        key=lambda candidate: (
            candidate.id in request.avoided,
            request.unwanted.get(candidate.id, (0,))[0],
            members[candidate.failure_domain],
            len(candidate.group_members.names),
            candidate.busy_level > 1,
            _memory_share(request, candidate) + _BUSY_SHARE * candidate.busy_level,
            candidate.id,
        )
    )
    results = []
    for rank, candidate in enumerate(fitting):
        message = None
        if rank < MAX_REASONS:
            message = _score_reason(request, candidate, rank, len(fitting), members[candidate.failure_domain])
        results.append(candidate_result(candidate.id, candidate.name, "", message))
    return PlacementResult(fitting[0].id if fitting else "", (*results, *rejected))


def main_reason(results: tuple[CandidateResult, ...]) -> str:
    """Return the error code for a VM that no node can take: the latest filter that any node has reached."""
    codes = {result.code for result in results}
    return next(code for code in reversed(FILTERS) if code in codes)


def summarize(results: tuple[CandidateResult, ...]) -> tuple[CandidateResult, ...]:
    """The first ``MAX_REASONS`` results, and counts of the others by reason."""
    counts = Counter(result.code for result in results[MAX_REASONS:])
    more = [
        candidate_result("", "", "", PlacementMessage(f"more-{code or 'fit'}", {"count": counts[code]}))
        for code in ("", *FILTERS)
        if counts[code]
    ]
    return (*results[:MAX_REASONS], *more)


def explain(results: tuple[CandidateResult, ...]) -> Message:
    """Return the reasons of all nodes as one message."""
    return clauses(map(_explain_result, summarize(results)))


def _explain_result(result: CandidateResult) -> Message | str:
    reason = PlacementMessage(result.message_code, result.values).message if result.message_code else result.text
    return phrase("node {node} {reason}", node=result.name, reason=reason) if result.node else reason


def _failed_filter(request: PlacementRequest, node: Candidate) -> tuple[str, PlacementMessage | None]:
    """Code and message of the first filter that the node fails; "" and None when it passes all of them."""
    if refusal := _failed_choice(request, node):
        return refusal
    if node.unschedulable is not None:
        return "node-cordoned", node.unschedulable
    if node.unreachable_ms >= 0:
        return "node-unheard", _duration_message("away", node.unreachable_ms)
    if node.report_age_ms > REPORT_TIMEOUT_MS:
        return "node-unheard", _duration_message("silent", node.report_age_ms)
    if node.firmwares and request.firmware not in node.firmwares:
        return "firmware-missing", PlacementMessage("firmware", {"firmware": request.firmware.upper()})
    return request.excluded.get(node.id) or _failed_capacity_filter(request, node)


def _failed_choice(request: PlacementRequest, node: Candidate) -> tuple[str, PlacementMessage] | None:
    """Code and message if the request itself leaves the node out."""
    if request.node and node.id != request.node:
        return "elsewhere", PlacementMessage("elsewhere")
    if node.id == request.leaves:
        return "elsewhere", PlacementMessage("left")
    if request.locations and node.id not in request.located:
        return "outside-location", PlacementMessage("location", {"location": ", ".join(request.locations)})
    return None


def _failed_capacity_filter(request: PlacementRequest, node: Candidate) -> tuple[str, PlacementMessage | None]:
    pool = failed_pool_filter(request.pool, node.pool, request.disk_bytes)
    if pool and pool[0] != "pool-full":  # that filter comes after the one for memory
        return pool
    if node.id not in request.in_huge_pages and (shortage := _memory_shortage(request, node)):
        return "memory-short", shortage
    if pool:
        return pool
    if conflict := group_conflict(request.group, node.group_members, required=request.required):
        return "group-apart", conflict
    return "", None


def _memory_shortage(request: PlacementRequest, node: Candidate) -> PlacementMessage | None:
    """Return why a node lacks the memory for a VM, or None. The reserve is named if the VM would fit without it."""
    unused = node.memory_bytes - node.reserve_bytes - node.provisioned_bytes - node.idle_huge_bytes
    reserved = node.failover_bytes if request.reserved is None else request.reserved.get(node.id, 0)
    if request.memory_bytes <= unused - reserved:
        return None
    asked = format_size(request.memory_bytes)
    if request.memory_bytes > unused:
        return PlacementMessage("memory", {"free": format_size(max(unused, 0)), "asked": asked})
    free = format_size(max(unused - reserved, 0))
    return PlacementMessage("memory-reserved", {"free": free, "reserved": format_size(reserved), "asked": asked})


def group_conflict(group: str, members: GroupMembers, *, required: bool) -> PlacementMessage | None:
    """Return why a VM of an anti-affinity group may not share a node with these members, or None if it may."""
    if not members.names or not (required or members.is_exclusive):
        return None
    if members.are_copies:
        return PlacementMessage("group-standby", {"group": group, "name": members.names[0]})
    return _group(group, members.names)


def failed_pool_filter(name: str, pool: PoolSpace | None, disk_bytes: int) -> tuple[str, PlacementMessage] | None:
    """Code and message of the first filter that a pool of a node fails; None when it can take ``disk_bytes``."""
    if pool is None:
        return "pool-unknown", PlacementMessage("pool-unknown", {"pool": name})
    if pool.problem:
        return "pool-faulty", PlacementMessage("pool-faulty", {"pool": name, "why": pool.problem})
    if disk_bytes > pool.available_bytes:
        left, reserve = format_size(max(pool.available_bytes, 0)), format_size(pool.reserve_bytes)
        values: dict[str, str | int] = {
            "pool": name,
            "left": left,
            "reserve": reserve,
            "asked": format_size(disk_bytes),
        }
        return "pool-full", PlacementMessage("pool-full", values)
    return None


def _memory_share(request: PlacementRequest, node: Candidate) -> int:
    """Return the memory provisioned to a node's VMs, the new one included, in millionths of the node's memory."""
    return (node.provisioned_bytes + request.memory_bytes) * 1_000_000 // max(1, node.memory_bytes - node.reserve_bytes)


def _score_reason(request: PlacementRequest, node: Candidate, rank: int, count: int, members: int) -> PlacementMessage:
    """Why the node was chosen (``rank`` 0), or its score as an alternative. ``members`` is the number of VMs of the
    group in its failure domain."""
    if broken := request.unwanted.get(node.id, (0, None))[1]:
        return broken
    if rank and node.busy_level:
        return PlacementMessage("busy")
    values: dict[str, str | int] = {"share": _memory_share(request, node) // 10_000}
    code = "could" if rank else "asked" if request.node else "only" if count == 1 else "best"
    if code == "best":
        values["of"] = count
    if not request.group:
        return PlacementMessage(code, values)
    values |= {"group": request.group, "count": members}
    return (
        PlacementMessage(f"{code}-domain", values | {"domain": node.domain})
        if node.domain
        else PlacementMessage(f"{code}-node", values)
    )


def _group(group: str, names: tuple[str, ...]) -> PlacementMessage:
    values: dict[str, str | int] = {"group": group, "names": ", ".join(names[:3])}
    return (
        PlacementMessage("group-more", values | {"more": len(names) - 3})
        if len(names) > 3
        else PlacementMessage("group", values)
    )


def _duration_message(code: str, ms: int) -> PlacementMessage:
    minutes = ms // 60_000
    if not minutes:
        return PlacementMessage(f"{code}-s", {"count": ms // 1000})
    return (
        PlacementMessage(f"{code}-min", {"count": minutes})
        if minutes < 120
        else PlacementMessage(f"{code}-h", {"count": minutes // 60})
    )
