"""``girginosvm selftest --host``: lets the node test its host with a small VM, and adds what was denied meanwhile.

The running agent does the work (the feature ``selftest``), so it meets the restrictions of its service, and the VM is
deleted even if this process is killed.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from importlib import import_module
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core import settings
from girginosvm.core.errors import HostError, Invalid
from girginosvm.daemon.diagnostics.apparmor_facts import apparmor_facts
from girginosvm.features.administration.selftest.requests import SelftestReport, SelftestStep
from girginosvm.features.monitoring.diagnostics.node_checks import judge_apparmor
from girginosvm.hypervisor import selinux, selinux_denials
from girginosvm.hypervisor.apparmor import confinement
from girginosvm.hypervisor.apparmor import denials as apparmor_denials

_TIMEOUT_S: Final = 900
_MAX_DENIALS: Final = 20
_LABELS: Final = {"ok": "ok", "warn": "warning", "fail": "FAILED", "postponed": "not now", "skipped": "skipped"}
# The last two are those of other commands for "try again" and "not possible in the present state".
_EXIT_CODES: Final = {"fail": 1, "postponed": 7, "skipped": 5}
_INTERRUPTED: Final = 130
_SELINUX_ADVICE: Final = "restorecon -R /var/lib/girginosvm /run/girginosvm; ausearch -m avc -ts recent | audit2why"
_APPARMOR_ADVICE: Final = f"girginosvm doctor; {apparmor_denials.SEARCH_COMMAND}"
_ADVICE: Final = {"SELinux denied": _SELINUX_ADVICE, "AppArmor denied": _APPARMOR_ADVICE}


def run(root: str) -> int:
    """Test the host of the node below ``root``, print a line for each step, and return the exit code."""
    # The layers forbid a static import of the command line.
    cli_error = import_module("girginosvm.cli.errors").CliError
    socket = import_module("girginosvm.cli.local").resolve_socket(None, root, os.environ)
    client = import_module("girginosvm.cli.client").Client(socket, timeout_s=_TIMEOUT_S)
    started_s = time.time()
    try:
        _print("testing this host with a small VM")
        report = msgspec.convert(client.send("POST", "/v1/selftest", {}, "").value, SelftestReport)
    except KeyboardInterrupt:
        _print("interrupted; the node ends the test by itself, and deletes its VM")
        return _INTERRUPTED
    except cli_error as error:
        is_older = error.family == "Missing"
        hint = "an older release still runs: systemctl restart girginosvm-raft girginosvm" if is_older else error.hint
        _print(f"the host was not tested: {error.detail}; next: {hint}")
        return int(error.exit_code)
    warnings = check_confinement(root)
    if confinement.is_enabled():
        denials = [step for step in check_apparmor(started_s) if step.state != "ok" or not warnings]
        return print_report(report.steps, [*warnings, *denials])
    return print_report(report.steps, warnings or check_selinux(selinux.mode(), selinux_denials.log_path(), started_s))


def check_confinement(root: str) -> list[SelftestStep]:
    """Return a warning for each reason why AppArmor does not confine guests as it should. It then denies nothing."""
    try:
        config = settings.load(root, os.environ)
    except Invalid:  # `doctor` reports wrong settings
        return []
    found = asyncio.run(apparmor_facts(config, int(time.time() * 1000)))
    checks = judge_apparmor(msgspec.structs.replace(found, denied=())) if found else []
    return [SelftestStep("AppArmor", "warn", check.says, check.next) for check in checks if check.state != "ok"]


def check_apparmor(started_s: float) -> list[SelftestStep]:
    """Return a line about AppArmor, and before it one for each denial since this time, those of VMs first."""
    try:
        found = asyncio.run(apparmor_denials.read_since(started_s))
    except HostError as error:
        says = f"cannot read its denials: {error.detail}"
        return [SelftestStep("AppArmor", "warn", says, apparmor_denials.SEARCH_COMMAND)]
    if not found:
        return [SelftestStep("AppArmor", "ok", "nothing was denied")]
    lines = []
    for denial in sorted(found, key=lambda denial: (not denial.concerns_vms, not denial.enforced))[:_MAX_DENIALS]:
        name = "AppArmor denied" if denial.enforced else "AppArmor only logged"
        lines.append(SelftestStep(name if denial.concerns_vms else "AppArmor, other programs", "warn", denial.text))
    summary = f"different denials during the test: {len(found)}"
    return [*lines, SelftestStep("AppArmor", "warn", summary, _APPARMOR_ADVICE)]


def check_selinux(mode: str, log: Path, started_s: float) -> list[SelftestStep]:
    """Return a line about SELinux, or one for each denial since this time, those that have stopped something first."""
    if mode == "disabled":
        return [SelftestStep("SELinux", "ok", "it is disabled, so it has denied nothing")]
    kernel_log = selinux_denials.SEARCH_COMMAND
    try:
        found = selinux_denials.read_since(log, started_s)
    except OSError as error:
        return [SelftestStep("SELinux", "warn", f"{mode}; cannot read {log}: {error.strerror}", kernel_log)]
    if not found.records:  # libvirt records the start of each VM
        return [SelftestStep("SELinux", "warn", f"{mode}; {log} has no new record; does auditd run?", kernel_log)]
    if not found.denials:
        return [SelftestStep("SELinux", "ok", f"{mode}, and nothing was denied")]
    denials = sorted(found.denials, key=lambda denial: (not denial.concerns_vms, not denial.enforced))
    lines = [_describe(denial) for denial in denials[:_MAX_DENIALS]]
    summary = f"{mode}; different denials during the test: {len(denials)}"
    return [*lines, SelftestStep("SELinux", "warn", summary, _SELINUX_ADVICE)]


def _describe(denial: selinux_denials.Denial) -> SelftestStep:
    if not denial.concerns_vms:
        return SelftestStep("SELinux, other programs", "warn", denial.text)
    return SelftestStep("SELinux denied" if denial.enforced else "SELinux only logged", "warn", denial.text)


def print_report(steps: list[SelftestStep], denials: list[SelftestStep]) -> int:
    """Print all steps and return the exit code. The last line has the result with its cause; the installer shows it."""
    for step in (*steps, *denials):
        _print(f"{step.name}: {_LABELS[step.state]}: {step.says}{_next(step.next)}")
    stop = next((step for step in steps if step.state in _EXIT_CODES), None)
    if stop is None:
        has_warnings = any(step.state == "warn" for step in (*steps, *denials))
        _print(f"this host runs VMs{', but see the warnings' if has_warnings else ''}")
        return 0
    denied = next((step for step in denials if step.name in _ADVICE), None)
    if stop.state != "fail":
        _print(f"the host was not tested: {stop.says}{_next(stop.next)}")
    elif denied:
        _print(f"step {stop.name} failed: {stop.says}; {denied.name}: {denied.says}{_next(_ADVICE[denied.name])}")
    else:
        _print(f"step {stop.name} failed: {stop.says}{_next(stop.next)}")
    return _EXIT_CODES[stop.state]


def _next(advice: str) -> str:
    return f"; next: {advice}" if advice else ""


def _print(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()
