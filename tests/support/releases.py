"""Signed bundles and mirrors for fake hosts, made by the scripts that make real ones."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from girginosvm.hypervisor.fake.releases import AGENT_FAILS, SELFTEST_FAILS, keep_bundle
from tests.support.lab import installable
from tests.support.node_processes import REPO

BOTH: Final = ("rpm", "deb")
_NAMES: Final = {"rpm": "girginosvm-{}-1.el10.x86_64.rpm", "deb": "girginosvm_{}-1_amd64.deb"}


def build_bundle(
    folder: Path, packages: Sequence[Path], key: Path, dependencies: Path | None = None, source: Path = REPO
) -> Path:
    """Like ``installable.build_bundle``, for the packages of several platforms."""
    settings = {"KEY": str(key), "DEPS": str(dependencies or "")}
    return Path(installable.run(source / "packaging/bundle.sh", *packages, folder, **settings).splitlines()[-1])


class Publisher:
    """A key, and the directory ``mirror`` with the bundles that it has signed."""

    def __init__(self, folder: Path) -> None:
        self.mirror = folder / "mirror"
        self.mirror.mkdir(parents=True)
        self.key = installable.create_key(folder / "key")

    def bundle(
        self, version: str, *, agent_fails: bool = False, selftest_fails: bool = False, kinds: Sequence[str] = BOTH
    ) -> Path:
        """Put a bundle into the mirror whose packages only a fake host can install."""
        packages = [self.key.with_name(_NAMES[kind].format(version)) for kind in kinds]
        for package in packages:
            package.write_bytes(b"package\n" + AGENT_FAILS * agent_fails + SELFTEST_FAILS * selftest_fails)
        return build_bundle(self.mirror, packages, self.key)

    def write_list(self, **changes: object) -> tuple[bytes, bytes]:
        """Write the mirror's list, with other values such as ``expires_at``. Returns it and its signature."""
        installable.run(REPO / "packaging/release_list.sh", self.mirror, KEY=str(self.key))
        file, signature = self.mirror / "releases.json", self.mirror / "releases.json.sig"
        if changes:
            file.write_text(json.dumps(json.loads(file.read_text()) | changes))
            signature.unlink()
            installable.run("ssh-keygen", "-q", "-Y", "sign", "-n", "girginosvm-releases", "-f", self.key, file)
        return file.read_bytes(), signature.read_bytes()


def install_bundle(bundle: Path, data: Path) -> None:
    """Let a fake host count as installed from this bundle. ``data`` is the directory of its ``fake-host.json``."""
    keep_bundle(bundle, data / "installer")
