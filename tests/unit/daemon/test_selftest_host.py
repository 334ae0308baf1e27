"""What ``selftest --host`` makes of the audit log and of the steps of the node."""

from pathlib import Path

import pytest

from girginosvm.daemon import selftest, selftest_host
from girginosvm.features.administration.selftest.requests import SelftestStep
from girginosvm.hypervisor import selinux_denials

START_S = 1_798_000_000.7
QEMU = "scontext=system_u:system_r:svirt_t:s0:c12,c345"
OLD = (
    'type=AVC msg=audit(1797999999.990:10): avc:  denied  { read } for  pid=7 comm="qemu-kvm" name="old" dev="dm-0" '
    f"ino=5 {QEMU} tcontext=system_u:object_r:var_t:s0 tclass=file permissive=0"
)
STARTED = (
    "type=VIRT_CONTROL msg=audit(1798000000.800:11): pid=9 uid=0 auid=4294967295 ses=4294967295 "
    'subj=system_u:system_r:virtqemud_t:s0 msg=\'virt=kvm op=start reason=booted vm="girginosvm-selftest-5e1f7e57" '
    'res=success\'\x1dUID="root" AUID="unset"'
)
ENFORCED = (
    'type=AVC msg=audit(1798000001.100:14): avc:  denied  { read write } for  pid=70 comm="qemu-kvm" '
    f'path=2F7372762F6D7920766D732F61 dev="dm-0" ino=6 {QEMU} tcontext=system_u:object_r:var_t:s0 tclass=file '
    "permissive=0"
)
PERMISSIVE = (
    'node=h1 type=AVC msg=audit(1798000000.900:12): avc:  denied  { relabelfrom } for  pid=9 comm="rpc-virtqemud" '
    "scontext=system_u:system_r:virtqemud_t:s0 tcontext=system_u:system_r:virtqemud_t:s0 tclass=tun_socket permissive=1"
)
OF_SYSTEMD = (
    "type=USER_AVC msg=audit(1798000001.000:13): pid=1 uid=0 auid=4294967295 ses=4294967295 "
    "subj=system_u:system_r:init_t:s0 msg='avc:  denied  { status } for auid=n/a uid=0 gid=0 "
    'path="/etc/systemd/system/a.service" scontext=system_u:system_r:httpd_t:s0 tcontext=system_u:object_r:etc_t:s0 '
    'tclass=service permissive=0 exe="/usr/lib/systemd/systemd" sauid=0 hostname=? addr=? terminal=?\'\x1dUID="root"'
)
NO_DENIAL = (
    "type=USER_AVC msg=audit(1798000001.200:15): pid=8 uid=81 auid=4294967295 ses=4294967295 "
    "msg='avc:  received policyload notice (seqno=2)  exe=\"/usr/bin/dbus-broker\" sauid=81'"
)
INVALID = 'type=SELINUX_ERR msg=audit(1798000001.300:16): op=setxattr invalid_context="system_u:object_r:virt_x_t:s0"'
ENFORCED_TEXT = "qemu-kvm (svirt_t) may not { read write } file /srv/my vms/a (var_t)"


def check(folder: Path, *records: str, mode: str = "enforcing") -> list[SelftestStep]:
    (folder / "audit.log").write_text("".join(f"{record}\n" for record in records))
    return selftest_host.check_selinux(mode, folder / "audit.log", START_S)


def test_each_denial_since_the_start_is_listed_once_and_enforced_ones_first(tmp_path: Path) -> None:
    (tmp_path / "audit.log.1").write_text(f"{OLD}\n{STARTED}\n{PERMISSIVE}\n")
    steps = check(tmp_path, OF_SYSTEMD, ENFORCED, ENFORCED, NO_DENIAL, INVALID, "type=AVC msg=aud")
    assert [(step.name, step.says) for step in steps] == [
        ("SELinux denied", ENFORCED_TEXT),
        ("SELinux denied", 'op=setxattr invalid_context="system_u:object_r:virt_x_t:s0"'),
        ("SELinux only logged", "rpc-virtqemud (virtqemud_t) may not { relabelfrom } tun_socket (virtqemud_t)"),
        (
            "SELinux, other programs",
            "/usr/lib/systemd/systemd (httpd_t) may not { status } service /etc/systemd/system/a.service (etc_t)",
        ),
        ("SELinux", "enforcing; different denials during the test: 4"),
    ]


def test_nothing_denied_is_only_claimed_if_the_log_is_written(tmp_path: Path) -> None:
    (unreadable,) = selftest_host.check_selinux("enforcing", tmp_path / "audit.log", START_S)
    assert (unreadable.state, "cannot read" in unreadable.says) == ("warn", True)
    (silent,) = check(tmp_path, OLD)
    assert (silent.state, "does auditd run?" in silent.says) == ("warn", True)
    assert check(tmp_path, OLD, STARTED) == [SelftestStep("SELinux", "ok", "enforcing, and nothing was denied")]
    assert "disabled" in check(tmp_path, mode="disabled")[0].says


def test_log_is_where_the_settings_of_auditd_say(tmp_path: Path) -> None:
    settings = tmp_path / "auditd.conf"
    assert selinux_denials.log_path(settings) == Path("/var/log/audit/audit.log")
    settings.write_text("# log_file = /old\nmax_log_file = 8\nlog_file = /srv/audit.log\n")
    assert selinux_denials.log_path(settings) == Path("/srv/audit.log")


def test_denials_do_not_fail_a_test_whose_vm_ran(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    denials = check(tmp_path, PERMISSIVE, mode="permissive")
    assert selftest_host.print_report([SelftestStep("start", "ok", "it runs")], denials) == 0
    output = capsys.readouterr().out
    assert "SELinux only logged: warning: rpc-virtqemud" in output
    assert output.endswith("this host runs VMs, but see the warnings\n")


def test_last_line_of_a_failure_has_the_denial(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    steps = [SelftestStep("start", "fail", "Permission denied", "look"), SelftestStep("delete", "ok", "gone")]
    assert selftest_host.print_report(steps, check(tmp_path, OF_SYSTEMD, PERMISSIVE, ENFORCED)) == 1
    last = capsys.readouterr().out.splitlines()[-1]
    assert last.startswith(f"step start failed: Permission denied; SELinux denied: {ENFORCED_TEXT}; next: restorecon")


def test_stopped_node_is_not_tested(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert selftest.main(["--host", "--root", str(tmp_path)]) == 7
    assert "systemctl status girginosvm" in capsys.readouterr().out.splitlines()[-1]


@pytest.mark.parametrize("arguments", [["--host", "h2"], ["--root", "/srv"]])
def test_wrong_arguments_are_refused(arguments: list[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        selftest.main(arguments)
