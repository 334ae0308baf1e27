"""Three releases as signed bundles, and hosts with systemd that were installed from the oldest one."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from girginosvm import __version__
from girginosvm.hypervisor.release.driver import HostReleases
from tests.support.lab import installable
from tests.support.lab.almalinux_host import AlmaLinuxHost, ProductHost, build_requirements
from tests.support.lab.debian_host import DebianHost
from tests.support.lab.installable import Kind
from tests.support.lab.lab_switch import Switch
from tests.support.node_processes import REPO
from tests.support.releases import Publisher, build_bundle

OLD: Final = __version__
NEW: Final = "98.0.0"  # has one more feature level
BROKEN: Final = "99.0.0"  # passes all checks, but its agent ends at once
AGENT_FAULT: Final = "this agent cannot start"
DATA: Final = "/var/lib/girginosvm"
MIRROR: Final = "/srv/releases"
# A host with Debian has the sources and lists of the target system, but cannot download anything.
NO_REPOSITORIES: Final = "rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/* /var/lib/apt/lists/*_*"
# Holds the lock of dpkg, as apt does, until the unit ``lock`` is stopped.
LOCK_DPKG: Final = (
    "systemd-run -q --unit=lock python3 -c \"import fcntl, time; file = open('/var/lib/dpkg/lock-frontend', 'w'); "
    'fcntl.lockf(file, fcntl.LOCK_EX); time.sleep(600)"; '
    "until lslocks --notruncate | grep -q lock-frontend; do /usr/bin/sleep 0.1; done"
)


def program_of(version: str) -> str:
    if version == OLD:
        return installable.PROGRAM
    program = installable.PROGRAM.replace("-m girginosvm", f"-m tests.support.lab.later_release {version}")
    fault = f'[ "$1" != agent ] || {{ echo {AGENT_FAULT}; exit 1; }}\n' if version == BROKEN else ""
    return program.replace("exec ", f"{fault}exec ")


class RealPublisher(Publisher):
    """Has the bundles of ``OLD``, ``NEW`` and ``BROKEN`` in its mirror, with real packages of these kinds."""

    oldest = OLD

    def __init__(self, folder: Path, kinds: Sequence[Kind] = ("rpm",)) -> None:
        super().__init__(folder)
        self.packages: dict[Kind, dict[str, Path]] = {kind: {} for kind in kinds}
        self._publish_all()
        if "rpm" in kinds:
            self.requirements = build_requirements(folder / "requirements", self.packages["rpm"][self.oldest])

    def _publish_all(self) -> None:
        for version in (OLD, NEW, BROKEN):
            self._publish(version, program_of(version))

    def _publish(self, version: str, program: str, source: Path = REPO, **settings: str) -> None:
        folder = self.mirror.parent
        tree = folder / f"tree-{version}"
        tree.mkdir()
        (tree / "girginosvm.bin").write_text(program)
        (tree / "girginosvm.bin").chmod(0o755)
        (tree / f"only-in-{version}").touch()
        settings |= {"PACKAGE_VERSION": version, "XDG_CACHE_HOME": str(folder)}
        for kind, built in self.packages.items():
            built[version] = installable.package_tree(tree, folder / kind, 1, source, kind=kind, **settings)
        build_bundle(self.mirror, [built[version] for built in self.packages.values()], self.key, source=source)


def bundle_path(version: str) -> str:
    """Where each host has the bundle of a release."""
    return f"{MIRROR}/girginosvm-{version}-install.sh"


class UpdateHost(ProductHost):
    """A host with a copy of a mirror. A release has to be healthy on it for ``stable_s``; None: as in production."""

    kind: Kind

    def __init__(self, name: str, switch: Switch, publisher: RealPublisher, *, stable_s: int | None = 3) -> None:
        super().__init__(name, switch=switch)
        self._publisher = publisher
        self._stable_s = stable_s

    def install_old_release(self, *options: str, settings: str = "", stdin: str | None = None) -> None:
        """Run the oldest bundle with these options, as an operator does."""
        shutil.copytree(self._publisher.mirror, self.files / MIRROR[1:])
        if self._stable_s is not None:
            folder = self.files / "etc/systemd/system/girginosvm-update.service.d"
            folder.mkdir()
            (folder / "lab.conf").write_text(f"[Service]\nEnvironment=UPDATE_STABLE_S={self._stable_s}\n")
        (self.files / "etc/girginosvm").mkdir()
        (self.files / "etc/girginosvm/girginosvm.toml").write_text(settings)
        options = (*options, "--address", self.address, "--skip-host-test", "--non-interactive")
        self.run("bash", bundle_path(self._publisher.oldest), *options, timeout=600, stdin=stdin)

    @property
    def releases(self) -> HostReleases:
        """The driver that the host's agent has, until the next boot."""
        return HostReleases(self.files / DATA[1:])

    def intact_release(self) -> str:
        """The version of the package, whose files are all there and unchanged, and which the agent runs."""
        version, changed, owned = self._examine_package()
        assert changed == []
        assert set(self.run("find", "/usr/libexec/girginosvm").stdout.splitlines()) <= owned
        assert self.girginosvm("health")["version"] == version
        return version

    def _examine_package(self) -> tuple[str, list[str], set[str]]:
        """Return its version, what is wrong with it, and its files."""
        raise NotImplementedError


class RpmUpdateHost(UpdateHost, AlmaLinuxHost):
    kind = "rpm"

    def install_old_release(self, *options: str, settings: str = "", stdin: str | None = None) -> None:
        self.install(*self._publisher.requirements)
        super().install_old_release(*options, settings=settings, stdin=stdin)

    def _examine_package(self) -> tuple[str, list[str], set[str]]:
        version = self.run("rpm", "-q", "--qf", "%{VERSION}", "girginosvm").stdout
        changed = self.run("rpm", "-V", "--nodeps", "girginosvm", check=False).stdout.splitlines()
        owned = set(self.run("rpm", "-ql", "girginosvm").stdout.splitlines())
        return version, [line for line in changed if " c /" not in line], owned


class DebUpdateHost(UpdateHost, DebianHost):
    kind = "deb"

    def install_old_release(self, *options: str, settings: str = "", stdin: str | None = None) -> None:
        self.run("sh", "-c", NO_REPOSITORIES)
        super().install_old_release(*options, settings=settings, stdin=stdin)

    def _examine_package(self) -> tuple[str, list[str], set[str]]:
        version = self.run("dpkg-query", "-W", "-f", "${source:Upstream-Version}", "girginosvm").stdout
        changed = self.run("sh", "-c", "dpkg --verify girginosvm; dpkg --audit").stdout.splitlines()
        return version, changed, set(self.run("dpkg", "-L", "girginosvm").stdout.splitlines())


HOSTS: Final[dict[Kind, type[UpdateHost]]] = {"rpm": RpmUpdateHost, "deb": DebUpdateHost}
