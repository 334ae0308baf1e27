"""What is left to do in the evacuation of a node: where each VM is, which cannot move and why, and the time left."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.errors import ErrorInfo, Problem
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.guests.pauses import pause_kind
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import explain, main_reason, summarize
from girginosvm.features.cluster.node.placement_types import CandidateResult, GroupMembers
from girginosvm.features.shared import activity
from girginosvm.features.shared.host_turns import keeps_stopped_vms
from girginosvm.features.shared.needed_copies import DependentVm, vms_that_need
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.vm.migration.automatic.plan import duration_ms, recent_failure
from girginosvm.features.vm.migration.evacuation import is_evacuated, lacks_uplink
from girginosvm.features.vm.migration.former_files.plan import count_staying, plan_files
from girginosvm.features.vm.migration.handover import can_hand_over, moves_offline
from girginosvm.features.vm.migration.planning.addresses import address_conflict
from girginosvm.features.vm.migration.planning.checks import require_ready
from girginosvm.features.vm.migration.planning.companions import PlannedMoves, companions_of
from girginosvm.features.vm.migration.planning.space import space_needed
from girginosvm.features.vm.migration.planning.target_choice import group_members, migration_request
from girginosvm.features.vm.migration.planning.way_back import rule_obstacle
from girginosvm.features.vm.pause.records import is_hibernated, runs_or_rests
from girginosvm.features.vm.vm.records import UnmanagedVm, Vm
from girginosvm.features.vm.vm.responses import PlacementReason
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_MAX_LISTED: Final = 1000
_VMS: Final = f"""SELECT vm.*, ifnull(f.state, '') AS found_state, ifnull(f.reason, '') AS found_reason,
  ifnull(place.name, '') AS place,
  ifnull(m.target, '') AS target, ifnull(target.name, '') AS target_name, ifnull(f.problem, '') AS problem FROM vm
  LEFT JOIN vm_found f ON f.vm = vm.id LEFT JOIN node place ON place.id = vm.node
  LEFT JOIN vm_migration m ON m.vm = vm.id LEFT JOIN node target ON target.id = m.target
  WHERE {{condition}} ORDER BY vm.memory_bytes, vm.id LIMIT {_MAX_LISTED}"""
_UNMANAGED: Final = f"""SELECT * FROM vm_foreign WHERE node = ? AND state IN ('running', 'paused')
  AND NOT EXISTS (SELECT 1 FROM vm WHERE vm.id = vm_foreign.id) ORDER BY name, id LIMIT {_MAX_LISTED}"""
# States in which a VM has no process on its host.
_OFF: Final = ("", "stopped", "crashed", "gone")
# This counts all VMs of a node, also those beyond the limit of the list.
_COUNTS: Final = f"""SELECT count(*) AS remaining, ifnull(sum(ifnull(f.state, '') NOT IN {_OFF}), 0) AS running
  FROM vm LEFT JOIN vm_found f ON f.vm = vm.id WHERE vm.node = ?"""


class _ListedVm(Vm, frozen=True, kw_only=True):
    """A row of ``_VMS``. ``target`` is the node that the VM is moving to, if any."""

    found_state: str
    found_reason: str
    place: str
    target: str
    target_name: str
    problem: str


class EvacuatedVm(msgspec.Struct, frozen=True, kw_only=True):
    """``state``: ``moving`` to another node, ``waiting`` to move, ``stays`` if it cannot move; ``arriving`` from
    another node; ``away`` if it has moved to another node and returns after the maintenance. ``other_node``: that node.

    ``detail`` is the reason, ``code`` its error code, and ``reasons`` has the reason for each node that cannot take the
    VM. ``retry_at``: when the VM is tried again after a failed migration. ``cause``: what a VM waits for besides its
    turn, that snapshots will stay behind, or why one with the code ``vm-off`` or ``vm-paused`` cannot move."""

    name: str
    id: str
    state: str
    detail: str
    other_node: str
    code: str
    reasons: list[PlacementReason]
    retry_at: str | None
    cause: ErrorInfo | None = None


class Evacuation(msgspec.Struct, frozen=True, kw_only=True):
    """``active``: the VMs move away. ``remaining``: VMs on the node, off ones included. ``running``: VMs that
    the host would end if it was switched off, unmanaged and arriving ones included, and those of other nodes that
    depend on their copy here. ``minutes_left``: by the speed of earlier migrations; null if there were none, or nothing
    can move."""

    node: str
    active: bool
    remaining: int
    running: int
    minutes_left: int | None
    items: list[EvacuatedVm]


class _Reason(msgspec.Struct, frozen=True, kw_only=True):
    """Why a VM is where it is; see ``EvacuatedVm``. ``code`` is set if it cannot move."""

    detail: str
    code: str = ""
    nodes: list[PlacementReason] = []
    retry_at: str | None = None
    cause: ErrorInfo | None = None
    message: Message | None = None  # ``detail``, for translation


@action(
    "GET /v1/nodes/{node}/evacuation",
    cli="node evacuation",
    permission="node.read",
    summary="Show which VMs are still on a node, and why",
    response=Evacuation,
    examples=("girginosvm node maintenance status h2", "girginosvm node maintenance status h2 --dry-run"),
)
class ShowEvacuation(Query, frozen=True, kw_only=True):
    """For a node in maintenance, or one that is prepared for shutdown. `node maintenance status --downtime` says
    whether its host may be switched off. VMs that have moved away are listed until they are back."""

    node: Annotated[NameOrId, field("Node.", resource="node")]
    preview: Annotated[
        bool, field("Show what would happen if the maintenance began now.", flag="dry-run", former_flag="preview")
    ] = False

    def fetch(self, reader: Reader) -> Evacuation:
        reason = _Reason(code="vm-unmanaged", detail="it is not managed by girginosvm")
        unmanaged = [_evacuated_vm(row, "stays", reason) for row in reader.load(UnmanagedVm, _UNMANAGED, (self.node,))]
        return self._describe(reader, unmanaged)

    @since(level=2, before=lambda query, reader, unmanaged: _without_migrations(reader, query.node, unmanaged))
    def _describe(self, reader: Reader, unmanaged: list[EvacuatedVm]) -> Evacuation:
        active = is_evacuated(reader, self.node)
        planner = _Planner(reader, vacated=self.node if self.preview else "")
        rows = reader.load(_ListedVm, _VMS.format(condition="vm.node = ?"), (self.node,))
        rows.sort(key=lambda row: row.found_state in _OFF)  # running VMs move first, and get the room
        kept = {row.id for row in rows if planner.moves_offline(row)} if keeps_stopped_vms(reader, self.node) else set()
        here = [_vm_here(planner, row, is_evacuated=(active or self.preview) and row.id not in kept) for row in rows]
        returns = not reader.one("SELECT 1 FROM node_cordon WHERE node = ? LIMIT 1", (self.node,))
        arriving = activity.vms_with(activity.arrival("?"))
        condition = f"vm.node <> ? AND vm.id IN (SELECT vm FROM vm_home WHERE node = ? UNION {arriving})"
        away_rows = reader.load(_ListedVm, _VMS.format(condition=condition), (self.node,) * 3)
        away = [_vm_elsewhere(planner, row, self.node, returns=returns) for row in away_rows]
        moving = [
            row
            for row, vm in zip([*rows, *away_rows], [*here, *away], strict=True)
            if vm.state in ("moving", "waiting", "arriving") or (vm.state == "away" and returns and not vm.code)
        ]
        dependent = [_dependent_vm(vm) for vm in vms_that_need(reader, self.node)]
        away = [vm for vm in away if all(vm.id != other.id for other in dependent)]
        counts = reader.all(_COUNTS, (self.node,))[0]
        return Evacuation(
            node=nodes.node_name(reader, self.node),
            active=active,
            remaining=counts["remaining"],
            running=counts["running"] + len(unmanaged) + len(dependent) + sum(vm.state == "arriving" for vm in away),
            minutes_left=_minutes_left(reader, self.node, moving),
            items=sorted([*here, *away, *unmanaged, *dependent], key=lambda vm: (vm.name, vm.id)),
        )


def count_vms_at_work(reader: Reader, node: str) -> int:
    """Return the number of VMs that have a guest on a node, unmanaged ones included, or that move from or to it."""
    own = f"SELECT vm.id FROM vm JOIN vm_found f ON f.vm = vm.id WHERE vm.node = ?1 AND f.state NOT IN {_OFF}"
    managed = f"SELECT count(*) FROM ({own} UNION SELECT vm FROM vm_migration WHERE ?1 IN (source, target))"
    return int(reader.value(managed, (node,))) + len(reader.all(_UNMANAGED, (node,)))


def _without_migrations(reader: Reader, node: str, unmanaged: list[EvacuatedVm]) -> Evacuation:
    rows = sorted(
        reader.load(_ListedVm, _VMS.format(condition="vm.node = ?"), (node,)), key=lambda vm: (vm.name, vm.id)
    )
    counts = reader.all(_COUNTS, (node,))[0]
    reason = _Reason(code="level-low", detail="VMs can move as soon as all nodes have been upgraded")
    return Evacuation(
        node=nodes.node_name(reader, node),
        active=False,
        remaining=counts["remaining"],
        running=counts["running"] + len(unmanaged),
        minutes_left=None,
        items=[*(_evacuated_vm(row, "stays", _power_obstacle(row) or reason) for row in rows), *unmanaged],
    )


def _vm_here(planner: _Planner, row: _ListedVm, *, is_evacuated: bool) -> EvacuatedVm:
    if row.target not in ("", row.node):
        return _evacuated_vm(row, "moving", _Reason(detail=f"to {row.target_name}"), other_node=row.target_name)
    reason = planner.power_obstacle(row)
    if reason is None and not is_evacuated:
        reason = _Reason(code="not-evacuated", detail="the node is not being evacuated")
    if reason is None and row.target:
        reason = _caused_by("vm-migrating", phrase("its disks are being copied on this node; it moves after that"))
    reason = reason or planner.place(row)
    if reason is None or not reason.code:
        return _evacuated_vm(row, "waiting", reason)
    if planner.moves_offline(row):  # this code tells clients that the VM does not end with the host
        detail = f"it is not running, and cannot move: {reason.detail}" if is_evacuated else "it is not running"
        cause = ErrorInfo(reason.code, reason.detail, reason.message) if is_evacuated else None
        reason = msgspec.structs.replace(reason, code="vm-off", detail=detail, cause=cause)
    return _evacuated_vm(row, "stays", reason)


def _caused_by(cause: str, text: Message, *, code: str = "") -> _Reason:
    return _Reason(code=code, detail=text.text, cause=ErrorInfo(cause, text.text, text))


def _vm_elsewhere(planner: _Planner, row: _ListedVm, node: str, *, returns: bool) -> EvacuatedVm:
    """Describe a VM that arrives from another node, or will return to ``node``. ``returns`` says that it may now."""
    place = row.place
    if row.target == node:
        return _evacuated_vm(row, "arriving", _Reason(detail=f"from {place}"), other_node=place)
    reason = planner.power_obstacle(row) or (planner.place(row, target=node) if returns and not row.target else None)
    return _evacuated_vm(
        row, "away", reason or _Reason(detail=f"on {place}, returns after the maintenance"), other_node=place
    )


def is_return_refused(reader: Reader, vm: str, node: str) -> bool:
    """Return whether `node maintenance status` shows an error for a VM that should return to ``node``, and not
    only a wait."""
    rows = reader.load(_ListedVm, _VMS.format(condition="vm.id = ?"), (vm,))
    return any(_vm_elsewhere(_Planner(reader), row, node, returns=True).code for row in rows)


def _dependent_vm(vm: DependentVm) -> EvacuatedVm:
    detail = f"it is on {vm.node_name}, whose copy of its disks is not up to date, and depends on the copy here"
    return _evacuated_vm(vm, "stays", _Reason(code="replica-needed", detail=detail), other_node=vm.node_name)


def _evacuated_vm(
    row: Vm | UnmanagedVm | DependentVm, state: str, reason: _Reason | None, *, other_node: str = ""
) -> EvacuatedVm:
    reason = reason or _Reason(detail="")
    return EvacuatedVm(
        name=row.name,
        id=row.id,
        state=state,
        other_node=other_node,
        detail=reason.detail,
        code=reason.code,
        reasons=reason.nodes,
        retry_at=reason.retry_at,
        cause=reason.cause,
    )


def _power_obstacle(row: _ListedVm) -> _Reason | None:
    if row.found_state in _OFF:
        return _Reason(code="vm-off", detail="it is not running")
    if row.power == "off" or row.deletion:
        return _Reason(code="vm-stopping", detail="it is being shut down")
    if row.found_state != "running":
        return _Reason(code="vm-paused", detail=f"its state is {row.found_state}")
    return None


def _explain_pause(reason: str) -> Message:
    if pause_kind(reason) == "chosen":
        return phrase("it is paused; it moves when you start or stop it")
    if pause_kind(reason) == "passing":
        return phrase("it is paused for a moment ({why}); it moves when it runs again", why=reason)
    return phrase("it is paused ({why}); it moves when it runs again, or when you stop it with --force", why=reason)


def _explain_state(row: _ListedVm) -> Message | None:
    """Return why a VM that is off or paused cannot move, and what lets it."""
    if row.deletion:
        return phrase("it is being deleted")
    if row.found_state not in _OFF:
        if row.problem:
            return phrase("it moves when it runs again, or when you stop it: {problem}", problem=row.problem)
        return _explain_pause(row.found_reason) if row.found_state == "paused" else None
    if row.problem:
        return phrase("it cannot start, and moves when you stop it: {problem}", problem=row.problem)
    return phrase("it is being created or started; it moves after that")


class _Planner:
    """Finds nodes for VMs one after the other, and remembers what the earlier ones will take there."""

    def __init__(self, reader: Reader, *, vacated: str = "") -> None:
        self._reader = reader
        self._planned = PlannedMoves(vacated=vacated)
        self._group_members: defaultdict[tuple[str, str, str], tuple[str, ...]] = defaultdict(tuple)

    def moves_offline(self, row: Vm) -> bool:
        """Return whether a VM is off, and moves by a copy of its files."""
        return not row.deletion and moves_offline(self._reader, row)

    def power_obstacle(self, row: _ListedVm) -> _Reason | None:
        """Return why a VM cannot move in its present state."""
        if row.power == "on" and not row.deletion and runs_or_rests(self._reader, row.id):
            return None
        if is_hibernated(self._reader, row.id) and not row.deletion:
            cause = phrase("it is hibernated; it moves when you start it, or discard its memory")
            return _caused_by("vm-off", cause, code="vm-off")
        moves_off = row.found_state in _OFF and not row.deletion and can_hand_over(self._reader, row)
        reason = None if moves_off or self.moves_offline(row) else _power_obstacle(row)
        if reason and reason.code != "vm-stopping" and (text := _explain_state(row)):
            return _caused_by(reason.code, text, code=reason.code)
        return reason

    def place(self, row: _ListedVm, *, target: str = "") -> _Reason | None:
        """Reserve a node for a VM. Returns why the VM cannot move, what it waits for (without a code), or None."""
        if node := self._planned.nodes.get(row.id):  # an earlier VM takes it along
            return self._remark(row, node, is_return=bool(target))
        try:
            request = migration_request(self._reader, row, target=target, planned=self._planned)
            needs = space_needed(self._reader, row, target=request.node)
            request, pools = with_space(self._reader, request, needs, self._planned.space)
        except Problem as problem:
            return _Reason(code=problem.code, detail=problem.detail, message=problem.detail_message)
        result = nodes.preview_placement(self._reader, request, pools, self._members(row), self._planned.memory)
        if not result.node:
            return _no_node(tuple(found for found in result.candidates if found.code != "elsewhere"))
        if reason := address_conflict(self._reader, row.id, result.node):
            return _Reason(code="address-taken", detail=str(reason))
        if target and lacks_uplink(self._reader, row.id, target):
            return _Reason(code="network-unavailable", detail="a network of the VM has no link on this node")
        if target and (why := rule_obstacle(self._reader, row.id, target)):
            return _caused_by("rule-forbids", why, code="rule-forbids")
        if failure := recent_failure(self._reader, row.id, is_return=bool(target)):
            return _Reason(code=failure.problem_code, detail=failure.problem, retry_at=rfc3339(failure.retry_at_ms))
        self._reserve(row, result.node, request.memory_bytes, needs)
        for other in companions_of(self._reader, row):
            self._reserve(other, result.node, other.memory_bytes, space_needed(self._reader, other, target=result.node))
        return self._remark(row, result.node, is_return=bool(target))

    def _reserve(self, row: Vm, node: str, memory_bytes: int, space: Counter[str]) -> None:
        self._planned.add(row.id, node, memory_bytes, space)
        if row.anti_affinity:
            self._group_members[row.project, row.anti_affinity, node] += (row.name,)

    def _remark(self, row: _ListedVm, node: str, *, is_return: bool) -> _Reason | None:
        warning = self._place_snapshots(row, node)
        return self._delay(row, node, is_return=is_return) or warning

    def _place_snapshots(self, row: Vm, target: str) -> _Reason | None:
        """Reserve the space for the former disks of a VM. Returns a warning if snapshots will stay behind."""
        files = plan_files(self._reader, row, target, taken=self._planned.space[target])
        for file in files:
            self._planned.space[target][file.pool] += file.size_bytes
        count = count_staying(self._reader, row, target, {file.path for file in files})
        text = phrase(
            "{count} of its snapshots stay on the old node; to revert to one of them, move the VM back", count=count
        )
        return _caused_by("snapshot-elsewhere", text) if count else None

    def _delay(self, row: _ListedVm, target: str, *, is_return: bool) -> _Reason | None:
        try:
            require_ready(self._reader, row, target)
        except Problem as wait:
            if row.problem and wait.code == "vm-busy":  # that does not end by itself
                text = phrase("the last request for the VM has failed: {problem}", problem=row.problem)
                return _Reason(code=wait.code, detail=text.text, message=text)
            return _Reason(detail=wait.detail, cause=ErrorInfo(wait.code, wait.detail, wait.detail_message))
        if is_return and activity.is_busy(self._reader, row.id, activity.BACKUP):
            return _caused_by("vm-busy", phrase("VM {name} is being backed up", name=row.name))
        return None

    def _members(self, row: Vm) -> dict[str, GroupMembers]:
        members = group_members(self._reader, row, vacated=self._planned.vacated)
        for (project, group, node), names in self._group_members.items():
            if (project, group) == (row.project, row.anti_affinity):
                others = members.get(node, GroupMembers())
                is_exclusive = others.is_exclusive or not row.anti_affinity_soft
                members[node] = GroupMembers((*others.names, *names), is_exclusive)
        return members


def _no_node(candidates: tuple[CandidateResult, ...]) -> _Reason:
    if not candidates:
        return _Reason(code="no-other-node", detail="the cluster has no other node for VMs")
    reasons = [
        PlacementReason(result.name, result.text, result.message_code, result.values)
        for result in summarize(candidates)
    ]
    return _Reason(code=main_reason(candidates), detail=explain(candidates).text, nodes=reasons)


def _minutes_left(reader: Reader, node: str, rows: list[_ListedVm]) -> int | None:
    """Estimate the minutes that these VMs need to move, from their memory and the speed of the last migrations."""
    earlier = reader.all(
        "SELECT sum(memory_bytes) AS bytes, sum(finished_at_ms - o.created_at_ms) AS ms FROM (SELECT * FROM operation "
        "WHERE kind = 'vm.migrate' AND state = 'done' ORDER BY created_index DESC, id LIMIT 20) o "
        "JOIN vm ON vm.id = o.subject_id"
    )[0]
    if not rows or not earlier["bytes"]:
        return None
    left_ms = duration_ms(reader, node, sum(row.memory_bytes for row in rows) * earlier["ms"] // earlier["bytes"])
    return int(left_ms // 60_000) + 1
