"""The part of the recorded log about runs on the hosts, and the entries of nodes from which tests build a run."""

from __future__ import annotations

from girginosvm.core.texts.messages import Message
from girginosvm.features.administration.host_run.belongings.stored import Belonging, Missing
from girginosvm.features.administration.host_run.commands import CancelHostRun, PauseHostRun, ResumeHostRun
from girginosvm.features.administration.host_run.records import OWN_STEPS, Needs, find_run, find_turn, load_turns
from girginosvm.features.administration.host_run.reports import (
    AdvanceHostRun,
    BeginHostRunTest,
    ReportHostStep,
    StartHostRun,
)


def decide(engine, decision, node="", **fields):
    run = find_run(engine.reader)
    return engine.run(AdvanceHostRun(run=run.id, revision=run.revision, decision=decision, host=node, **fields))


def report(engine, node, result, **fields):
    index = find_turn(engine.reader, node).step_index
    return engine.run(ReportHostStep(node=node, step_index=index, result=result, **fields), node=node)


def go_to(engine, node, step):
    """Take a host that needs every step to the beginning of this one."""
    while (present := find_turn(engine.reader, node).step) != step:
        if present in ("install", "restart"):
            report(engine, node, "begun", boot_id="first")
        if present in OWN_STEPS:
            assert report(engine, node, "done", needs=Needs(packages=1, restarts=True))["accepted"]
        else:
            assert decide(engine, "advance", node)["accepted"]


def record_host_runs(log):
    engine = log.engine
    log.run(StartHostRun(kind="network"))
    node = load_turns(engine.reader)[0].node
    log.expect_refusal("host-run-active", StartHostRun(kind="reboot"))
    log.run(PauseHostRun())
    log.run(CancelHostRun())
    log.run(StartHostRun(kind="poweroff", nodes=(node,)))
    log.run(CancelHostRun())
    log.run(StartHostRun(kind="reboot", nodes=(node,)))
    go_to(engine, node, "verify")
    log.run(CancelHostRun())
    report(engine, node, "done")
    log.run(StartHostRun(kind="upgrade", nodes=(node,), options="{}"))
    go_to(engine, node, "restart")
    report(engine, node, "failed", code="kernel-lacks-drbd")
    log.run(ResumeHostRun())
    go_to(engine, node, "install")
    pool, bridge = Belonging("pool", "lost"), Belonging("bridge", "br0")
    report(engine, node, "begun", has=(pool, bridge))
    go_to(engine, node, "verify")
    report(
        engine,
        node,
        "begun",
        missing=(Missing(bridge, "br0", Message("bridge {name} is missing or down", {"name": "br0"})),),
    )
    report(engine, node, "failed", code="host-incomplete")
    log.run(ResumeHostRun(accept_missing=True))
    go_to(engine, node, "done")
    if engine.reader.level >= 5:  # this entry comes too late, so no test begins
        run = find_run(engine.reader)
        log.run(BeginHostRunTest(run=run.id, revision=run.revision - 1, sha256="5" * 64, size_bytes=1000))
    decide(engine, "finish")
    log.expect_refusal("host-run-none", ResumeHostRun())
