"""The step of the acceptance test that lists denials names the security module of its host."""

from unittest.mock import AsyncMock, Mock

import pytest

from girginosvm.cli.diagnostics.cluster_selftest import step_lines
from girginosvm.features.administration.cluster_selftest.node_part import NodePart
from girginosvm.features.administration.cluster_selftest.step_runner import StepError
from girginosvm.hypervisor import process
from girginosvm.hypervisor.trial import driver


@pytest.mark.parametrize(("has_apparmor", "pattern"), [(True, "apparmor=.DENIED"), (False, "avc: +denied")])
async def test_unreadable_log_advises_the_search_for_this_host(monkeypatch, tmp_path, has_apparmor, pattern):
    monkeypatch.setattr(driver.confinement, "is_enabled", lambda: has_apparmor)
    monkeypatch.setattr(driver.selinux, "mode", lambda: "enforcing")
    monkeypatch.setattr(driver.selinux_denials, "log_path", lambda: tmp_path / "missing")
    monkeypatch.setattr(process, "run", AsyncMock(return_value=process.ProcessResult(1, "", "no journal", 1)))
    part = Mock()
    part._context.host.trials.denials = lambda _: driver.HostTrials(Mock()).denials(0)
    with pytest.raises(StepError) as raised:
        await NodePart._check_selinux(part)
    assert (raised.value.state, raised.value.advice) == ("left-out", f"journalctl -b --grep '{pattern}'")


@pytest.mark.parametrize(
    ("has_apparmor", "mode", "says"),
    [
        (True, "disabled", "this host uses AppArmor instead of SELinux, and AppArmor has denied nothing"),
        (False, "enforcing", "SELinux is enforcing, and has denied nothing"),
        (False, "disabled", "neither SELinux nor AppArmor is on"),
    ],
)
async def test_step_names_the_module_that_is_on(monkeypatch, tmp_path, has_apparmor, mode, says):
    monkeypatch.setattr(driver.confinement, "is_enabled", lambda: has_apparmor)
    monkeypatch.setattr(driver.selinux, "mode", lambda: mode)
    monkeypatch.setattr(driver.selinux_denials, "read_since", lambda *_: Mock(records=1, denials=()))
    monkeypatch.setattr(driver.selinux_denials, "log_path", lambda: tmp_path / "missing")
    monkeypatch.setattr(process, "run", AsyncMock(return_value=process.ProcessResult(0, "", "", 1)))
    part = Mock()
    part._context.host.trials.denials = lambda _: driver.HostTrials(Mock()).denials(0)
    assert str(await NodePart._check_selinux(part)) == says


def test_title_fits_both_platforms():
    step = dict.fromkeys(("peer", "subject", "says", "next", "denials"), "")
    lines = step_lines(step | {"node": "h1", "step": "selinux", "state": "passed"})
    assert list(lines) == ["h1: SELinux or AppArmor: passed"]
