"""The command that records the result of an installation in the event log."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.state.tx import Tx


@action(
    "POST /v1/installations/report",
    permission="installation.report",
    summary="Report the result of an installation over SSH",
    audit="report the installation of {address}",
    response=dict[str, str],
    levels=(2,),
)
class ReportInstallation(Command, frozen=True, kw_only=True):
    """The node that did the installation reports this, on behalf of the user who started it."""

    address: Annotated[str, field("Address of the host.", max_length=253)]
    name: Annotated[str, field("Name of the new node; empty after a failure.", max_length=63)] = ""
    problem: Annotated[str, field("Why the installation failed.", max_length=1000)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        if self.problem:
            text = event_text("installation.failed", address=self.address, why=self.problem)
            tx.event("installation.failed", "installation", "", text)
        else:
            text = event_text("installation.done", address=self.address, name=self.name)
            tx.event("installation.done", "installation", "", text)
        return {}
