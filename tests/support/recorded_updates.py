"""The part of the recorded log about updates."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.features.administration.update import commands
from girginosvm.features.administration.update.records import node_updates
from girginosvm.features.backup.center_backup.reports import ReportCenterBackup
from tests.support.center_archives import archive_facts
from tests.support.log_recorder import LogRecorder
from tests.support.update_records import OLD, START, advance, pass_checks, report, take_turns


def record_updates(log: LogRecorder) -> None:
    engine = log.engine
    log.run(commands.SetUpdateMirror(url="https://mirror.example.net/girginosvm"))
    log.run(commands.RemoveUpdateMirror())
    log.run(START)
    log.expect_refusal("update-running", START)
    node = node_updates(engine.reader)[0].node
    advance(engine, "enroll")
    advance(engine, "back-up", node)
    (backup,) = engine.rows("SELECT id, name FROM center_backup WHERE state = 'running'")
    log.run(ReportCenterBackup(backup=backup["id"], state="running", archive=archive_facts(backup["name"])), node=node)
    pass_checks(engine)
    advance(engine, "turn", node)
    report(engine, node, "working", step="install")
    report(engine, node, "failed")
    log.run(commands.ResumeUpdate())
    pass_checks(engine)
    take_turns(engine)
    log.run(commands.RollBackUpdate())
    pass_checks(engine)
    take_turns(engine, OLD)
    log.run(START)
    advance(engine, "stop", code="update-stalled")
    log.run(commands.AbandonUpdate())
    log.run(replace(START, is_held=True))
    pass_checks(engine)
    take_turns(engine)
    log.run(commands.ConfirmUpdate())
    log.run(START)
    pass_checks(engine)
    take_turns(engine)
    advance(engine, "confirm")
    log.run(commands.RollBackUpdate())
    pass_checks(engine)
    take_turns(engine, OLD)
    log.expect_refusal("update-none", commands.RollBackUpdate())
