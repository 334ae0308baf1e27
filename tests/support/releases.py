"""Signed bundles and mirrors for fake hosts, made by the scripts that make real ones."""

from __future__ import annotations

import json
from pathlib import Path

from girginosvm.hypervisor.fake.releases import AGENT_FAILS, SELFTEST_FAILS, keep_bundle
from tests.support.lab import installable
from tests.support.node_processes import REPO


class Publisher:
    """A key, and the directory ``mirror`` with the bundles that it has signed."""

    def __init__(self, folder: Path) -> None:
        self.mirror = folder / "mirror"
        self.mirror.mkdir(parents=True)
        self.key = installable.create_key(folder / "key")

    def bundle(self, version: str, *, agent_fails: bool = False, selftest_fails: bool = False) -> Path:
        """Put a bundle into the mirror whose package only a fake host can install."""
        package = self.key.with_name(f"girginosvm-{version}-1.el10.x86_64.rpm")
        package.write_bytes(b"package\n" + AGENT_FAILS * agent_fails + SELFTEST_FAILS * selftest_fails)
        return installable.build_bundle(self.mirror, package, self.key)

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
