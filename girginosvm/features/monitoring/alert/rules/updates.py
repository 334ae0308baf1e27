"""The rules about updates of girginosvm, and about runs on the hosts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_run.records import find_run
from girginosvm.features.administration.update.records import read_why
from girginosvm.features.administration.update.service import STATUS_HINT, find_stoppage
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command
from girginosvm.features.shared import host_turns


def _stopped(situation: Situation) -> Iterator[Cause]:
    if (stoppage := find_stoppage(situation.db)) is not None:
        yield Cause(
            resource="update",
            object=stoppage.update,
            name=stoppage.release,
            message=phrase("the update to {release} has stopped: {why}", release=stoppage.release, why=stoppage.why),
            advice=command(STATUS_HINT),
            since_ms=stoppage.since_ms,
        )


def _host_run_stopped(situation: Situation) -> Iterator[Cause]:
    if (run := find_run(situation.db)) is not None and run.state == "stopped":
        yield Cause(
            resource="host_run",
            object=run.id,
            name=run.kind,
            message=phrase("the upgrade, reboot or change of the hosts has stopped: {why}", why=read_why(run.why)),
            advice=command(host_turns.STATUS_HINT),
            since_ms=run.changed_at_ms,
        )


RULES: Final = (
    Rule(
        name="host-run-stopped",
        description=phrase("an upgrade, reboot or change of hosts has stopped, and waits for a decision"),
        severity="critical",
        delay_s=30,
        find=_host_run_stopped,
        overview=host_turns.STATUS_HINT,
    ),
    Rule(
        name="update-stopped",
        description=phrase("an update has stopped, and waits for a decision"),
        severity="critical",
        delay_s=30,
        find=_stopped,
        overview=STATUS_HINT,
    ),
)
