"""A node reports the findings of `doctor` only when they change."""

from contextlib import closing

import pytest

from girginosvm.daemon.reconcilers.doctor_findings import FindingsReporter
from girginosvm.features.monitoring.diagnostics.messages import check_result, for_platform
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round


def disk(state, free):
    return check_result("disk", state, "disk.room", "disk", free=free, all="1 TiB", where="/var", place="/var")


async def test_only_changes_are_reported_also_by_a_new_process(engine, watch):
    checks = [disk("warn", "900 MiB")]

    async def run_checks():
        return checks

    async def count_reports_after(minutes):
        for _ in range(minutes):
            engine.now_ms += 60_000
            await run_round(reporter)
        return len(watch.proposed)

    async def propose(command):
        now_ms = engine.now_ms
        watch.proposed.append(command)
        engine.run(command)
        engine.now_ms = now_ms

    watch.context.propose = propose
    reporter = FindingsReporter(watch.context, run_checks)
    assert await count_reports_after(3) == 0
    checks[:] = [disk("fail", "9 MiB")]
    assert await count_reports_after(3) == 1
    checks[:] = [disk("fail", "8 MiB")]
    assert await count_reports_after(50) == 1
    assert await count_reports_after(100) == 2
    assert watch.proposed[-1].findings[0].message.text == "8 MiB of 1 TiB free for /var"
    reporter = FindingsReporter(watch.context, run_checks)
    assert await count_reports_after(100) == 2
    checks.clear()
    assert await count_reports_after(3) == 3
    assert engine.rows("SELECT * FROM doctor_finding") == []


@pytest.mark.parametrize(("level", "code"), [(4, "advice.libvirt"), (5, "advice.libvirt.debian")])
async def test_advice_for_debian_is_reported_only_if_all_nodes_know_it(tmp_path, level, code):
    async def run_checks():
        failed = check_result("disk", "fail", "disk.room", "libvirt", free="1 MiB", all="1 TiB", where="/var")
        return [for_platform(failed, "debian")]

    async def propose(command):
        advised.extend(finding.advice.code for finding in command.findings)

    with closing(Engine(level=level)) as engine:
        engine.furnish()
        context, advised = ReconcilerHarness(engine, tmp_path).context, []
        context.propose = propose
        reporter = FindingsReporter(context, run_checks)
        engine.now_ms += 60_000
        await run_round(reporter)
    assert advised == [code]
