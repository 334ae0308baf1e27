"""The deb on plain Debian 13 with systemd, apt and a guest: upgrades, repairs, a shutdown, removal and purge."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from tests.support.lab import installable
from tests.support.lab.debian_host import DebianHost
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import wait_until

SERVICES: Final = ("girginosvm-guard", "girginosvm-raft", "girginosvm")
SETTINGS: Final = "etc/girginosvm/girginosvm.toml"
RULES: Final = "etc/apparmor.d/abstractions/libvirt-qemu.d/girginosvm"
CHECK: Final = "/usr/local/bin/worker-artifact-healthcheck.sh"
KEPT: Final = "/var/lib/girginosvm/installer"
PROGRAM: Final = "/usr/libexec/girginosvm/girginosvm.bin"
LINK: Final = "/usr/bin/girginosvm-center"


@pytest.fixture(scope="module")
def packages(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    folder = tmp_path_factory.mktemp("packages")
    return [installable.build_package(folder, release, kind="deb") for release in (1, 2)]


@pytest.fixture
def host() -> Iterator[DebianHost]:
    with Switch() as switch, DebianHost(switch=switch) as started:
        yield started


def shell(host: DebianHost, line: str) -> tuple[int, str]:
    result = host.run("bash", "-c", line, check=False, timeout=300)
    return result.returncode, result.stdout + result.stderr


def processes(host: DebianHost) -> set[int]:
    return {host.main_process(name) for name in SERVICES}


def start_guest(host: DebianHost, image: Path) -> list[int]:
    """Start the node and a VM, and return the processes of QEMU."""
    host.start_services({"tiny": image})
    host.girginosvm("image", "pull", "tiny")
    host.girginosvm("vm", "create", "web", "--image", "tiny", "--memory", "128")
    host.wait_for_vm("web", "running")
    assert len(host.qemu_processes()) == 1
    return host.qemu_processes()


def check(host: DebianHost) -> tuple[int, str, set[str], set[str]]:
    code, output = shell(host, f"{CHECK} --json")
    result = json.loads(output)
    return code, result["state"], set(result["changed"]), set(result["missing"])


@pytest.mark.lab
def test_guest_and_data_outlast_upgrade_downgrade_removal_and_purge(
    host: DebianHost, packages: list[Path], tiny: Path
) -> None:
    host.run("systemctl", "disable", "--now", "libvirtd.socket", "libvirtd.service")  # our unit starts it
    host.install(packages[0])
    assert processes(host) == {0}
    guest = start_guest(host, tiny)
    settings = (host.files / SETTINGS).read_text()
    host.run("cp", f"/{RULES}", f"/{RULES}-theirs")
    shell(host, f"sed 's|/{RULES}|&-of-another-release|' /{RULES} >/{RULES}-of-another-release")
    (host.files / "root/new.deb").write_bytes(packages[1].read_bytes())

    before = processes(host)
    host.apt("install", "/root/new.deb")
    assert processes(host).isdisjoint({0, *before})
    assert sorted(path.name for path in (host.files / RULES).parent.iterdir()) == ["girginosvm", "girginosvm-theirs"]

    before = processes(host)
    host.install(packages[0], GIRGINOSVM_NO_RESTART="1")
    assert host.run("dpkg-query", "-W", "girginosvm").stdout.endswith("-1\n")
    assert (processes(host), host.qemu_processes()) == (before, guest)
    host.wait_for_vm("web", "running")

    # As on a host on which libvirt and QEMU came only with our package.
    shell(host, "apt-mark auto $(apt-mark showmanual | grep -E 'virt|qemu|guestfish' | grep -v libvirt-clients)")
    host.run("apt-mark", "manual", "girginosvm")
    data = shell(host, "find /var/lib/girginosvm/{storage,images,pki,db/state.db} | sort")
    # Other packages of this host suggest libvirt, which would keep it without our rule.
    autoremove = ("autoremove", "--purge", "--option=APT::AutoRemove::SuggestsImportant=false")
    for action in (("remove", "girginosvm"), ("purge", "girginosvm"), autoremove):
        host.apt(*action)
        assert (processes(host), host.qemu_processes()) == ({0}, guest), action
        assert shell(host, "find /var/lib/girginosvm/{storage,images,pki,db/state.db} | sort") == (0, data[1])
        assert ((host.files / SETTINGS).read_text(), (host.files / RULES).exists()) == (settings, True)
    assert shell(host, "find /usr /etc/systemd -name '*girginosvm*' -o -lname '*girginosvm*'") == (0, "")
    assert shell(host, "dpkg-query --status libvirt-daemon-system")[0] == 1

    host.apt("install", "/root/new.deb")
    host.run("systemctl", "enable", "--now", "girginosvm-raft", "girginosvm", timeout=120)
    host.wait_for_vm("web", "running")
    assert host.qemu_processes() == guest


@pytest.mark.lab
def test_guests_are_off_before_libvirt_guests_stops(host: DebianHost, packages: list[Path], tiny: Path) -> None:
    """With this setting it would save the memory of a guest that still runs."""
    host.install(packages[0])
    start_guest(host, tiny)
    (host.files / "etc/default/libvirt-guests").write_text("ON_SHUTDOWN=suspend\n")
    host.run("systemctl", "is-active", "libvirt-guests")
    host.shut_down(240)
    host.start()
    units = ("--unit=girginosvm-guests", "--unit=libvirt-guests")
    log = host.run("journalctl", "--output=cat", *units).stdout
    assert log.index('"guest.off"') < log.index("no running guests"), log
    wait_until(host.qemu_processes, 60, "the start of the guest")


@pytest.mark.host
def test_purge_of_an_unused_package_leaves_only_what_is_not_ours(host: DebianHost, packages: list[Path]) -> None:
    theirs = host.files / "usr/local/bin/error-correlate.sh"
    theirs.write_text("theirs")
    host.install(*packages)
    assert (theirs.read_text(), processes(host)) == ("theirs", {0})
    assert host.run("stat", "-c", "%a", f"/{SETTINGS}").stdout == "600\n"
    host.apt("purge", "girginosvm")
    assert shell(host, "find /etc /usr -name '*girginosvm*' -o -lname '*girginosvm*'") == (0, "")
    assert theirs.read_text() == "theirs"


@pytest.mark.host
def test_file_check_finds_damage_and_repairs_it_from_the_kept_bundle(
    host: DebianHost, packages: list[Path], tmp_path: Path
) -> None:
    bundle = installable.build_bundle(tmp_path, packages[0], installable.create_key(tmp_path / "key"))
    (host.files / "root/install.sh").write_bytes(bundle.read_bytes())
    host.run("bash", "/root/install.sh", "--mode=node", f"--address={host.address}", "--skip-host-test", timeout=300)
    host.run("systemctl", "mask", "--now", "girginosvm-file-check.timer")
    shell(host, f"echo '# changed' >>/{SETTINGS}; touch {PROGRAM}; rm -r /usr/share/man/man8; apt-mark hold girginosvm")
    wait_until(lambda: check(host) == (0, "equal", set(), set()), 60, "the node to report its release")

    unit, folder = "/usr/lib/systemd/system/girginosvm.service", "/usr/libexec/girginosvm"
    script = "/usr/local/bin/error-correlate.sh"
    shell(host, f"rm {LINK} {script}; sed -i s/export/expert/ {PROGRAM}; echo >/{RULES}; chown nobody {unit}")
    host.run("chmod", "700", folder)
    damage = (1, "differs", {PROGRAM, f"/{RULES}", unit, folder}, {LINK, script})
    assert check(host) == damage

    lock = "import fcntl, os, sys; fcntl.lockf(file := open(sys.argv[1], 'w'), fcntl.LOCK_EX); os.system(sys.argv[2])"
    locked = host.run("python3", "-c", lock, "/var/lib/dpkg/lock-frontend", f"{CHECK} --sync").stdout
    assert locked == "skipped: another program is changing packages\n"
    code, output = shell(host, f"cd {KEPT}/packages; cp *.deb /root; echo >>girginosvm_*.deb; {CHECK} --sync")
    assert (code, "No intact bundle" in output) == (2, True), output
    assert check(host) == (1, "differs", {PROGRAM, f"/{RULES}"}, {LINK, script})  # all that dpkg's database shows
    shell(host, f"cp /root/girginosvm_*.deb {KEPT}/packages; rm {CHECK}")

    before = processes(host)
    host.run("systemctl", "start", "girginosvm-file-check", timeout=300)
    assert json.loads((host.files / "run/girginosvm/file-check.json").read_text())["state"] == "repaired"
    assert check(host) == (0, "equal", set(), set())
    assert processes(host).isdisjoint({0, *before})
    assert (host.files / SETTINGS).read_text().endswith("# changed\n")
    assert host.run("apt-mark", "showhold").stdout == "girginosvm\n"

    before = processes(host)
    code, output = shell(host, f"rm {LINK}; {CHECK} --sync")
    assert (code, processes(host)) == (0, before), output

    code, output = shell(host, f"dpkg --unpack /root/girginosvm_*.deb; {CHECK}")
    assert (code, "dpkg has not completed" in output) == (2, True), output

    host.install(packages[1])  # a release that was installed by hand is not replaced
    assert shell(host, f"rm {LINK}; {CHECK} --sync")[0] == 2
    assert host.run("dpkg-query", "-W", "girginosvm").stdout.endswith("-2\n")


@pytest.mark.build
def test_compiled_program_runs_from_the_package(host: DebianHost, compiled_build: Path, tmp_path: Path) -> None:
    host.install(installable.package_tree(compiled_build, tmp_path, 1, kind="deb"))
    host.run("girginosvm", "selftest", timeout=120)
    assert check(host)[2:] == (set(), set())
