"""Three releases as signed bundles, and hosts with systemd that were installed from the oldest one."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from girginosvm import __version__
from girginosvm.hypervisor.release.driver import HostReleases
from tests.support.lab import installable
from tests.support.lab.almalinux_host import AlmaLinuxHost, build_requirements
from tests.support.lab.lab_switch import Switch
from tests.support.node_processes import REPO
from tests.support.releases import Publisher

OLD: Final = __version__
NEW: Final = "98.0.0"  # has one more feature level
BROKEN: Final = "99.0.0"  # passes all checks, but its agent ends at once
AGENT_FAULT: Final = "this agent cannot start"
DATA: Final = "/var/lib/girginosvm"
MIRROR: Final = "/srv/releases"


def _program(version: str) -> str:
    if version == OLD:
        return installable.PROGRAM
    program = installable.PROGRAM.replace("-m girginosvm", f"-m tests.support.lab.later_release {version}")
    fault = f'[ "$1" != agent ] || {{ echo {AGENT_FAULT}; exit 1; }}\n' if version == BROKEN else ""
    return program.replace("exec ", f"{fault}exec ")


class RealPublisher(Publisher):
    """Has the bundles of ``OLD``, ``NEW`` and ``BROKEN`` in its mirror, with real RPMs."""

    oldest = OLD

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.packages: dict[str, Path] = {}
        self._publish_all()
        self.requirements = build_requirements(folder / "requirements", self.packages[self.oldest])

    def _publish_all(self) -> None:
        for version in (OLD, NEW, BROKEN):
            self._publish(version, _program(version))

    def _publish(self, version: str, program: str, source: Path = REPO, **settings: str) -> None:
        folder = self.mirror.parent
        tree = folder / f"tree-{version}"
        tree.mkdir()
        (tree / "girginosvm.bin").write_text(program)
        (tree / "girginosvm.bin").chmod(0o755)
        (tree / f"only-in-{version}").touch()
        settings |= {"PACKAGE_VERSION": version, "XDG_CACHE_HOME": str(folder)}
        self.packages[version] = installable.package_tree(tree, folder / "rpm", 1, source, **settings)
        installable.build_bundle(self.mirror, self.packages[version], self.key, source=source)


def bundle_path(version: str) -> str:
    """Where each host has the bundle of a release."""
    return f"{MIRROR}/girginosvm-{version}-install.sh"


class UpdateHost(AlmaLinuxHost):
    """A host with a copy of a mirror. A release has to be healthy on it for ``stable_s``; None: as in production."""

    def __init__(self, name: str, switch: Switch, publisher: RealPublisher, *, stable_s: int | None = 3) -> None:
        super().__init__(name, switch=switch)
        self._publisher = publisher
        self._stable_s = stable_s

    def install_old_release(self, *options: str, settings: str = "", stdin: str | None = None) -> None:
        """Run the oldest bundle with these options, as an operator does."""
        self.install(*self._publisher.requirements)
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
        version = self.run("rpm", "-q", "--qf", "%{VERSION}", "girginosvm").stdout
        changed = self.run("rpm", "-V", "--nodeps", "girginosvm", check=False).stdout.splitlines()
        assert [line for line in changed if " c /" not in line] == []
        owned = set(self.run("rpm", "-ql", "girginosvm").stdout.splitlines())
        assert set(self.run("find", "/usr/libexec/girginosvm").stdout.splitlines()) <= owned
        assert self.girginosvm("health")["version"] == version
        return version
