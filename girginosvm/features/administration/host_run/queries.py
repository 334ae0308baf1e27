"""Shows the last run on the hosts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar

from msgspec.structs import replace

from girginosvm.core.action import Query, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_packages.choice_records import read_choice
from girginosvm.features.administration.host_run import closing_test, service
from girginosvm.features.administration.host_run.belongings.returns import staying_away
from girginosvm.features.administration.host_run.belongings.stored import missing_of, remedy_for
from girginosvm.features.administration.host_run.records import ENDED, Run, Turn, find_run, load_turns
from girginosvm.features.administration.host_run.responses import HostInRun, HostRunStatus, MissingThing
from girginosvm.features.administration.update.records import read_why
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.cluster.node.service import unreachable_nodes
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader


@action(
    "GET /v1/host-run",
    cli="node upgrade status",
    permission="host.read",
    summary="Show the step of each host in the last upgrade, reboot or change of hosts",
    response=HostRunStatus,
)
class ShowHostRun(Query, frozen=True, kw_only=True):
    """It also says what the run waits for, or why it has stopped."""

    etag_rows: ClassVar = (("host_run", "one"),)
    brief: Annotated[bool, field("Show only the state of the run and the step of each host.")] = False

    def fetch(self, reader: Reader) -> HostRunStatus:
        if (run := find_run(reader)) is None:
            return HostRunStatus()
        turns = sorted(load_turns(reader), key=lambda turn: (not turn.turn_index, turn.turn_index))
        absent, test = unreachable_nodes(reader), closing_test.find_test(reader, run)
        hosts = [_describe_host(reader, run, turn, is_absent=turn.node in absent) for turn in turns]
        if self.brief:
            hosts = [replace(host, left_out=()) for host in hosts]
            return HostRunStatus(
                id=run.id, kind=run.kind, state=run.state, hosts=hosts, test=test.state if test else None
            )
        missing = [] if run.state in ENDED else [thing for turn in turns for thing in _missing_things(turn)]
        why = read_why(run.why)
        advice = _advice(reader, run, lacks_something=bool(missing))
        return HostRunStatus(
            id=run.id,
            kind=run.kind,
            state=run.state,
            started_by=run.actor,
            starts_at=rfc3339(run.starts_at_ms),
            changed_at=rfc3339(run.changed_at_ms),
            code=run.code,
            why=why.text if why else "",
            why_said=why,
            advice=advice.text if advice else "",
            advice_said=advice,
            hosts=hosts,
            test=test.state if test else None,
            missing=missing,
            away=[vm for turn in turns for vm in staying_away(reader, turn)],
        )


def _describe_host(reader: Reader, run: Run, turn: Turn, *, is_absent: bool) -> HostInRun:
    choice = read_choice(turn.details if run.kind == "upgrade" else "")
    return HostInRun(
        id=turn.node,
        name=turn.name,
        step=turn.step,
        since=rfc3339(turn.step_at_ms),
        failed=turn.has_failed,
        reachable=not is_absent if find_node(reader, turn.node) else None,
        in_maintenance=service.maintenance_since_ms(reader, turn.node) is not None,
        packages=choice.installed_before + turn.packages,
        drains=turn.drains,
        restarts=turn.restarts,
        left_out=choice.left_out,
    )


def _missing_things(turn: Turn) -> Iterator[MissingThing]:
    for each in missing_of(turn):
        advice = remedy_for(each)
        yield MissingThing(
            node=turn.name,
            kind=each.belonging.kind,
            name=each.name,
            why=each.why.text,
            why_said=each.why,
            advice=advice.text,
            advice_said=advice,
        )


def _advice(reader: Reader, run: Run, *, lacks_something: bool) -> Message | None:
    if run.state == "stopped" and lacks_something:
        return phrase(
            "repair what is missing, and run girginosvm node run resume; if it is gone for good, "
            "run girginosvm node run resume --accept-missing"
        )
    test = closing_test.find_test(reader, run)
    if test and (run.state, test.state) == ("stopped", "failed"):
        return phrase(
            "girginosvm cluster selftest show names the cause; correct it, and repeat the test with "
            "girginosvm node run resume; or run node run cancel"
        )
    if test and (run.state, test.state) == ("done", "incomplete"):
        return phrase("the acceptance test has no result; girginosvm cluster selftest show says why")
    node = service.left_in_maintenance(reader)
    if run.state == "stopped" and node:
        return phrase(
            "correct the cause and run girginosvm node run resume; or run node run cancel, and "
            "node maintenance off {node} if that host works",
            node=node,
        )
    if run.state == "stopped":
        return phrase("correct the cause and run girginosvm node run resume; or run node run cancel")
    if run.state in ENDED and (drained := service.left_drained(reader)):
        return phrase("when {node} has booted, run girginosvm node maintenance off --drain {node}", node=drained)
    if run.state in ENDED and node:
        return phrase("{node} stays in maintenance until you run girginosvm node maintenance off {node}", node=node)
    return None
