"""install.sh on hosts with Debian 13, a real systemd, apt and dpkg, and no internet.

The hosts have nearly all packages that the deb requires. Small ones stand for those that they get from the bundle.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from girginosvm import __version__
from tests.integration.test_installer import KEPT, NO_VM, PASSWORD, Host, InstallerHost
from tests.support.lab import installable
from tests.support.lab.debian_host import DebianHost
from tests.support.lab.lab_switch import Switch
from tests.support.lab.update_lab import LOCK_DPKG, NO_REPOSITORIES
from tests.support.releases import build_bundle

pytestmark = [pytest.mark.host, pytest.mark.soak]

REQUIRED: Final = "swtpm-tools"
RECOMMENDED: Final = "ldap-utils"
LIBRARY: Final = "library"  # which REQUIRED needs in exactly its own version
NOT_OURS: Final = "recommended-by-another"
PREPARE: Final = f"""
rm -f dev/kvm
chroot . sh -ec '{NO_REPOSITORIES}; update-alternatives --quiet --set awk /usr/bin/mawk
    dpkg --purge {REQUIRED} {RECOMMENDED}'
"""
# Each script of the required package kills dpkg once, if the host has the file /root/kill-SCRIPT.
KILLING_SCRIPT: Final = '#!/bin/sh\n! rm "/root/kill-${0##*[./]}" 2>/dev/null || kill -9 $PPID\n'
WRITE_INDEX: Final = """
cd /srv/repository
for file in *.deb; do
    name=${file%%_*}.deb
    mv $file $name
    dpkg-deb --field $name
    printf 'Filename: ./%s\\nSize: %s\\nSHA256: %.64s\\n\\n' $name $(stat -c %s $name) "$(sha256sum $name)"
done >Packages
"""
SETTINGS_OF_APT: Final = "find /etc/apt/sources.list* /var/lib/apt/lists -type f -printf '%p %T@ %s\\n' | sort"


class Releases(NamedTuple):
    """Two releases of the package, each in a bundle with all that it requires."""

    old: Path  # also for AlmaLinux
    new: Path
    package: Path
    key: Path
    dependencies: Path


def build_stand_in(
    folder: Path, name: str, *fields: str, version: int = 99, files: dict[str, str] | None = None
) -> Path:
    """Put a package into ``folder``, under the name that apt gives it."""
    root = folder.with_name(f"root-{name}")
    control = (
        f"Package: {name}",
        f"Version: 1:{version}",
        "Architecture: all",
        "Maintainer: none",
        *fields,
        "Description: none",
    )
    for path, text in {"DEBIAN/control": "\n".join(control) + "\n", **(files or {})}.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
        (root / path).chmod(0o755 if text.startswith("#!") else 0o644)
    package = folder / f"{name}_1%3a{version}_all.deb"
    installable.run("dpkg-deb", "--build", root, package)
    return package


@pytest.fixture(scope="module")
def releases(tmp_path_factory: pytest.TempPathFactory) -> Releases:
    folder = tmp_path_factory.mktemp("releases")
    key, rpm = installable.create_key(folder / "key"), installable.build_package(folder)
    old, new = (installable.build_package(folder, number, kind="deb") for number in (1, 2))
    dependencies = installable.build_distribution(folder / "distribution", rpm).parent
    names = {entry.split()[0] for entry in installable.run("dpkg-deb", "--field", old, "Depends").split(",")}
    provides = ", ".join(f"{name} (= 9:99)" for name in sorted(names - {REQUIRED}))
    build_stand_in(dependencies, "distribution", f"Provides: {provides}")
    files = {"DEBIAN/preinst": KILLING_SCRIPT, "DEBIAN/postinst": KILLING_SCRIPT}
    files |= {"etc/stand-in.conf": "of the package\n", "DEBIAN/conffiles": "/etc/stand-in.conf\n"}
    build_stand_in(dependencies, REQUIRED, f"Depends: {LIBRARY} (= 1:99)", f"Recommends: {NOT_OURS}", files=files)
    for name in (LIBRARY, RECOMMENDED, NOT_OURS):
        build_stand_in(dependencies, name)
    first = build_bundle(folder / "old", [rpm, old], key, dependencies)
    return Releases(first, build_bundle(folder / "new", [new], key, dependencies), old, key, dependencies)


class Debian(InstallerHost, DebianHost):
    """A host on which nothing is installed, and whose awk is mawk."""

    def __init__(self, name: str = "h1", switch: Switch | None = None) -> None:
        super().__init__(name, switch=switch, prepare=PREPARE)

    def installed(self) -> str:
        return self.run("dpkg-query", "-W", "-f", "${Version} ${db:Status-Status}", "girginosvm", check=False).stdout

    def packages(self) -> set[str]:
        """The names of all packages, none of which is unfinished."""
        assert self.run("dpkg", "--audit").stdout == ""
        return set(self.run("dpkg-query", "-W", "-f", "${Package} ").stdout.split())


@pytest.fixture
def host(releases: Releases) -> Iterator[Debian]:
    with Debian() as host:
        host.copy(releases.old)
        yield host


def test_bundle_with_missing_dependencies_is_not_made(releases: Releases, tmp_path: Path) -> None:
    shutil.copytree(releases.dependencies, tmp_path / "deps", ignore=shutil.ignore_patterns(f"{REQUIRED}_*"))
    with pytest.raises(AssertionError, match=f"Depends: {REQUIRED} but it is not installable"):
        build_bundle(tmp_path / "bundle", [releases.package], releases.key, tmp_path / "deps")
    assert not (tmp_path / "bundle").exists()


def test_killed_dpkg_is_continued_from_the_bundle_alone_and_the_host_is_repaired_and_upgraded(
    host: Debian, releases: Releases
) -> None:
    (host.files / "etc/apt/sources.list").write_text("deb file:/media/absent trixie main\n")
    (host.files / "etc/apt/apt.conf.d/release").write_text('APT::Default-Release "trixie";\n')
    (host.files / "var/lib/apt/lists/of-the-host_Packages").touch()
    (host.files / "etc/stand-in.conf").write_text("of the operator\n")  # dpkg would ask about it
    before, settings = host.packages(), host.run("sh", "-c", SETTINGS_OF_APT).stdout
    for script, state in (("preinst", "half-installed"), ("postinst", "half-configured")):
        (host.files / f"root/kill-{script}").touch()
        code, output = host.run_installer("--mode=node", NO_VM)
        assert (code, "run the installer again" in output) == (1, True), output
        assert host.run("dpkg-query", "-W", "-f", "${db:Status-Status}", REQUIRED).stdout == state, output
        if script == "preinst":  # apt may also have unpacked a package before what that requires
            shutil.copy(releases.package, host.files / "root/package.deb")
            host.run("dpkg", "--unpack", "/root/package.deb")
    code, output = host.run_installer("--mode=node", NO_VM)
    assert (code, "firewall" in output) == (0, False), output
    assert host.packages() - before == {"girginosvm", REQUIRED, LIBRARY, RECOMMENDED}
    assert (host.files / "etc/stand-in.conf").read_text() == "of the operator\n"
    assert host.run("sh", "-c", SETTINGS_OF_APT).stdout == settings
    assert [path.name for path in (host.files / KEPT[1:]).parent.glob("installer*")] == ["installer"]

    agent = host.main_process("girginosvm")
    code, output = host.run_installer(NO_VM)
    assert (code, "installing" in output, host.main_process("girginosvm")) == (0, False, agent), output

    program = host.files / "usr/libexec/girginosvm/girginosvm.bin"
    program.write_text("damaged")
    code, output = host.run_installer(NO_VM)
    assert (code, "damaged" in program.read_text()) == (0, False), output

    host.run("dpkg", "--purge", RECOMMENDED)
    host.copy(releases.new)
    agent = host.main_process("girginosvm")
    code, output = host.run_installer("--bundle", "/root/install.sh", NO_VM, script=f"{KEPT}/install.sh")
    assert (code, host.installed()) == (0, f"{__version__}-2 installed"), output
    assert (RECOMMENDED in host.packages(), host.main_process("girginosvm") in (0, agent)) == (False, False)
    code, output = host.run_installer(NO_VM, script=f"{KEPT}.previous/install.sh")
    assert (code, host.installed()) == (0, f"{__version__}-1 installed"), output

    host.run("apt-mark", "hold", "girginosvm")
    code, output = host.run_installer(NO_VM)
    assert (code, "nothing was changed: the package girginosvm is held" in output) == (1, True), output


def test_bundle_whose_packages_do_not_fit_the_host_changes_nothing(host: Debian, tmp_path: Path) -> None:
    """As with systemd on a host from another point release."""
    folder = tmp_path / "packages"
    folder.mkdir()
    for version, reason in ((98, "apt would have to remove companion,"), (100, f"Depends: {LIBRARY} (= 1:99)")):
        host.run("dpkg", "--purge", "companion")
        host.install(
            build_stand_in(folder, LIBRARY, version=version),
            build_stand_in(folder, "companion", f"Depends: {LIBRARY} (= 1:{version})", version=version),
        )
        code, output = host.run_installer("--mode=node")
        assert (code, "nothing was changed" in output, reason in output) == (1, True, True), output
        assert (host.installed(), (host.files / "var/lib/girginosvm").exists()) == ("", False)


def test_obstacles_are_named_and_repositories_are_used(host: Debian, releases: Releases, tmp_path: Path) -> None:
    def refusal(*arguments: str) -> str:
        code, output = host.run_installer("--mode=node", *arguments, stdin="ops-...")
        assert (code, host.installed()) == (1, ""), output
        return output

    host.run("sh", "-c", LOCK_DPKG)
    assert "nothing was changed: python3 (process" in refusal()
    host.run("systemctl", "stop", "lock")

    shutil.copytree(releases.dependencies, host.files / "srv/repository")
    host.run("sh", "-c", f"dpkg --unpack /srv/repository/{NOT_OURS}_*")
    assert f"nothing was changed: dpkg has not finished the installation of {NOT_OURS}" in refusal()
    host.run("dpkg", "--purge", NOT_OURS)

    host.run("sh", "-c", "mv /usr/bin/ssh-keygen /usr/bin/curl /usr/bin/ss /root")
    output = refusal("--center=https://192.0.2.1:1", "--token-file=-")
    for reason in ("apt install openssh-client", "apt install iproute2", "https://192.0.2.1:1 does not answer"):
        assert reason in output
    host.run("sh", "-c", "mv /root/ssh-keygen /root/ss /usr/bin")
    host.run("systemd-run", "-q", "python3", "-m", "http.server", "--bind", "192.0.2.1", "1")
    host.run("sh", "-c", "until ss -Hltn sport = :1 | grep -q .; do sleep 0.1; done")
    code, output = host.run_installer(
        "--mode=node", "--check", "--center=https://192.0.2.1:1", "--token-file=-", stdin="t"
    )
    assert (code, "not found" in output) == (0, False), output
    host.run("mv", "/root/curl", "/usr/bin")

    host.copy(build_bundle(tmp_path, [releases.package], releases.key))
    assert f"Depends: {REQUIRED}" in refusal()
    (host.files / "etc/apt/sources.list").write_text("deb http://127.0.0.1:9/debian trixie main\n")
    assert "apt cannot read http://127.0.0.1:9/debian/" in refusal().splitlines()[-1]
    host.run("sh", "-ec", WRITE_INDEX)
    (host.files / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/repository ./\n")
    chains = "chain rest { drop; }; chain input { type filter hook input priority 0; iif != lo jump rest; }"
    host.run("nft", f"table inet other {{ {chains}; }}")
    code, output = host.run_installer("--mode=witness")
    assert code == 0, output
    assert host.read("membership", "status")["members"][0]["api"] == "192.0.2.1:1996"
    assert "the firewall nftables (table inet other) drops packets to this host; it has to let in TCP ports" in output
    assert host.packages() & {REQUIRED, RECOMMENDED, NOT_OURS} == {REQUIRED, RECOMMENDED}

    host.run("nft", "flush chain inet other input")  # now no packet reaches the chain that drops
    code, output = host.run_installer()
    assert (code, "firewall" in output) == (0, False), output


def test_center_with_debian_installs_hosts_of_both_platforms_over_ssh(releases: Releases) -> None:
    with (
        Switch() as switch,
        Debian("h1", switch) as center,
        Debian("h2", switch) as node,
        Host("h3", switch) as witness,
    ):
        center.copy(releases.old)
        code, output = center.run_installer("--mode=center")
        assert (code, "girginosvm: this host runs VMs" in output, "firewall" in output) == (0, True, False), output
        assert "state=done" in center.run("sh", "-c", "cat /var/lib/girginosvm/update/results/selftest-*").stdout
        for host, options in ((node, ()), (witness, ("--witness",))):
            (host.files / "etc/ssh/sshd_config.d/lab.conf").write_text("PermitRootLogin yes\n")
            host.run("chpasswd", stdin=f"root:{PASSWORD}")
            host.run("systemctl", "start", "ssh")
            key = host.run("ssh-keygen", "-lf", "/etc/ssh/ssh_host_ed25519_key.pub").stdout.split()[1]
            command = ("girginosvm", "node", "install", host.address, *options, "--host-key", key)
            center.run(*command, "--password-file", "-", stdin=PASSWORD, timeout=300)
        members = center.read("membership", "status")["members"]
        assert {member["name"]: member["witness"] for member in members} == {"h1": False, "h2": False, "h3": True}
        assert node.installed() == f"{__version__}-1 installed"
        assert witness.installed() == f"girginosvm-{__version__}-1.el10.x86_64"
