"""Queries that say what the failure of a node or of a failure domain would do."""

from __future__ import annotations

from collections import Counter
from typing import Annotated, Literal, get_args

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.errors import Invalid, NotFound
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.drill.prediction import Predictor, require_present_state
from girginosvm.features.ha.drill.responses import Outage, OutageDrill, Outages, Outcome, VmOutcome
from girginosvm.features.replication.reserve import service as reserve
from girginosvm.features.replication.reserve.queries import missing_reserves
from girginosvm.state.reader import Reader


class _Failure(msgspec.Struct, frozen=True):
    """A node or a failure domain. ``nodes`` has the names of the nodes that fail, by their IDs."""

    kind: Literal["node", "domain"]
    name: str
    nodes: dict[str, str]


def _all_failures(reader: Reader) -> list[_Failure]:
    names, domains = nodes.node_names(reader), dict[str, _Failure]()
    for node, domain in nodes.failure_domains(reader).items():
        if domain:
            domains.setdefault(domain, _Failure("domain", domain, {})).nodes[node] = names[node]
    return [*(_Failure("node", name, {node: name}) for node, name in names.items()), *domains.values()]


def _predict(reader: Reader, failures: list[_Failure]) -> list[tuple[Outage, list[VmOutcome]]]:
    """Return what each failure would do, the worst first."""
    predictor = Predictor(reader)
    return sorted((_predict_one(predictor, failure) for failure in failures), key=lambda result: _rank(result[0]))


def _rank(outage: Outage) -> tuple[bool, int, int, int, str]:
    return outage.quorum, -outage.vms_down, -outage.vms_restarting, -outage.vms_losing_standby, outage.name


def _predict_one(predictor: Predictor, failure: _Failure) -> tuple[Outage, list[VmOutcome]]:
    failed = frozenset(failure.nodes)
    outcomes, votes = predictor.outcomes(failed), predictor.votes_without(failed)
    counts = Counter(vm.outcome for vm in outcomes)
    outage = Outage(
        kind=failure.kind,
        name=failure.name,
        nodes=sorted(failure.nodes.values()),
        quorum=votes.has_quorum,
        spare_vote=votes.has_spare,
        vms_down=counts["stays-off"] + counts["hangs"],
        vms_restarting=counts["restarts"],
        vms_losing_standby=counts["loses-standby"],
    )
    return outage, outcomes


def _reserve_warnings(reader: Reader) -> list[Message]:
    if reserve.is_inherited(reader):
        return [message("ha.no-reserve")]
    missing = missing_reserves(reader)
    return [message("ha.reserve-short", node=node, size=format_size(size)) for node, size in missing.items()]


@action(
    "GET /v1/ha/drill",
    cli="ha what-if",
    permission="ha.read",
    summary="Show what would happen if a node or a failure domain failed now",
    response=OutageDrill,
    positionals=("node",),
    examples=("girginosvm ha what-if node1", "girginosvm ha what-if --domain rack1"),
)
class DrillOutage(Query, frozen=True, kw_only=True):
    """Changes nothing. Shows whether the cluster would keep its quorum. For each VM, it shows where and when the VM
    would run again, why it would stay off, or that it would lose its standby node. Without a node or a domain, it shows
    the worst failure."""

    computes_long = True
    node: Annotated[str, field("Node that fails.", resource="node", max_length=253)] = ""
    domain: Annotated[str, field("Failure domain whose nodes fail together.", max_length=63)] = ""

    def fetch(self, reader: Reader) -> OutageDrill:
        if self.node and self.domain:
            detail = phrase("name either a node or a failure domain")
            raise Invalid("query-invalid", detail, hint=phrase("girginosvm ha what-if --all lists all of them"))
        require_present_state(reader)
        outage, outcomes = _predict(reader, self._failures(reader))[0]
        outcomes.sort(key=lambda vm: (get_args(Outcome).index(vm.outcome), vm.starts_after_ms or 0, vm.vm))
        return OutageDrill(**msgspec.structs.asdict(outage), outcomes=outcomes)

    def _failures(self, reader: Reader) -> list[_Failure]:
        if self.node:
            name = nodes.get_node(reader, self.node).name
            return [_Failure("node", name, {self.node: name})]
        failures = [f for f in _all_failures(reader) if not self.domain or (f.kind, f.name) == ("domain", self.domain)]
        if failures:
            return failures
        detail = phrase("no node is in failure domain {domain}", domain=self.domain)
        raise NotFound("node-missing", detail, hint=phrase("girginosvm ha what-if --all lists all of them"))


@action(
    "GET /v1/ha/outages",
    cli="ha outages",
    permission="ha.read",
    summary="List what the failure of each node and failure domain would do, the worst first",
    response=Outages,
)
class ListOutages(Query, frozen=True, kw_only=True):
    """Failures that lose the quorum come first, then those with the most VMs that stay down, then those with the most
    restarts. `ha what-if --node` and `ha what-if --domain` name the VMs."""

    computes_long = True

    def fetch(self, reader: Reader) -> Outages:
        if reader.viewpoint.cut_off:
            unknown = message("ha.unknown")
            return Outages([], [unknown], [unknown.text])
        items = [outage for outage, _ in _predict(reader, _all_failures(reader))]
        warnings = _reserve_warnings(reader)
        return Outages(items, warnings, [warning.text for warning in warnings])
