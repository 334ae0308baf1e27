"""Shows the last run of the acceptance test, and lets one node ask a guest of the test on another one."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, Query, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.features.administration.cluster_selftest import leftovers, records
from girginosvm.features.administration.cluster_selftest.anonymous import Anonymizer
from girginosvm.features.administration.cluster_selftest.plan import has_public_addresses
from girginosvm.features.administration.cluster_selftest.records import (
    HostVersions,
    Run,
    RunState,
    Step,
    StepKind,
    StepState,
)
from girginosvm.features.network.network.records import all_networks
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader


class SelftestHost(msgspec.Struct, frozen=True, kw_only=True):
    """A node with the versions that it had when the run began. ``release`` is that of girginosvm."""

    name: str
    os: str
    kernel: str
    qemu: str
    libvirt: str
    release: str


class ClusterSelftestStep(msgspec.Struct, frozen=True, kw_only=True):
    """What ``node`` has tried with the pool, network or destination ``subject``, and with the node ``peer``. A step is
    `left-out` if it does not apply, and `postponed` if it could not be tried this time. ``says`` has the result or its
    cause, ``next`` what to do, and ``denials`` what SELinux or AppArmor has denied on the node meanwhile."""

    node: str
    step: StepKind
    subject: str
    peer: str
    state: StepState
    says: str
    next: str
    denials: list[str]
    said: Message | None = None
    next_said: Message | None = None


class HostChange(msgspec.Struct, frozen=True):
    """A node that was added or removed, or one of whose versions has changed from ``before`` to ``now``."""

    node: str
    what: Literal["added", "removed", "os", "kernel", "qemu", "libvirt", "release"]
    before: str = ""
    now: str = ""


class ClusterSelftest(msgspec.Struct, frozen=True, kw_only=True):
    """The last run. ``state`` is `cleaning` while the cluster deletes what is left, and `incomplete` if a step was
    postponed. ``changes``: of the hosts since ``passed_at``. ``leftovers``: the first objects that are not deleted.
    ``public_networks``: those that a run tests only if they are named. ``only_steps``: the kinds of steps of a run
    after an upgrade of hosts, if its packages do not concern all."""

    run: str = ""
    state: Literal["never"] | RunState = "never"
    started_at: str | None = None
    ended_at: str | None = None
    passed_at: str | None = None
    changes: list[HostChange] = []
    leftovers: list[str] = []
    public_networks: list[str] = []
    only_steps: tuple[StepKind, ...] = ()
    hosts: list[SelftestHost] = []
    steps: list[ClusterSelftestStep] = []


class ClusterSelftestReport(msgspec.Struct, frozen=True, kw_only=True):
    """A run without names and addresses."""

    state: Literal["never"] | RunState = "never"
    started_at: str | None = None
    ended_at: str | None = None
    hosts: list[SelftestHost] = []
    steps: list[ClusterSelftestStep] = []


@action(
    "GET /v1/selftest/cluster",
    cli="cluster selftest show",
    permission="selftest.read",
    summary="Show the last acceptance test",
    response=ClusterSelftest,
)
class ShowClusterSelftest(Query, frozen=True, kw_only=True):
    """It also says which hosts have changed since the cluster last passed the test."""

    etag_rows = (("selftest_run", "one"),)
    brief: Annotated[bool, field("Leave the steps out.")] = False

    def fetch(self, reader: Reader) -> ClusterSelftest:
        run, passed = records.last_run(reader), records.last_pass(reader)
        public = [each.name for each in all_networks(reader) if has_public_addresses(each) and not each.project]
        if run is None:
            return ClusterSelftest(public_networks=public)
        return ClusterSelftest(
            run=run.id,
            state=run.state,
            started_at=rfc3339(run.started_ms),
            ended_at=_ended_at(run),
            passed_at=_ended_at(passed) if passed else None,
            changes=_changes(passed.setup.hosts, records.present_hosts(reader)) if passed else [],
            leftovers=leftovers.names(reader),
            public_networks=public,
            only_steps=run.setup.only_steps,
            hosts=[_host(host, host.name) for host in run.setup.hosts],
            steps=[] if self.brief else [_shown(node, step) for node, step in _steps(reader, run)],
        )


@action(
    "GET /v1/selftest/cluster/report",
    cli="cluster selftest report",
    permission="selftest.read",
    summary="Print the last acceptance test without names and addresses",
    response=ClusterSelftestReport,
    examples=("girginosvm cluster selftest show --anonymous",),
)
class ExportClusterSelftest(Query, frozen=True, kw_only=True):
    """Nodes, pools, networks and destinations get numbers. Addresses, paths and the names of servers are replaced."""

    def fetch(self, reader: Reader) -> ClusterSelftestReport:
        run = records.last_run(reader)
        if run is None:
            return ClusterSelftestReport()
        setup = run.setup
        hide = Anonymizer(setup.private_words)
        return ClusterSelftestReport(
            state=run.state,
            started_at=rfc3339(run.started_ms),
            ended_at=_ended_at(run),
            hosts=[_host(host, hide.name(host.name)) for host in setup.hosts],
            steps=[_anonymous(hide, node, step) for node, step in _steps(reader, run)],
        )


def _ended_at(run: Run) -> str | None:
    return rfc3339(run.changed_ms) if run.has_ended else None


def _host(host: HostVersions, name: str) -> SelftestHost:
    return SelftestHost(name=name, **{version: getattr(host, version) for version in records.VERSIONS})


def _changes(before: list[HostVersions], now: list[HostVersions]) -> list[HostChange]:
    tested, present = {host.id: host for host in before}, {host.id for host in now}
    changes = [HostChange(host.name, "removed") for host in before if host.id not in present]
    for host in now:
        if host.id not in tested:
            changes.append(HostChange(host.name, "added"))
            continue
        for name in records.VERSIONS:
            if (old := getattr(tested[host.id], name)) != getattr(host, name):
                changes.append(HostChange(host.name, name, old, getattr(host, name)))
    return changes


def _steps(reader: Reader, run: Run) -> list[tuple[str, Step]]:
    """Return each step with the name of its node. That of the whole cluster is the last one."""
    names = {host.id: host.name for host in run.setup.hosts}
    steps = [(names.get(row.node, ""), row.step) for row in records.steps_of(reader, run.id)]
    return sorted(steps, key=lambda pair: (not pair[0], pair[0]))


def _shown(node: str, step: Step) -> ClusterSelftestStep:
    return ClusterSelftestStep(
        node=node,
        step=step.kind,
        subject=step.subject,
        peer=step.peer,
        state=step.state,
        says=str(step.says or ""),
        next=str(step.advice or ""),
        denials=list(step.denials),
        said=step.says,
        next_said=step.advice,
    )


def _anonymous(hide: Anonymizer, node: str, step: Step) -> ClusterSelftestStep:
    hidden = msgspec.structs.replace(
        step,
        subject=step.subject if step.subject in records.OWN_SUBJECTS else hide.name(step.subject),
        peer=hide.name(step.peer),
        says=step.says and hide.message(step.says),
        advice=step.advice and hide.message(step.advice),
        denials=tuple(map(hide.denial, step.denials)),
    )
    return msgspec.structs.replace(_shown(hide.name(node), hidden), said=None, next_said=None)


class SelftestGuest(msgspec.Struct, frozen=True):
    """The marker that a guest has read from its disk, and the size that it sees."""

    marker: str
    disk_bytes: int


@action(
    "GET /v1/selftest/cluster/guests/{id}",
    permission="selftest.run",
    summary="Ask a guest of the acceptance test on this node for its marker",
    response=SelftestGuest,
)
class AskSelftestGuest(AgentRequest, frozen=True, kw_only=True):
    """Sent by the node whose VM has moved here. Other VMs cannot be asked."""

    id: Annotated[str, field("ID of the VM.", max_length=64)]
