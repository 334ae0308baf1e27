"""Our AppArmor rules fit the names of the sockets, and denials are read and named. ``tests/e2e`` has a real kernel."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import libvirt
import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import MIB
from girginosvm.core.settings import Settings
from girginosvm.daemon import selftest_host
from girginosvm.daemon.diagnostics.apparmor_facts import apparmor_facts
from girginosvm.features.administration.selftest.requests import SelftestStep
from girginosvm.features.monitoring.diagnostics.facts import AppArmor
from girginosvm.features.transfer.vm_import.trial_network import socket_path
from girginosvm.hypervisor import process, selinux_denials
from girginosvm.hypervisor.apparmor import confinement, denials
from girginosvm.hypervisor.backup.export_files import ExportFiles
from girginosvm.hypervisor.backup.guest_export import scratch_file
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.migration import LibvirtMigrations
from girginosvm.hypervisor.trial.driver import HostTrials

RULES = Path(__file__).parents[3] / "packaging/apparmor"
BACKUPS = Path("/run/girginosvm/backup")
POOLS = ("/var/lib/girginosvm/storage", "/srv/my/pool", "/system/vms", "/usr2")
VM, OTHER = "11111111-2222-4333-8444-555555555555", "11111111-2222-4333-8444-555555555556"
OPEN = (
    'audit: type=1400 audit(1798000001.100:14): apparmor="DENIED" operation="open" class="file" '
    f'profile="libvirt-{VM}" name=2F7372762F6D7920766D732F61 pid=70 comm="qemu-system-x86" requested_mask="wr" '
    'denied_mask="wr" fsuid=64055 ouid=64055'
)
OPEN_TEXT = f"qemu-system-x86 may not {{ write read }} file /srv/my vms/a (libvirt-{VM})"
LOADED = (
    'audit: type=1400 audit(1798000001.000:13): apparmor="STATUS" operation="profile_replace" profile="unconfined" '
    f'name="libvirt-{VM}" pid=69 comm="apparmor_parser"'
)
COMPLAINT = (
    'AVC apparmor="ALLOWED" operation="capable" class="cap" profile="libvirtd" pid=9 comm="rpc-libvirtd" '
    'capability=17  capname="sys_rawio"'
)
OF_MAN = 'AVC apparmor="DENIED" operation="open" profile="man_filter" name="/a" pid=3 comm="man" denied_mask="r"'


@pytest.fixture
def journal(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[str]:
    """A host with AppArmor. Returns the lines of its journal."""
    lines: list[str] = []

    async def run(*argv: str, **_options: Any) -> process.ProcessResult:
        out = "\n".join(reversed(lines) if "--reverse" in argv else lines)
        return process.ProcessResult(0, out[:MIB], "", 0, truncated=len(out) > MIB)

    (tmp_path / "enabled").write_text("Y\n")
    monkeypatch.setattr(confinement, "_SWITCH", tmp_path / "enabled")
    monkeypatch.setattr(process, "run", run)
    monkeypatch.setattr(selinux_denials, "log_path", lambda: tmp_path / "audit.log")
    return lines


def granted_to(vm: str) -> re.Pattern[str]:
    """The paths that our rules grant to a VM, with the variable, the aliases and the globs of apparmor.d(5)."""
    rules, aliases = ((RULES / name).read_text().replace('"', "") for name in confinement.RULE_FILES)
    of_no_vm = ("#", "audit deny ", "/sys/", "/dev/vhost-net rw,", "owner / rw,")
    lines = [line for line in rules.splitlines() if line and not line.startswith(of_no_vm)]
    paths = [line.split()[0].replace("@{profile_name}", f"libvirt-{vm}") for line in lines]
    assert all(vm in path for path in paths), "a rule applies to the files of all VMs"
    for old, new in re.findall(r"^alias (\S+) ->\s+(\S+),$", aliases, re.MULTILINE):
        paths += [new + path.removeprefix(old) for path in paths if path.startswith(old)]
    globs = str.maketrans({".": r"\.", "*": "[^/]*", "{": "(", ",": "|", "}": ")"})
    return re.compile("|".join(path.translate(globs).replace("[^/]*[^/]*", ".*") for path in paths))


@pytest.mark.usefixtures("journal")
def test_rules_grant_the_sockets_and_scratch_files_of_a_vm_to_that_vm_alone() -> None:
    migration = LibvirtMigrations(Mock()).sockets(VM, is_target=True)
    sockets = [
        str(ExportFiles(BACKUPS).new_socket(VM)),
        f"{BACKUPS}/{confinement.backup_socket_name(BACKUPS, VM)}.nbd",
        str(socket_path(Mock(settings=Settings()), VM, 11)),
        *(str(scratch_file(Mock(vm=VM, scratch_directory=pool), "disk0")) for pool in POOLS),
        migration.pop("memory"),
        migration.pop("disks"),
    ]
    assert [path for path in sockets if not granted_to(VM).fullmatch(path)] == []
    assert [path for path in sockets if granted_to(OTHER).fullmatch(path)] == []
    assert [path for path in (*migration.values(), f"{BACKUPS}/{VM}.json") if granted_to(VM).fullmatch(path)] == []


def test_without_apparmor_sockets_keep_the_names_that_running_guests_know(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(confinement, "_SWITCH", tmp_path / "missing")
    assert confinement.backup_socket_name(BACKUPS, "abc") == "ba7816bf8f01cfea"


def test_doctor_knows_all_rule_files(tmp_path: Path) -> None:
    shipped = {str(tmp_path / path.relative_to(RULES)) for path in RULES.rglob("*") if path.is_file()}
    assert set(confinement.missing_rule_files(tmp_path)) == shipped
    assert confinement.missing_rule_files(RULES) == ()


@pytest.mark.parametrize(("missing", "expected"), [((), AppArmor(is_enabled=False)), (("rules",), None)])
async def test_doctor_misses_apparmor_only_where_our_rules_are_installed(
    monkeypatch: pytest.MonkeyPatch, missing: tuple[str, ...], expected: AppArmor | None
) -> None:
    monkeypatch.setattr(confinement, "is_enabled", lambda: False)
    monkeypatch.setattr(confinement, "missing_rule_files", lambda: missing)
    assert await apparmor_facts(Settings(), 0) == expected


@pytest.mark.parametrize(
    ("found", "warnings"),
    [
        (None, []),
        (AppArmor(denied=("an access before the test",)), []),
        (AppArmor(is_enabled=False), ["AppArmor is off, so it does not keep one guest from the disks of another"]),
        (AppArmor(is_used_by_libvirt=False), ["libvirt does not use AppArmor, so guests are not confined"]),
        (AppArmor(missing_rules=("/a",)), ["/a is missing, so AppArmor denies backups and migrations"]),
    ],
)
def test_selftest_warns_if_guests_are_not_confined(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, found: AppArmor | None, warnings: list[str]
) -> None:
    monkeypatch.setattr(selftest_host, "apparmor_facts", AsyncMock(return_value=found))
    steps = selftest_host.check_confinement(str(tmp_path))
    assert [(step.state, step.says) for step in steps] == [("warn", warning) for warning in warnings]


def test_selftest_lists_each_denial_once_and_names_it_in_its_last_line(
    journal: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    journal.append(LOADED)
    assert selftest_host.check_apparmor(0) == [SelftestStep("AppArmor", "ok", "nothing was denied")]
    journal += [OF_MAN, COMPLAINT, OPEN, OPEN]
    steps = selftest_host.check_apparmor(0)
    assert [(step.name, step.says) for step in steps] == [
        ("AppArmor denied", OPEN_TEXT),
        ("AppArmor only logged", "rpc-libvirtd may not { capable sys_rawio } (libvirtd)"),
        ("AppArmor, other programs", "man may not { read } file /a (man_filter)"),
        ("AppArmor", "different denials during the test: 3"),
    ]
    assert selftest_host.print_report([SelftestStep("start", "fail", "Permission denied")], steps) == 1
    last = capsys.readouterr().out.splitlines()[-1]
    assert last.startswith(f"step start failed: Permission denied; AppArmor denied: {OPEN_TEXT}; next: girginosvm")


async def test_newest_denial_is_last_also_if_it_is_repeated_or_the_journal_is_long(journal: list[str]) -> None:
    journal += [*[LOADED] * (2 * MIB // len(LOADED)), OPEN, OF_MAN, OPEN]
    assert [denial.program for denial in await denials.read_since(0)] == ["man", "qemu-system-x86"]


async def test_acceptance_test_gets_the_denials_of_vms_also_from_auditd(journal: list[str], tmp_path: Path) -> None:
    journal.append(OF_MAN)
    (tmp_path / "audit.log").write_text(OPEN.replace("audit: type=1400 ", "type=AVC msg=") + '\x1dFSUID="qemu"\n')
    assert (await HostTrials(Mock()).denials(1_798_000_000)).texts == (f"AppArmor: {OPEN_TEXT}",)
    assert (await HostTrials(Mock()).denials(1_798_000_002)).texts == ()


@pytest.mark.parametrize("method", ["call", "call_separately"])
@pytest.mark.parametrize(
    ("vm", "reason", "is_named"),
    [
        (VM, "Could not open '/dev/vg/a': Permission denied", True),
        (OTHER, "Could not open '/srv/my vms/a': Permission denied", True),
        (OTHER, "Could not open '/srv/b': Permission denied", False),
        (VM, "Cannot allocate memory", False),
    ],
)
async def test_error_of_libvirt_names_only_the_denial_that_explains_it(
    journal: list[str], method: str, vm: str, reason: str, is_named: bool
) -> None:
    def fail(_connection: Any) -> None:
        raise libvirt.libvirtError(reason)

    journal.append(OPEN)
    connection = LibvirtConnection("test:///default")
    with pytest.raises(HostError) as raised:
        await getattr(connection, method)(f"starting {vm}", fail)
    await connection.close()
    cause = f"; AppArmor denied: {OPEN_TEXT}" if is_named else ""
    assert (raised.value.code, raised.value.detail) == ("libvirt-refused", f"starting {vm}: {reason}{cause}")


def test_name_cannot_imitate_a_field_or_reach_the_terminal() -> None:
    name = b'/a\x1b" profile="libvirtd'.hex().upper()
    (denial,) = denials.parse([OF_MAN.replace('"/a"', name)])
    assert (denial.concerns_vms, denial.text) == (
        False,
        'man may not { read } file /a?" profile="libvirtd (man_filter)',
    )
