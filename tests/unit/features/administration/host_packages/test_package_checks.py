"""`node list --packages`, the daily check and its alerts, on a fake host."""

import pytest

from girginosvm.core.errors import NotFound
from girginosvm.core.host.package_types import Package, PackageJob
from girginosvm.features.administration.host_packages import reconciler
from girginosvm.features.administration.host_packages.commands import CheckPackages, ReportPackages, SetPackageCheck
from girginosvm.features.administration.host_packages.handlers import show_packages
from girginosvm.features.administration.host_packages.records import PackageSummary, summaries
from girginosvm.features.administration.host_packages.requests import ShowPackages
from girginosvm.features.monitoring.alert.rules.packages import RULES
from girginosvm.hypervisor.packages.fake import FakePackages
from tests.support.alert_watch import DAY_S, HOUR_S, AlertWatch
from tests.support.feature_engine import NODE
from tests.support.feature_reconciler import run_round
from tests.support.replica_records import create_members

KERNEL = Package("kernel-core", "6.2.0-1", is_security=True)


class Host(AlertWatch):
    def __init__(self, engine, root) -> None:
        super().__init__(engine, root)
        self.context.packages = self.driver = FakePackages(self.context.host.state)
        self.driver.publish(KERNEL, Package("glibc", "1.1-1"))

    async def alerts_after(self, seconds: int) -> set[str]:
        """Each round has a new reconciler, as after a restart of the agent."""
        for _ in range(2):
            await run_round(reconciler.HostPackagesReconciler(self.context))
        await self.wait(60, step_s=60)
        await self.wait(seconds, step_s=seconds)
        return {rule for rule, _ in self.listed()} & {rule.name for rule in RULES}

    async def shown(self):
        return (await show_packages(self.context, ShowPackages(node=NODE), None)).hosts[0]


@pytest.fixture
def host(engine, tmp_path, monkeypatch):
    monkeypatch.setattr(reconciler, "_POLL_S", 0)
    create_members(engine)
    return Host(engine, tmp_path)


async def test_repositories_are_read_only_when_asked_for_and_then_once_a_day(host, engine):
    assert ((await host.shown()).state, (await host.shown()).waiting) == ("unchecked", None)
    steps = ((None, 0), (CheckPackages(), 1), (SetPackageCheck(daily=True), 3), (SetPackageCheck(daily=False), 3))
    for command, checks in steps:
        if command:
            engine.run(command)
        await host.alerts_after(DAY_S)
        alerts = await host.alerts_after(HOUR_S)
        assert (len(host.driver.system().results), bool(alerts)) == (checks, command == SetPackageCheck(daily=True))


async def test_alerts_follow_an_installation_without_a_further_check(host, engine):
    engine.run(SetPackageCheck(daily=True))
    assert (await host.shown()).state == "checking"
    assert await host.alerts_after(HOUR_S) == {"security-updates"}
    await host.driver.request(PackageJob("kernel", "install", (KERNEL,)))
    assert [(await host.driver.result("kernel")).state for _ in range(2)] == ["running", "done"]
    assert await host.alerts_after(2 * HOUR_S) == {"reboot-needed"}
    shown = await host.shown()
    assert (shown.waiting, shown.security, shown.reboot_for) == (1, 0, ["kernel-core"])
    host.driver.boot(shown.newest_kernel)
    assert await host.alerts_after(7 * DAY_S) == {"packages-waiting"}


@pytest.mark.parametrize("state", ["failed", "unknown"])
async def test_failed_check_ends_no_alert_and_raises_its_own(host, engine, state):
    engine.run(SetPackageCheck(daily=True))
    await host.alerts_after(DAY_S)
    if state == "unknown":
        host.context.host.state.fail("packages.observe", "program-failed", "no answer", times=99)
    with host.driver.edit() as system:
        system.failures["check"] = "no answer"
    assert await host.alerts_after(DAY_S) == {"security-updates"}
    assert await host.alerts_after(2 * HOUR_S) == {"security-updates", "package-check-failed"}
    assert ((await host.shown()).state, (await host.shown()).problem) == (state, "no answer")


async def test_damage_and_old_qemu_raise_alerts_and_a_late_report_is_dropped(host, engine):
    report = ReportPackages(node=NODE, summary=PackageSummary(old_qemu=2, is_damaged=True))
    engine.run(SetPackageCheck(daily=True))
    engine.run(report)
    await host.wait(2 * HOUR_S, step_s=HOUR_S)
    assert {"packages-damaged", "qemu-outdated"} <= {rule for rule, _ in host.listed()}
    engine.run(SetPackageCheck(daily=False))
    engine.run(report)
    assert summaries(engine.reader) == {}


async def test_unknown_node_is_refused(host):
    with pytest.raises(NotFound, match="nowhere"):
        await show_packages(host.context, ShowPackages(node="nowhere"), None)
