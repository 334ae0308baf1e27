"""The commands that let the hosts check for packages, and the report of a host."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.administration.host_packages.records import PackageSummary, check_settings
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.tx import Tx


def _store(tx: Tx, *, daily: bool, asked_at_ms: int) -> dict[str, bool]:
    tx.execute("INSERT OR REPLACE INTO package_check VALUES (1, ?, ?)", (daily, asked_at_ms))
    return {"daily": daily}


@action(
    "POST /v1/packages/check",
    cli="node packages check",
    permission="packages.check",
    summary="Let all hosts look for newer packages now",
    audit="let the hosts look for newer packages",
    response=dict[str, bool],
    levels=(4,),
    examples=("girginosvm node upgrade --check",),
)
class CheckPackages(Command, frozen=True, kw_only=True):
    """Each host contacts the repositories that its dnf or apt is set up for, and installs nothing.
    `node list --packages` shows a host as `checking` until it has its result."""

    def apply(self, tx: Tx) -> dict[str, bool]:
        tx.event("packages.check-asked", "cluster", tx.node, event_text("packages.check-asked"))
        return _store(tx, daily=check_settings(tx).daily, asked_at_ms=tx.log_time_ms)


@action(
    "PUT /v1/packages/settings",
    cli="node packages set",
    permission="packages.check",
    summary="Switch the daily check for packages, and its alerts, on or off",
    audit="change the daily check for packages",
    response=dict[str, bool],
    levels=(4,),
    examples=("girginosvm node packages set --daily", "girginosvm node packages set --no-daily"),
)
class SetPackageCheck(Command, frozen=True, kw_only=True):
    """The check is off by default. While it is on, each host contacts its repositories every 24 hours, beginning now.
    Waiting packages, needed reboots and VMs with an old QEMU then raise alerts."""

    daily: Annotated[bool, field("Check each day.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        if self.daily:
            tx.event("packages.daily-on", "cluster", tx.node, event_text("packages.daily-on"))
        else:
            tx.event("packages.daily-off", "cluster", tx.node, event_text("packages.daily-off"))
            tx.execute("DELETE FROM host_packages")
        return _store(tx, daily=self.daily, asked_at_ms=tx.log_time_ms if self.daily else 0)


@action(
    "POST /v1/nodes/{node}/packages",
    permission="node.report",
    summary="Report the state of a node's packages",
    audit="report the packages of node {node}",
    response=dict[str, bool],
    levels=(4,),
)
class ReportPackages(Command, frozen=True, kw_only=True):
    """Replaces the node's last report. It is sent after a change, and repeated until the database has it."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    summary: Annotated[PackageSummary, field("What the alerts need.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if not tx.one("SELECT 1 FROM member WHERE id = ?", (self.node,)):
            nodes.get_node(tx, self.node)
        if daily := check_settings(tx).daily:
            tx.execute("DELETE FROM host_packages WHERE node = ?", (self.node,))
            tx.insert("host_packages", node=self.node, **msgspec.structs.asdict(self.summary))
        return {"daily": daily}
