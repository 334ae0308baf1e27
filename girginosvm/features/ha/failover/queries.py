"""Which VMs are protected, what would happen after a failure, and what has happened."""

from __future__ import annotations

from collections import Counter
from functools import cache, partial
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import AgentRequest, ListQuery, Query, action
from girginosvm.core.errors import Invalid, NotFound, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.vm_types import VmOnHost
from girginosvm.core.parsing.units import parse_duration_s
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor.compatibility import lacks_to_continue
from girginosvm.features.cluster.processor.ignored_features import needed_processor
from girginosvm.features.ha.drill.proof_responses import describe_proofs
from girginosvm.features.ha.failover import responses
from girginosvm.features.ha.failover.decision import FailoverFacts, decide, obstacles
from girginosvm.features.ha.failover.facts import (
    FLAP_WINDOW_MS,
    VMS_SQL,
    load_facts,
    load_vm,
    memory_taken_first,
    recent_failovers,
)
from girginosvm.features.ha.failover.records import StoredDecision, WatchedVm
from girginosvm.features.ha.failover.timing import expected_times, times_with
from girginosvm.features.ha.guest_probe import service as guest_probes
from girginosvm.features.ha.planned_move import failback_service as failback
from girginosvm.features.replication.firmware import tpm_service as tpm
from girginosvm.features.replication.firmware import uefi_service as uefi
from girginosvm.features.replication.liveness.service import gap_warnings
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.protection.failover_policy import Policy, dead_after_ms, lease_wait_ms, load_policy
from girginosvm.features.replication.protection.service import NODES, PREPARED_VMS, REPORTS, SHARED_VMS
from girginosvm.features.replication.protection.wish_status import reason_to_wait
from girginosvm.features.replication.replica.replacement import replace_after_s
from girginosvm.features.replication.shared_disks.service import old_qemu_risk
from girginosvm.features.shared import activity
from girginosvm.features.shared.needed_copies import needed_node
from girginosvm.features.shared.timestamps import readable_time, rfc3339
from girginosvm.features.vm.migration.evacuation import lacks_uplink
from girginosvm.features.vm.pause.records import is_hibernated
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader

_PREPARED: Final = f"{VMS_SQL} WHERE vm.id IN ({PREPARED_VMS})"
_UNREPLICATED: Final = f"SELECT count(*) FROM vm WHERE power = 'on' AND doomed = '' AND id NOT IN ({PREPARED_VMS})"
_WAITING: Final = f"{_UNREPLICATED} AND id IN ({wishes.WANTED_VMS})"
# VMs on shared pools whose protection has ended, while a node has yet to clean up. That node may be gone for long.
_ENDED: Final = f"{SHARED_VMS} AND NOT EXISTS (SELECT 1 FROM {NODES} n WHERE n.vm = replica_set.vm)"
# Running VMs without protection come first, and stopped VMs last.
_ALL: Final = f"""SELECT *, iif(running, protected, 2) || name AS urgency,
prepared AND id NOT IN ({_ENDED}) AS is_still_prepared FROM ({VMS_SQL}
WHERE vm.doomed = '' AND NOT {activity.has_work("vm.id", activity.RESTORE_TEST)})"""
_FLAPPING: Final = (
    f"{_PREPARED} AND (h.held_until_ms > ? OR EXISTS (SELECT 1 FROM ha_decision d WHERE d.vm = vm.id "
    "AND action = 'failover' AND d.at_ms > max(?, ifnull(h.counted_from_ms, 0)))) "
    f"OR vm.id IN ({guest_probes.FLAPPING_SQL})"
)
_VM_COLUMNS: Final = {"id": "id", "vm": "name", "node": "node_name", "standby": "standby_name", "priority": "priority"}
_DECISIONS: Final = "SELECT *, printf('%010d', number) AS id FROM ha_decision"
_DECISION_COLUMNS: Final = {
    "id": "id",
    "vm": "name",
    "vm_id": "vm",
    "node": "node",
    "standby": "standby",
    "action": "action",
}


def _time(at_ms: int) -> str:
    return rfc3339(at_ms) if at_ms else ""


def with_cause(reader: Reader, row: WatchedVm, reason: Message) -> Message:
    """Replace the reason "no lease" by the problem that the VM's node has reported about its disks, if there is one.

    A VM without protection usually lacks its lease, so that reason is only the default.
    """
    sql = f"SELECT problem FROM {REPORTS} WHERE vm = ? AND node = ? AND problem <> ''"
    report = reader.one(sql, (row.id, row.node)) if reason.code == "ha.no-lease" else None
    return message("ha.problem", node=row.node_name, why=report["problem"]) if report else reason


def _replacement_warnings(reader: Reader, row: WatchedVm) -> list[Message]:
    reasons = reader.column("SELECT reason FROM reprotection_hold WHERE vm = ?", (row.id,))
    return [message("ha.no-replacement", why=[msgspec.json.decode(reason, type=Message)]) for reason in reasons]


def _migration_warnings(reader: Reader, row: WatchedVm) -> list[Message]:
    guest, standby = needed_processor(reader, get_vm(reader, row.id)), host_processor(reader, row.standby)
    if guest and standby and lacks_to_continue(standby, guest):
        return [message("ha.no-migration", standby=row.standby_name)]
    return []


def _domain_warnings(reader: Reader, row: WatchedVm) -> list[Message]:
    domain = reader.value(
        "SELECT domain FROM node_domain WHERE node IN (?, ?) GROUP BY domain HAVING count(*) = 2",
        (row.node, row.standby),
    )
    return [message("ha.same-domain", standby=row.standby_name, domain=domain)] if domain else []


def _qemu_warnings(reader: Reader, row: WatchedVm, facts: FailoverFacts) -> list[Message]:
    """While the safeguard ``nfs-qemu`` is on, the risk is an obstacle instead."""
    risk = old_qemu_risk(reader, row.id) if facts.shared_pools else None
    return [message("ha.old-qemu", why=[risk])] if risk and risk != facts.fence_obstacle else []


def _uplink_warnings(reader: Reader, row: WatchedVm) -> list[Message]:
    return [message("ha.no-uplink", standby=row.standby_name)] if lacks_uplink(reader, row.id, row.standby) else []


def all_protections(reader: Reader) -> list[responses.Protection]:
    """The protection of each prepared VM."""
    return _protections(reader, reader.load(WatchedVm, _PREPARED + " ORDER BY vm.id"))


def protections_of(reader: Reader, vms: list[str]) -> list[responses.Protection]:
    """The protection of the VMs with these IDs."""
    return _protections(reader, [load_vm(reader, vm) for vm in vms])


def protection_of(reader: Reader, vm: str) -> responses.Protection:
    """The protection of one VM. Raises NotFound."""
    return _protections(reader, [_load_vm(reader, vm)])[0]


def _protections(reader: Reader, rows: list[WatchedVm]) -> list[responses.Protection]:
    policy, now_ms = load_policy(reader), reader.log_time_ms
    taken_first = cache(partial(memory_taken_first, reader))
    gaps = gap_warnings(reader)
    items = []
    for row in rows:
        if not row.prepared or (not row.standby and reader.one(f"{_ENDED} AND vm = ?", (row.id,))):
            items.append(_without_standby(reader, row))
            continue
        facts = load_facts(reader, row, now_ms, taken_bytes=taken_first(row.node, row.standby).get(row.id, 0))
        reasons = [with_cause(reader, row, reason) for reason in obstacles(facts, policy)]
        if waits := reason_to_wait(reader, row.id, row.node):
            reasons = [waits]
        degraded = (
            [message("ha.degraded", node=facts.node, standby=facts.standby)] if needed_node(reader, row.id) else []
        )
        warnings = [
            *degraded,
            *uefi.standby_warnings(reader, row.id, row.standby_name),
            *tpm.standby_warnings(reader, row.id, row.standby_name),
            *_migration_warnings(reader, row),
            *gaps,
            *_replacement_warnings(reader, row),
            *_domain_warnings(reader, row),
            *_uplink_warnings(reader, row),
            *_qemu_warnings(reader, row, facts),
        ]
        times = None if reasons else expected_times(reader, row.id)
        proofs, drills = describe_proofs(reader, row.id)
        states = {
            "paused": facts.paused,
            "held": facts.held,
            "degraded": degraded,
            "stopped": not facts.running,
            "unprotected": reasons,
        }
        items.append(
            responses.Protection(
                id=row.id,
                vm=row.name,
                node=facts.node,
                standby=facts.standby,
                state=next((state for state, applies in states.items() if applies), "protected"),
                detail="; ".join(reason.text for reason in (*reasons, *warnings)),
                messages=reasons,
                warnings=warnings,
                former_node=failback.former_node(reader, row.id),
                failback=failback.is_automatic(reader, row.id),
                starts_after_ms=times.start_ms if times else None,
                network_after_ms=times.network_ms if times else None,
                priority=row.priority,
                failovers=recent_failovers(reader, row, now_ms),
                held_until=_time(row.held_until_ms if facts.held else 0),
                resets=guest_probes.recent_resets(reader, row.id),
                resets_held_until=_time(guest_probes.resets_held_until_ms(reader, row.id)),
                proofs=proofs,
                drills=drills,
                shared_pools=facts.shared_pools.split(", ") if facts.shared_pools else [],
                protect=wishes.is_wanted(reader, row.id),
            )
        )
    if not reader.viewpoint.cut_off:
        return items
    frozen = reader.viewpoint.host.frozen
    return [_while_cut_off(item, frozen.get(item.id)) for item in items]


def _without_standby(reader: Reader, row: WatchedVm) -> responses.Protection:
    """Return the row of a VM that is not to be protected, or waits for a standby node."""
    reason = reason_to_wait(reader, row.id, row.node) or message("ha.not-wanted")
    proofs, drills = describe_proofs(reader, row.id)
    return responses.Protection(
        id=row.id,
        vm=row.name,
        node=row.node_name,
        standby="",
        state="unprotected" if row.running else "stopped",
        detail=reason.text,
        messages=[reason],
        priority=0,
        failovers=0,
        held_until="",
        resets=guest_probes.recent_resets(reader, row.id),
        resets_held_until=_time(guest_probes.resets_held_until_ms(reader, row.id)),
        proofs=proofs,
        drills=drills,
        protect=wishes.is_wanted(reader, row.id),
        prepared=False,
    )


def _while_cut_off(item: responses.Protection, frozen: VmOnHost | None) -> responses.Protection:
    """Replace the stored protection of a VM by what this node knows without the cluster."""
    reasons = [message("ha.unknown")]
    if frozen:
        reasons.insert(0, message("ha.frozen", since=readable_time(frozen.frozen_since_ms), standby=item.standby))
    return msgspec.structs.replace(
        item,
        state="frozen" if frozen else "unknown",
        detail=reasons[0].text,
        messages=reasons,
        warnings=[],
        starts_after_ms=None,
        network_after_ms=None,
    )


def _list_protections(reader: Reader, request: ListQuery, sql: str, *params: int) -> responses.Protections:
    columns = _VM_COLUMNS | ({"urgency": "urgency", "prepared": "is_still_prepared"} if sql == _ALL else {})
    rows, cursor = load_page(WatchedVm, reader, sql, columns, request, sql_params=params)
    items = [_with_hibernation(reader, item) for item in _protections(reader, rows)]
    return responses.Protections(items, cursor, reader.applied_index)


def _with_hibernation(reader: Reader, item: responses.Protection) -> responses.Protection:
    """A failover treats a hibernated VM as a stopped one, but a list calls it what the list of VMs does."""
    if item.state != "stopped" or not reader.has_table("vm_hibernation") or not is_hibernated(reader, item.id):
        return item
    reasons = [message("ha.hibernated") if each.code == "ha.stopped" else each for each in item.messages]
    detail = "; ".join(each.text for each in (*reasons, *item.warnings))
    return msgspec.structs.replace(item, state="hibernated", detail=detail, messages=reasons)


def _load_vm(reader: Reader, vm: str) -> WatchedVm:
    if reader.level < 2:
        raise NotFound("not-replicated", phrase("no VM has replicated disks before all nodes are upgraded"))
    return load_vm(reader, vm)


def _present_reason(reader: Reader, facts: FailoverFacts, policy: Policy) -> Message:
    """From feature level 3 on, connected disks do not keep a VM on a host whose programs hang."""
    reason = decide(facts, policy).reason
    if reason.code != "ha.connected" or reader.level < 3 or obstacles(facts, policy):
        return reason
    return message("ha.may-hang", node=facts.node, standby=facts.standby, stale_after_s=policy.stale_after_s)


def _recorded_decision(row: StoredDecision) -> responses.RecordedDecision:
    reason = msgspec.json.decode(row.reason, type=Message)
    return responses.RecordedDecision(
        id=f"{row.number:010d}",
        vm=row.name,
        vm_id=row.vm,
        node=row.node,
        standby=row.standby,
        action=row.action,
        text=reason.text,
        message=reason,
        contact_at=_time(row.contact_at_ms),
        unreachable_at=_time(row.unreachable_at_ms),
        at=_time(row.at_ms),
        promoted_at=_time(row.promoted_at_ms),
        running_at=_time(row.running_at_ms),
        network_open_at=_time(row.opened_at_ms),
        facts=msgspec.json.decode(row.facts, type=FailoverFacts),
    )


@action(
    "GET /v1/ha/vms",
    cli="ha status",
    permission="ha.read",
    summary="List which VMs are protected against the failure of their host",
    response=responses.Protections,
)
class ListProtections(ListQuery, frozen=True, kw_only=True):
    """For each VM that would not be taken over now, it says why. A terminal shows all VMs, the unprotected first.
    Without --all, piped and JSON output contain only the VMs that have a standby node."""

    all: Annotated[bool, field("Also list the VMs without a standby node, the unprotected first.")] = False

    def fetch(self, reader: Reader) -> responses.Protections:
        if self.all:
            return _list_protections(reader, msgspec.structs.replace(self, sort=self.sort or "urgency"), _ALL)
        return _list_protections(reader, self, _PREPARED)


@action(
    "GET /v1/admin/ha/vm/flaps",
    cli="ha flaps",
    permission="ha.read",
    summary="List the VMs that have failed over or were reset in the last hour, or are on hold",
    response=responses.Protections,
)
class ListFlaps(ListQuery, frozen=True, kw_only=True):
    """A VM that fails over too often, or whose guest hangs too often, is put on hold. `ha set --end-hold` ends that."""

    def fetch(self, reader: Reader) -> responses.Protections:
        times_ms = (reader.log_time_ms, reader.log_time_ms - FLAP_WINDOW_MS)
        return _list_protections(reader, self, _FLAPPING, *times_ms, *times_ms)


@action(
    "POST /v1/admin/ha/vm/{vm}/drill",
    cli="ha drill",
    permission="ha.read",
    summary="Check whether a VM would be taken over if its host failed now",
    response=responses.Drill,
)
class DrillFailover(Query, frozen=True, kw_only=True):
    """Changes nothing. It checks the conditions of a real failover, and lists all that are not met.

    In place of a VM, --node NODE and --domain DOMAIN check the failure of all their VMs; see `ha what-if`."""

    vm: VmRef

    def fetch(self, reader: Reader) -> responses.Drill:
        item = protection_of(reader, self.vm)
        times = expected_times(reader, self.vm)
        return responses.Drill(
            vm=item.vm,
            node=item.node,
            standby=item.standby,
            would_fail_over=not item.messages,
            obstacles=[reason.text for reason in item.messages],
            warnings=[warning.text for warning in item.warnings],
            expected_s=None if item.messages else -(-times.start_ms // 1000),
            expected="" if item.messages else times.text,
        )


@action(
    "GET /v1/vms/{vm}/ha/explanation",
    cli="ha explain",
    permission="ha.read",
    summary="Show why a VM is taken over, or why not",
    response=responses.Explanation,
)
class ExplainFailover(Query, frozen=True, kw_only=True):
    """Shows what the cluster would decide now, with all facts behind that decision, and the last recorded decision."""

    vm: VmRef

    def fetch(self, reader: Reader) -> responses.Explanation:
        row, policy = _load_vm(reader, self.vm), load_policy(reader)
        (item,) = _protections(reader, [row])
        facts = load_facts(reader, row, reader.log_time_ms)
        if not row.standby:
            facts = msgspec.structs.replace(facts, standby_online=False)
        is_outdated = reader.viewpoint.cut_off
        # The standby node alone knows the lease, and would have taken over at its end.
        if facts.protected and not is_outdated:
            facts = msgspec.structs.replace(facts, lease_left_ms=policy.stale_after_s * 1000)
        last = reader.load_one(StoredDecision, _DECISIONS + " WHERE vm = ? ORDER BY number DESC LIMIT 1", (self.vm,))
        return responses.Explanation(
            vm=item.vm,
            state=item.state,
            decision=item.detail if is_outdated else _present_reason(reader, facts, policy).text,
            obstacles=[reason.text for reason in item.messages],
            last_decision=_recorded_decision(last).text if last else "",
            last_decision_at=_time(last.at_ms if last else 0),
            facts=facts,
            outdated=is_outdated,
        )


@action(
    "GET /v1/ha/history",
    cli="ha history",
    permission="ha.read",
    summary="List the decisions about failovers, the newest first",
    response=responses.RecordedDecisions,
    examples=("girginosvm ha status --history --limit 200", "girginosvm ha status --history --filter vm=web01 -f yaml"),
)
class ListDecisions(ListQuery, frozen=True, kw_only=True):
    """Includes the decisions to do nothing. JSON and YAML output also contain the facts and timelines. The last 10,000
    are kept."""

    def fetch(self, reader: Reader) -> responses.RecordedDecisions:
        request = msgspec.structs.replace(self, sort=self.sort or "-id")
        rows, cursor = load_page(StoredDecision, reader, _DECISIONS, _DECISION_COLUMNS, request)
        return responses.RecordedDecisions([_recorded_decision(row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/ha/summary",
    cli="ha summary",
    permission="ha.read",
    summary="Show whether automatic failover is on, and what it has done",
    response=responses.HaSummary,
    examples=("girginosvm ha status --summary --last 1h",),
)
class SummarizeHa(Query, frozen=True, kw_only=True):
    """The settings of the cluster, the number of protected VMs, and the failovers of a period."""

    window: Annotated[
        str,
        field(
            "The period up to now, such as 30m, 1h or 7d.",
            duration="hours",
            flag="last",
            former_flag="window",
            max_length=32,
        ),
    ] = "24h"

    def fetch(self, reader: Reader) -> responses.HaSummary:
        try:
            window_s = parse_duration_s(self.window)
        except ValueError as error:
            raise Invalid("query-invalid", str(error), errors=(field_error("/window", str(error)),)) from error
        if reader.level < 2:
            return responses.HaSummary(window_s=window_s, **msgspec.structs.asdict(Policy()))
        switch = reader.all("SELECT * FROM ha_policy WHERE id = 1")[0]
        states = Counter(item.state for item in all_protections(reader))
        rows = reader.all(
            "SELECT vm, action, running_at_ms - contact_at_ms AS outage_ms FROM ha_decision "
            "WHERE action IN ('hold', 'failover') AND at_ms > ? AND facts ->> 'running' ORDER BY number",
            (reader.log_time_ms - window_s * 1000,),
        )
        outages_ms = [row["outage_ms"] for row in rows if row["action"] == "failover"]
        return responses.HaSummary(
            switched_at=_time(switch["switched_at_ms"]),
            switched_by=switch["switched_by"],
            replicated_vms=states.total(),
            protected_vms=states["protected"],
            unprotected_vms=states.total() - states["protected"] - states["stopped"] - states["unknown"],
            unknown_vms=states["unknown"],
            unreplicated_vms=reader.value(_UNREPLICATED),
            waiting_vms=reader.value(_WAITING),
            window_s=window_s,
            failovers=len(outages_ms),
            vms_not_started=len({row["vm"] for row in rows if row["action"] == "hold"}),
            longest_outage_ms=max([0, *outages_ms]),
            replace_after_s=replace_after_s(reader),
            dead_after_ms=dead_after_ms(reader),
            lease_wait_ms=lease_wait_ms(reader),
            network_after_ms=times_with(reader).network_ms,
            **msgspec.structs.asdict(load_policy(reader)),
        )


@action(
    "GET /v1/replicas/checks",
    permission="replica.report",
    summary="Ask a node which of its copies are up to date",
    audit="",
    response=responses.CheckedCopies,
)
class CheckCopies(AgentRequest, frozen=True, kw_only=True):
    """The node reads the present state from DRBD, so the answer includes a disk error that it has yet to report."""
