"""The two scripts of the manual on a host with systemd, with its real journal and rpm."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final

import pytest

from tests.integration.test_installer import KEPT, NO_VM, Host
from tests.support.lab import installable
from tests.support.lab.namespaces import wait_until
from tests.support.manual.lines import lines_for

pytestmark = pytest.mark.host

CORRELATE: Final = '/usr/local/bin/error-correlate.sh --since "1h ago"'
CHECK: Final = "/usr/local/bin/worker-artifact-healthcheck.sh --check --json"
SYNC: Final = "/usr/local/bin/worker-artifact-healthcheck.sh --sync"
PROGRAM: Final = "/usr/libexec/girginosvm/girginosvm.bin"
LINK: Final = "/usr/bin/girginosvm-center"
UPDATE: Final = "/var/lib/girginosvm/update/request"
FULL: Final = "cannot write data to file '/etc/libvirt/qemu/web.xml.new': No space left on device"


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    """The tests run in their order: the first two need clean logs. The timer is stopped, and repairs nothing."""
    folder = tmp_path_factory.mktemp("release")
    package = installable.build_package(folder)
    dependencies = installable.build_distribution(folder / "distribution", package).parent
    bundle = installable.build_bundle(folder / "bundle", package, installable.create_key(folder / "key"), dependencies)
    with Host() as started:
        started.run("systemctl", "log-target", "journal")  # as on a real host
        started.copy(bundle)
        code, output = started.run_installer("--mode=node", NO_VM)
        assert code == 0, output
        started.run("systemctl", "is-active", "girginosvm-file-check.timer")
        started.run("systemctl", "stop", "girginosvm-file-check.timer")
        started.run("systemctl", "mask", "--runtime", "girginosvm-file-check.timer")
        yield started


def shell(host: Host, line: str) -> tuple[int, str]:
    result = host.run("bash", "-c", line, check=False, timeout=300)
    return result.returncode, result.stdout + result.stderr


def check(host: Host) -> tuple[int, str, list[str], list[str]]:
    code, output = shell(host, CHECK)
    result = json.loads(output)
    return code, result["state"], result["changed"], result["missing"]


def causes(host: Host) -> dict[str, Any]:
    host.run("journalctl", "--sync")
    return {cause["code"]: cause for cause in json.loads(shell(host, f"{CORRELATE} --json")[1])["causes"]}


def doctor(host: Host) -> str:
    checks = json.loads(shell(host, "girginosvm doctor -f json")[1])["checks"]
    return next(each["code"] for each in checks if each["name"] == "files")


def property_of(host: Host, unit: str, name: str) -> str:
    return host.run("systemctl", "show", "-P", name, unit).stdout.strip()


def test_lines_of_the_manual_succeed_in_their_order(host: Host) -> None:
    wait_until(lambda: check(host)[1] != "unchecked", 60, "the node to report its release")
    for line in lines_for("systemd"):
        code, output = shell(host, line)
        assert code == 0, f"{line}\n{output}"


def test_agent_may_read_the_journal_from_within_its_unit(host: Host) -> None:
    (node,) = json.loads(shell(host, "girginosvm node list -f json")[1])
    code, output = shell(host, f"girginosvm node show --log {node['name']} --writer girginosvm --limit 1000")
    assert (code, " girginosvm-raft: " in output) == (0, True), output


def test_causes_are_found_in_the_journal_without_the_services(host: Host) -> None:
    host.run("logger", "-p", "kern.crit", "-t", "kernel", "Out of memory: Killed process 9 (qemu-kvm)")
    host.run("logger", "-t", "systemd", "--id=77", "girginosvm.service: Failed with result 'signal'.")
    host.run("journalctl", "--sync")
    code, output = shell(host, CORRELATE)
    assert (code, "No known cause" in output) == (0, True), output

    host.run("systemctl", "kill", "--signal=KILL", "girginosvm")
    wait_until(lambda: property_of(host, "girginosvm", "NRestarts") == "1", 60, "the restart")
    host.run("systemctl", "stop", "girginosvm", "girginosvm-raft")
    code, output = shell(host, CORRELATE)
    assert (code, "girginosvm.service: Failed with result 'signal'" in output) == (1, True), output

    # The kernel's log is not this host's own. So a critical cause comes from a program in the name of libvirt's unit.
    host.run("systemd-run", "--unit=virtqemud", "--wait", "sh", "-c", f'echo "{FULL}"; journalctl --sync')
    assert (shell(host, CORRELATE)[0], list(causes(host))) == (2, ["disk-full", "service-failed"])
    assert check(host)[:2] == (2, "unchecked")
    host.run("systemctl", "start", "girginosvm", timeout=120)


def test_damaged_and_deleted_files_are_found_and_repaired_but_not_during_an_update(host: Host) -> None:
    shell(host, "echo '# changed' >>/etc/girginosvm/girginosvm.toml")
    wait_until(lambda: check(host) == (0, "equal", [], []), 60, "the node to report its release")
    assert doctor(host) == "files.ok"
    agent, guests = property_of(host, "girginosvm", "MainPID"), property_of(host, "girginosvm-guests", "InvocationID")

    shell(host, f"rm {LINK}")
    assert (check(host), doctor(host)) == ((1, "differs", [], [LINK]), "files.differ")
    shell(host, f": >{PROGRAM}")
    assert check(host) == (1, "differs", [PROGRAM], [LINK])
    assert shell(host, CORRELATE)[0] == 1

    # The update service would take the request below, and hold the installer's lock during the later checks.
    host.run("systemctl", "stop", "girginosvm-update.path")
    for line in (
        f"flock /run/girginosvm-install.lock {SYNC}",
        f"install -D /dev/null {UPDATE}; {SYNC}; code=$?; rm {UPDATE}; exit $code",
    ):
        assert shell(host, line) == (2, "skipped: girginosvm is being installed or updated\n")
    host.run("systemctl", "start", "girginosvm-update.path")
    code, output = shell(host, f"cd {KEPT}/packages; cp girginosvm-*.rpm /root; echo >>girginosvm-*.rpm; {SYNC}")
    assert (code, "No intact bundle" in output) == (2, True), output
    shell(host, f"cp /root/girginosvm-*.rpm {KEPT}/packages")
    assert (host.files / PROGRAM[1:]).read_bytes() == b""

    host.run("systemctl", "start", "girginosvm-file-check", timeout=300)
    assert (doctor(host), "files-differ" in causes(host)) == ("files.repaired", True)
    assert check(host) == (0, "equal", [], [])
    assert property_of(host, "girginosvm", "MainPID") not in ("0", agent)
    assert property_of(host, "girginosvm-guests", "InvocationID") == guests
    assert (host.files / "etc/girginosvm/girginosvm.toml").read_text().endswith("# changed\n")

    agent = property_of(host, "girginosvm", "MainPID")
    code, output = shell(host, f"rm {LINK}; {SYNC}")
    assert (code, property_of(host, "girginosvm", "MainPID")) == (0, agent), output
    assert shell(host, "rpm -V girginosvm | grep -v ' c /'")[1] == ""


def test_release_that_was_installed_by_hand_is_not_replaced(
    host: Host, tmp_path_factory: pytest.TempPathFactory
) -> None:
    newer = installable.build_package(tmp_path_factory.mktemp("newer"), 2)
    (host.files / "root/newer.rpm").write_bytes(newer.read_bytes())
    host.run("systemctl", "unmask", "--runtime", "girginosvm-file-check.timer")
    host.run(*installable.RPM, "-U", "/root/newer.rpm")
    host.run("systemctl", "restart", "girginosvm", timeout=120)  # as AlmaLinux does after an upgrade
    host.run("systemctl", "is-active", "girginosvm-file-check.timer")
    assert check(host) == (1, "differs", [], [])
    assert shell(host, f"rm {LINK}; {SYNC}")[0] == 2
    assert host.installed() == newer.stem
