"""Installs, repairs and upgrades with install.sh, on hosts with a real systemd and dnf, without internet."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

import pytest

from girginosvm import __version__
from girginosvm.daemon.installation.installer import failure_reason
from tests.support.lab import installable, machine
from tests.support.lab.lab_switch import Switch
from tests.support.lab.systemd_host import SystemdHost
from tests.support.manual.lines import lines_for
from tests.support.node_processes import REPO

pytestmark = pytest.mark.host

KEPT: Final = "/var/lib/girginosvm/installer"
PASSWORD: Final = "correct horse battery"
NO_VM: Final = "--skip-host-test"
# Without /dev/kvm the VM of the installer's test is emulated at once, also where that device exists but is useless.
PREPARE: Final = f"""{installable.PREPARE}
rm -f dev/kvm
"""


class Release(NamedTuple):
    """A release in its different forms."""

    package: Path
    key: Path
    dependencies: Path  # folder with the RPMs that it requires
    bundle: Path  # with all that it requires
    foreign: Path  # the same with the signature of another key


def build_release(folder: Path, number: int, key: Path) -> Release:
    package = installable.build_package(folder, number)
    dependencies = installable.build_distribution(folder / f"distribution-{number}", package).parent
    bundle = installable.build_bundle(folder / f"bundle-{number}", package, key, dependencies)
    other = installable.create_key(folder / f"other-{number}")
    foreign = installable.build_bundle(folder / f"foreign-{number}", package, other, dependencies)
    return Release(package, key, dependencies, bundle, foreign)


@pytest.fixture(scope="module")
def releases(tmp_path_factory: pytest.TempPathFactory) -> tuple[Release, Release]:
    folder = tmp_path_factory.mktemp("releases")
    key = installable.create_key(folder / "key")
    return build_release(folder, 1, key), build_release(folder, 2, key)


@pytest.fixture
def switch() -> Iterator[Switch]:
    with Switch() as switch:
        yield switch


class InstallerHost(SystemdHost):
    """A host on which an operator runs the installer."""

    def start(self) -> None:
        super().start()
        if not self.switch:
            self.run("ip", "address", "add", "192.0.2.1/24", "dev", "br-vsw")

    def copy(self, bundle: Path) -> None:
        """Copy a bundle to the host, as an operator does."""
        shutil.copy(bundle, self.files / "root/install.sh")

    def run_installer(self, *arguments: str, stdin: str = "", script: str = "/root/install.sh") -> tuple[int, str]:
        """Run the installer. Returns its exit code and what it said."""
        result = self.run("bash", script, *arguments, check=False, timeout=300, stdin=stdin)
        return result.returncode, result.stderr + result.stdout

    def read(self, *command: str) -> Any:
        """The JSON output of a command of girginosvm."""
        return json.loads(self.run("girginosvm", *command, "-f", "json").stdout)

    def hide_data_from_qemu(self) -> None:
        """Take away the right of QEMU's user to pass through /var/lib, until ``chmod 755``."""
        self.run("chmod", "750", "/var/lib")


class Host(InstallerHost):
    """An AlmaLinux 10 host on which nothing is installed."""

    def __init__(self, name: str = "h1", switch: Switch | None = None) -> None:
        super().__init__(name, switch=switch, prepare=PREPARE)

    def installed(self) -> str:
        """The installed package."""
        return self.run("rpm", "-q", "girginosvm", check=False).stdout.strip()


def test_center_node_and_witness_are_installed_with_one_command_each(
    releases: tuple[Release, Release], switch: Switch
) -> None:
    with Host("h1", switch) as center, Host("h2", switch) as node, Host("h3", switch) as witness:
        center.run("systemctl", "start", "firewalld")  # the others join through it
        center.copy(releases[0].bundle)
        code, output = center.run_installer("--mode=center")
        assert code == 0, output
        assert "girginosvm: this host runs VMs" in output
        assert "state=done" in center.run("sh", "-c", "cat /var/lib/girginosvm/update/results/selftest-*").stdout
        assert f"https://{center.address}:1997" in output
        assert "/var/lib/girginosvm/pki/first-password" in output

        # A center installs further nodes from the files that it has kept.
        shutil.copytree(f"{center.files}{KEPT}", node.files / "root/installer")
        token = center.read("membership", "token", "create")["token"]
        join = ("--mode=node", "--non-interactive", "--center", f"https://{center.address}:1997", "--token-file", "-")
        node.hide_data_from_qemu()
        code, output = node.run_installer(*join, stdin=token, script="/root/installer/install.sh")
        reason = failure_reason(output.splitlines())  # what the panel shows
        assert (code, "step start failed" in reason, "Permission denied" in reason) == (1, True, True), output
        assert [member["name"] for member in center.read("membership", "status")["members"]] == ["h1"]

        node.run("chmod", "755", "/var/lib")
        code, output = node.run_installer(*join, stdin=token, script="/root/installer/install.sh")
        assert code == 0, output
        assert [member["name"] for member in center.read("membership", "status")["members"]] == ["h1", "h2"]

        code, output = node.run_installer(*join, NO_VM, stdin=token, script=f"{KEPT}/install.sh")
        assert (code, "this node is in the cluster of" in output, "small VM" in output) == (0, True, False), output

        (witness.files / "etc/ssh/sshd_config.d/lab.conf").write_text("PermitRootLogin yes\n")
        witness.run("chpasswd", stdin=f"root:{PASSWORD}")
        witness.run("systemctl", "start", "ssh")
        key = witness.run("ssh-keygen", "-lf", "/etc/ssh/ssh_host_ed25519_key.pub").stdout.split()[1]
        command = ("girginosvm", "node", "install", witness.address, "--witness", "--host-key", key)
        center.run(*command, "--password-file", "-", stdin=PASSWORD, timeout=300)
        members = center.read("membership", "status")["members"]
        assert [(member["name"], member["witness"]) for member in members] == [
            ("h1", False),
            ("h2", False),
            ("h3", True),
        ]
        code, output = witness.run_installer(script=f"{KEPT}/install.sh")
        assert (code, "not tested: this node is a witness" in output) == (0, True), output


@pytest.mark.soak
def test_services_are_not_started_if_libvirt_cannot_be_loaded(releases: tuple[Release, Release]) -> None:
    with Host() as host:
        host.copy(releases[0].bundle)
        host.run("bash", "-c", "echo damaged >/usr/lib/x86_64-linux-gnu/libvirt.so.0")
        code, output = host.run_installer("--mode=node")
        assert (code, "libvirt.so.0: file too short" in output.splitlines()[-1]) == (1, True), output
        assert host.run("systemctl", "is-active", "girginosvm", check=False).stdout == "inactive\n"


def test_scripts_pass_shellcheck() -> None:
    scripts = sorted(path for name in ("packaging", "assets/scripts") for path in (REPO / name).rglob("*.sh"))
    assert scripts
    assert installable.run(*machine.on_machine("shellcheck", "--severity=warning", *scripts)) == ""


def test_bundle_with_missing_dependencies_is_not_made(releases: tuple[Release, Release], tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="nothing provides qemu-kvm"):
        installable.build_bundle(tmp_path / "bundle", releases[0].package, releases[0].key, tmp_path)
    assert not (tmp_path / "bundle").exists()


def test_all_problems_are_listed_before_anything_is_changed(releases: tuple[Release, Release]) -> None:
    with Host() as host:
        host.copy(releases[0].bundle)
        assert host.run_installer("--mode=center", "--check")[0] == 0
        release = host.files / "etc/os-release"
        release.write_text(release.read_text().replace("10", "9"))
        lock = (
            "import fcntl, time; f = open('/var/lib/rpm/.rpm.lock', 'w'); fcntl.lockf(f, fcntl.LOCK_EX); time.sleep(99)"
        )
        host.run("systemd-run", "-q", "python3", "-c", lock)
        host.run("systemd-run", "-q", "python3", "-m", "http.server", "1996")
        host.run("bash", "-c", "until ss -Hltn | grep -q :1996 && lslocks | grep -q rpm; do sleep 0.1; done")

        arguments = ("--mode=center", "--admin-password-file=-", "--public-url=center", "--center=https://h", "--fast")
        code, output = host.run_installer(*arguments, stdin="short")
        assert code == 1
        problems = re.findall("problem: (.*)", output)
        expected = (
            *(
                "unknown option --fast",
                "--center and --token-file are for",
                "public URL center is not",
                "12 characters",
            ),
            *(
                "AlmaLinux 9.0 (Purple Lion) on x86_64; AlmaLinux 10 or Debian 13",
                "port 1996 is used by another program: ",
                "python3",
            ),
        )
        assert len(problems) == len(expected), output
        assert [text for text in expected if not any(text in problem for problem in problems)] == []

        code, output = host.run_installer(
            "--mode=node", "--center=https://192.0.2.1:1", "--token-file=-", stdin="ops-..."
        )
        assert (code, "https://192.0.2.1:1 does not answer" in output) == (1, True), output
        assert not (host.files / "var/lib/girginosvm").exists()
        assert "not installed" in host.installed()


def test_changed_bundle_is_refused(releases: tuple[Release, Release]) -> None:
    original = releases[0].bundle.read_bytes()
    marks = (
        b"# Installs girg",
        b"#file ",
        b"packages/girginosvm",
        b"BEGIN SSH SIG",
        b"ssh-ed25519",
        b"<?xml",
        b"#archive\n",
    )
    places = [original.rindex(mark) + len(mark) - 1 for mark in marks]
    places += [releases[0].bundle.stat().st_size * tenth // 10 for tenth in range(3, 10)]
    with Host() as host:
        copy = host.files / "root/install.sh"
        for place in places:
            changed = bytearray(original)
            changed[place] ^= 1
            copy.write_bytes(changed)
            code, output = host.run_installer("--mode=node")
            assert code != 0, (place, output)
            assert "not installed" in host.installed()
        copy.write_bytes(original[:-1000])
        code, output = host.run_installer("--mode=node")
        assert (code, "the bundle was changed" in output) == (1, True), output


@pytest.mark.soak
def test_killed_installation_is_continued(releases: tuple[Release, Release]) -> None:
    """Kills each run at the first step that no earlier run has reached. dnf is killed, too, while it runs a script."""
    seen: set[str] = set()
    failures: list[list[str]] = []
    command = ("bash", "/root/install.sh", "--mode=center", "--node-name=n1", "--admin-password-file=-", NO_VM)
    with Host() as host:
        host.copy(releases[0].bundle)
        semodule = host.files / "usr/sbin/semodule"
        semodule.unlink()
        semodule.write_text(
            "#!/bin/sh\necho >>/root/semodule-calls\n[ ! -e /root/kill-dnf ] && exit\n"
            "rm /root/kill-dnf\nkill -9 $(ps -o ppid= $PPID)\n"
        )
        semodule.chmod(0o755)
        (host.files / "root/kill-dnf").touch()
        while True:
            run = subprocess.Popen(
                host.command_inside(*command),
                stdin=subprocess.PIPE,
                stderr=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                text=True,
                start_new_session=True,
            )
            with run:
                assert run.stdin
                assert run.stderr
                run.stdin.write(PASSWORD)
                run.stdin.close()
                lines = []
                for line in run.stderr:
                    lines.append(line)
                    if line not in seen and "warning" not in line:
                        seen.add(line)
                        os.killpg(run.pid, signal.SIGKILL)
                        break
            if run.returncode == 0:
                break
            failures += [] if run.returncode == -signal.SIGKILL else [lines[-1:]]
            assert len(failures) < 10, failures
        assert len(seen) > 6
        assert len((host.files / "root/semodule-calls").read_text()) > 1
        assert [center["name"] for center in host.read("center", "status")] == ["n1"]
        assert sorted(path.name for path in (host.files / KEPT[1:]).parent.glob("installer*")) == ["installer"]

        host.copy(releases[1].bundle)
        (host.files / "root/kill-dnf").touch()
        calls = (host.files / "root/semodule-calls").read_text()
        code, output = host.run_installer()
        assert (code, "run the installer again" in output) == (1, True), output
        code, output = host.run_installer(NO_VM)
        assert code == 0, output
        assert host.installed() == f"girginosvm-{__version__}-2.el10.x86_64"
        assert len((host.files / "root/semodule-calls").read_text()) > len(calls) + 1


def test_upgrade_accepts_only_the_installed_key(releases: tuple[Release, Release]) -> None:
    old, new = releases
    fingerprint = installable.run("ssh-keygen", "-lf", new.foreign.parent.with_name("other-2.pub")).split()[1]
    with Host() as host:
        host.copy(old.bundle)
        in_terminal = ("script", "-qec", f"bash /root/install.sh --mode=center {NO_VM}", "/dev/null")
        output = host.run(*in_terminal, stdin=f"{PASSWORD}\n{PASSWORD}\n", timeout=300).stdout
        assert "the one that you have given" in output
        first = host.installed()

        program = host.files / "usr/libexec/girginosvm/girginosvm.bin"
        program.write_text("damaged")
        (host.files / "etc/girginosvm/girginosvm.toml").unlink()
        code, output = host.run_installer(NO_VM)
        assert (code, "damaged" in program.read_text()) == (0, False), output

        for bundle, script in ((new.foreign, "/root/install.sh"), (new.foreign, f"{KEPT}/install.sh")):
            host.copy(bundle)
            arguments = ("--bundle", "/root/install.sh") if script.startswith(KEPT) else ()
            code, output = host.run_installer(*arguments, script=script)
            assert (code, f"signed with the key {fingerprint}" in output) == (1, True), output
            assert host.installed() == first

        # A bundle of somebody else, who adds the own key behind the installed one.
        forged, other = host.files / "root/forged", new.foreign.parent.with_name("other-2")
        shutil.copytree(f"{host.files}{KEPT}", forged)
        (forged / "install.sh").write_text("touch /root/stranger\n")
        (forged / "SHA256SUMS").write_text(installable.run("bash", "-c", f"cd {forged} && sha256sum install.sh"))
        (forged / "SHA256SUMS.sig").unlink()
        installable.run("ssh-keygen", "-Y", "sign", "-n", "girginosvm-bundle", "-f", other, forged / "SHA256SUMS")
        with (forged / "signer.pub").open("a") as signer:
            signer.write(f'girginosvm namespaces="*" {other.with_suffix(".pub").read_text()}')
        code, output = host.run_installer("--bundle", "/root/forged/install.sh", script=f"{KEPT}/install.sh")
        assert (code, "signature of its list of files is wrong" in output) == (1, True), output
        assert not (host.files / "root/stranger").exists()

        settings = host.files / "etc/girginosvm/girginosvm.toml"
        settings.write_text("adress = 1\n")
        code, output = host.run_installer(script=f"{KEPT}/install.sh")
        assert (code, "adress" in output.splitlines()[-1]) == (1, True), output
        settings.write_text("")

        host.copy(new.bundle)
        started = host.run("systemctl", "show", "-P", "MainPID", "girginosvm").stdout
        host.hide_data_from_qemu()  # that is reported, but the upgrade is complete
        code, output = host.run_installer("--bundle", "/root/install.sh", script=f"{KEPT}/install.sh")
        assert (code, "step start failed" in output.splitlines()[-1]) == (1, True), output
        host.run("chmod", "755", "/var/lib")
        assert "-2.el10" in host.run("ls", f"{KEPT}/packages").stdout
        assert host.installed() == first.replace("-1.el10", "-2.el10")
        assert host.run("systemctl", "show", "-P", "MainPID", "girginosvm").stdout != started
        assert [center["state"] for center in host.read("center", "status")] == ["serving"]

        # Of all older bundles, only the previous one is accepted.
        host.run("mv", f"{KEPT}.previous", "/root/previous")
        host.copy(old.bundle)
        code, output = host.run_installer()
        assert (code, "which is newer than" in output) == (1, True), output
        host.run("mv", "/root/previous", f"{KEPT}.previous")
        settings.write_text("of_the_new_release = 1\n")
        code, output = host.run_installer(script=f"{KEPT}.previous/install.sh")
        assert (code, "nothing was changed" in output, "of_the_new_release" in output) == (1, True, True), output
        settings.write_text("")
        code, output = host.run_installer(NO_VM, script=f"{KEPT}.previous/install.sh")
        assert (code, host.installed()) == (0, first), output
        assert [path.name for path in (host.files / KEPT[1:]).parent.glob("installer*")] == ["installer"]

        host.copy(new.foreign)
        code, output = host.run_installer("--key", fingerprint, NO_VM)
        assert code == 0, output
        assert fingerprint in host.run("ssh-keygen", "-lf", f"{KEPT}/signer.pub").stdout


@pytest.mark.soak
def test_full_disk_changes_nothing_and_repositories_are_used(releases: tuple[Release, Release], tmp_path: Path) -> None:
    """The bundle has no dependencies, so they come from the repositories of the host. firewalld runs."""
    release = releases[0]
    bundle = installable.build_bundle(tmp_path, release.package, release.key)
    with Host() as host:
        host.copy(bundle)
        host.run("systemctl", "start", "firewalld")
        code, output = host.run_installer("--mode=node")
        assert (code, "nothing provides" in output) == (1, True), output

        shutil.copytree(release.dependencies, host.files / "root/repository")
        host.run("createrepo_c", "-q", "/root/repository")
        (host.files / "etc/yum.repos.d").mkdir()
        repository = "[baseos]\nname=BaseOS\nbaseurl=file:///root/repository\ngpgcheck=0\n"
        (host.files / "etc/yum.repos.d/almalinux.repo").write_text(repository)
        host.run("mount", "-t", "tmpfs", "-o", "nr_inodes=1", "tmpfs", "/usr/libexec")
        code, output = host.run_installer("--mode=node")
        assert (code, "/usr/libexec filesystem" in output) == (1, True), output
        assert "not installed" in host.installed()

        host.run("umount", "/usr/libexec")
        (line,) = lines_for("installer")
        host.run("bash", "-c", line.replace("https://update.girginos.net", "file:///root"), timeout=300)
        assert [center["public_url"] for center in host.read("center", "status")] == [
            "https://center.yourdomain.com:1997"
        ]
        assert "admin@yourdomain.com" in host.run("girginosvm", "user", "list").stdout
        for scope in ((), ("--permanent",)):
            assert "girginosvm" in host.run("firewall-cmd", *scope, "--list-services").stdout
