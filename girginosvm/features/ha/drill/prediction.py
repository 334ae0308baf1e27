"""Predicts what the failure of some nodes would do to each VM. It asks the rules of a real failover."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from functools import cache, partial
from itertools import count

import msgspec

from girginosvm.core.errors import NoQuorum
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership.votes import Votes, count_votes, reported_voters
from girginosvm.features.cluster.node.placement import group_conflict
from girginosvm.features.cluster.node.placement_types import GroupMembers
from girginosvm.features.ha.drill.plan import why_no_standby
from girginosvm.features.ha.drill.responses import Outcome, VmOutcome
from girginosvm.features.ha.failover.decision import FailoverFacts, obstacles
from girginosvm.features.ha.failover.facts import VMS_SQL, load_facts
from girginosvm.features.ha.failover.queries import with_cause
from girginosvm.features.ha.failover.records import WatchedVm
from girginosvm.features.ha.failover.timing import expected_times
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.shared.needed_copies import IS_NEEDED
from girginosvm.features.vm.placement_rule.loading import whole_book
from girginosvm.features.vm.placement_rule.service import failover_obstacle
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record


class _GroupMember(Record, frozen=True, kw_only=True):
    id: str
    project: str
    anti_affinity: str
    anti_affinity_soft: bool


class _Arrivals:
    """What the VMs that have failed over so far have taken on their standby nodes."""

    def __init__(self) -> None:
        self.memory: Counter[str] = Counter()
        self.groups: defaultdict[tuple[str, str, str], GroupMembers] = defaultdict(GroupMembers)
        self.addresses: set[tuple[str, str]] = set()


class Predictor:
    """Reads the state once, and then answers for any set of failed nodes."""

    def __init__(self, reader: Reader) -> None:
        self._reader, self._policy, self._votes = reader, load_policy(reader), count_votes(reader)
        self._voters = frozenset(reported_voters(reader) or reader.column("SELECT id FROM member ORDER BY id"))
        self._vms_by_node: defaultdict[str, list[WatchedVm]] = defaultdict(list)
        self._vms_by_standby: defaultdict[str, list[WatchedVm]] = defaultdict(list)
        for row in reader.load(WatchedVm, VMS_SQL + " ORDER BY vm.id"):
            self._vms_by_node[row.node].append(row)
            self._vms_by_standby[row.standby].append(row)
        self._dependent = frozenset(reader.column(f"SELECT vm FROM replica WHERE {IS_NEEDED} ORDER BY vm, node"))
        on_shared_pools = "SELECT d.vm FROM shared_pool s CROSS JOIN vm_disk d ON d.pool = s.pool ORDER BY d.vm, d.n"
        self._shared = frozenset(reader.column(on_shared_pools))
        members = reader.load(_GroupMember, "SELECT * FROM vm WHERE anti_affinity <> '' ORDER BY id")
        self._groups = {member.id: member for member in members}
        self._addresses: defaultdict[str, list[str]] = defaultdict(list)
        for nic in reader.all("SELECT vm, network, address FROM lease ORDER BY network, address, mac"):
            self._addresses[nic["vm"]].append(f"{nic['network']} {nic['address']}")
        self._rules = whole_book(reader)
        self._facts = cache(partial(load_facts, reader, now_ms=reader.log_time_ms))
        self._times = cache(partial(expected_times, reader))

    def votes_without(self, failed: frozenset[str]) -> Votes:
        """Return the votes of the cluster after the failure of these nodes. A node that is cut off counts on none."""
        gone = self._voters if self._reader.viewpoint.cut_off else failed & self._voters
        return Votes(self._votes.count, tuple(sorted({*self._votes.absent, *gone})))

    def outcomes(self, failed: frozenset[str]) -> list[VmOutcome]:
        """Return the outcome for each VM that runs on one of these nodes, or has its other copy there."""
        has_quorum = self.votes_without(failed).has_quorum
        lost = sorted((row for node in failed for row in self._vms_by_node[node]), key=lambda r: (-r.priority, r.id))
        result = [_outcome(row, "stopped", message("ha.stopped")) for row in lost if not row.running]
        result += [
            _outcome(row, "stays-off", self._why_no_standby(row)) for row in lost if row.running and not row.standby
        ]
        replicated = [row for row in lost if row.running and row.standby]
        if has_quorum:
            result += self._with_broken_rules(replicated, failed)
        else:
            result += [_outcome(row, "stays-off", message("ha.no-quorum")) for row in replicated]
        for node in sorted(failed):
            others = (row for row in self._vms_by_standby[node] if row.node not in failed and row.running)
            result += [self._without_standby(row, has_quorum=has_quorum) for row in others]
        return result

    def _why_no_standby(self, row: WatchedVm) -> Message:
        return why_no_standby(self._reader, row.id) if row.id in self._shared else message("ha.not-replicated")

    def _without_standby(self, row: WatchedVm, *, has_quorum: bool) -> VmOutcome:
        if row.unreachable_at_ms is not None:
            return _outcome(row, "stays-off", message("ha.standby-unreachable", standby=row.standby_name))
        if row.id in self._dependent:
            return _outcome(row, "hangs", message("ha.degraded", node=row.node_name, standby=row.standby_name))
        if row.id in self._shared and has_quorum:
            why = phrase("it keeps running, and another node replaces {standby} if one fits", standby=row.standby_name)
            return _outcome(row, "loses-standby", why)
        if row.id in self._shared and row.protected:
            why = phrase("it has no network until {standby} or a quorum is back", standby=row.standby_name)
            return _outcome(row, "hangs", why)
        if row.protected and not has_quorum:
            return _outcome(row, "hangs", message("ha.waits-for-quorum", standby=row.standby_name))
        return _outcome(row, "loses-standby", message("ha.loses-standby", standby=row.standby_name))

    def _with_broken_rules(self, rows: list[WatchedVm], failed: frozenset[str]) -> list[VmOutcome]:
        """Return the outcomes of failovers, with the placement rules that are broken after all of them."""
        book = self._rules
        before = {row.id: book.members[row.id] for row in rows if row.id in book.members}
        outcomes = list(self._fail_over(rows, failed))
        for number, outcome in enumerate(outcomes):
            if outcome.outcome == "restarts" and (names := ", ".join(book.broken_by(outcome.id))):
                text = phrase("that breaks the placement rule {rule}", rule=names)
                outcomes[number] = msgspec.structs.replace(outcome, detail=f"{outcome.detail}; {text}", messages=[text])
        book.members.update(before)
        return outcomes

    def _fail_over(self, rows: list[WatchedVm], failed: frozenset[str]) -> Iterator[VmOutcome]:
        """Decide about VMs in order. Those that only the limit of failed nodes holds back follow a minute later."""
        arrivals = _Arrivals()
        for minute in count():
            taken_over: set[str] = set()
            delayed = []
            for row in rows:
                facts = self._facts_after(row, failed, arrivals)
                failed_nodes = len(taken_over - {row.node}) + (0 if minute else facts.failed_nodes)
                if reasons := self._obstacles(row, facts):
                    yield _outcome(row, "stays-off", *reasons)
                elif failed_nodes >= self._policy.max_nodes_per_min:
                    delayed.append(row)
                else:
                    taken_over.add(row.node)
                    self._arrive(row, arrivals)
                    yield self._restart(row, delay_ms=minute * 60_000)
            if not (rows := delayed):
                return

    def _obstacles(self, row: WatchedVm, facts: FailoverFacts) -> list[Message]:
        """Return why a VM would not be taken over, in the words of `ha status`: they name what can be repaired now."""
        facts = msgspec.structs.replace(facts, failed_nodes=0)
        after = obstacles(msgspec.structs.replace(facts, unreachable_ms=0, connected=False), self._policy)
        reasons = (obstacles(facts, self._policy) or after) if after else []
        if facts.shared_pools and not facts.standby_online:  # these also say how a user starts it on a third node
            reasons = after
        return [with_cause(self._reader, row, reason) for reason in reasons]

    def _facts_after(self, row: WatchedVm, failed: frozenset[str], arrivals: _Arrivals) -> FailoverFacts:
        facts, conflict = self._facts(row), None
        if member := self._groups.get(row.id):
            members = arrivals.groups[row.standby, member.project, member.anti_affinity]
            conflict = group_conflict(member.anti_affinity, members, required=not member.anti_affinity_soft)
        if not facts.unmet_needs:
            conflict = conflict or failover_obstacle(self._rules, row.id, row.standby)
        is_taken = any((row.standby, address) in arrivals.addresses for address in self._addresses[row.id])
        return msgspec.structs.replace(
            facts,
            standby_online=facts.standby_online and row.standby not in failed,
            missing_memory_bytes=max(0, row.memory_bytes + arrivals.memory[row.standby] - row.free_bytes),
            address_taken=facts.address_taken or is_taken,
            unmet_needs=(*facts.unmet_needs, conflict.message) if conflict else facts.unmet_needs,
        )

    def _arrive(self, row: WatchedVm, arrivals: _Arrivals) -> None:
        self._rules.move(row.id, row.standby)
        arrivals.memory[row.standby] += row.memory_bytes
        arrivals.addresses.update((row.standby, address) for address in self._addresses[row.id])
        if member := self._groups.get(row.id):
            key = (row.standby, member.project, member.anti_affinity)
            others = arrivals.groups[key]
            is_exclusive = others.is_exclusive or not member.anti_affinity_soft
            arrivals.groups[key] = GroupMembers((*others.names, row.name), is_exclusive)

    def _restart(self, row: WatchedVm, *, delay_ms: int) -> VmOutcome:
        times = self._times(row.id).delayed(delay_ms)
        return msgspec.structs.replace(
            _outcome(row, "restarts"),
            detail=f"on {row.standby_name}: {times.text}",
            starts_after_ms=times.start_ms,
            network_after_ms=times.network_ms,
        )


def _outcome(row: WatchedVm, outcome: Outcome, *reasons: Message) -> VmOutcome:
    return VmOutcome(
        id=row.id,
        vm=row.name,
        node=row.node_name,
        standby=row.standby_name,
        outcome=outcome,
        detail="; ".join(reason.text for reason in reasons),
        messages=list(reasons),
    )


def require_present_state(reader: Reader) -> None:
    """Raise NoQuorum on a node that is cut off: it would predict from a state that a failure has already ended."""
    if reader.viewpoint.cut_off:
        detail = phrase("this node is cut off from the cluster, so it cannot say what a further failure would do")
        raise NoQuorum("no-fresh-read", detail, hint="girginosvm status --quorum")
