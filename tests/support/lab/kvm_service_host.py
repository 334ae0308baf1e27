"""A booted host with KVM, on which this checkout runs in the units of the RPM, with all their restrictions.

Only limits of time differ from an installed host: a setting and drop-ins of systemd lengthen them.
"""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any, Final

from tests.support.lab.booted_host import BOOT_OPTIONS, CHECKOUT, PYTHON, BootedHost
from tests.support.lab.kvm_host import AMD_PROCESSOR

_PACKAGE: Final = Path(__file__).parents[3] / "packaging/rpm"
_UNIT_SUFFIXES: Final = (".service", ".socket", ".path", ".timer", ".slice")
_PROGRAM: Final = f'#!/bin/sh\nexport PYTHONPATH={CHECKOUT}\nexec {PYTHON} -m girginosvm "$@"\n'
_PATIENCE: Final = "[Service]\nWatchdogSec=0\nTimeoutStartSec=infinity\nRuntimeMaxSec=infinity\n"
_LINKS: Final = {
    "virtqemud.socket": "/usr/lib/systemd/system/libvirtd.socket",  # Debian has no modular daemons
    "girginosvm-file-check.timer": "/dev/null",  # it compares the files with an installed RPM
    "NetworkManager-wait-online.service": "/dev/null",  # the host has its addresses without NetworkManager
}
# What the packages of AlmaLinux and the RPM do at their installation.
_INSTALL: Final = """
useradd --system --no-create-home --groups kvm qemu
printf 'user = "qemu"\\ngroup = "qemu"\\n' >/etc/libvirt/qemu.conf
systemd-tmpfiles --create girginosvm.conf
"""


class KvmServiceHost(BootedHost):
    """udev loads the module of KVM. A test starts girginosvm.service itself."""

    boot_timeout_s = 900
    # Neither AppArmor, which AlmaLinux lacks, nor SELinux, for which this host has no policy.
    kernel_command_line = f"{BOOT_OPTIONS} lsm=landlock,lockdown,yama,bpf"

    def install(self) -> None:
        """Create QEMU's user and the directories of girginosvm."""
        self.run("sh", "-ec", _INSTALL, timeout=300)

    def get(self, path: str) -> Any:
        """Return an answer of the API, or an empty one while the agent starts. The command line needs far longer."""
        curl = ("curl", "-sS", "--max-time", "120", "--unix-socket", "/run/girginosvm/agent.sock", f"http://node{path}")
        done = self.run(*curl, check=False, timeout=300)
        return {} if done.returncode else json.loads(done.stdout)

    def _processor_options(self) -> tuple[str, ...]:
        return AMD_PROCESSOR

    def _has_usable_kvm(self) -> bool:
        return True

    def _write_own_files(self, root: Path) -> None:
        super()._write_own_files(root)
        files = {
            "usr/bin/girginosvm": _PROGRAM,
            "usr/lib/tmpfiles.d/girginosvm.conf": (_PACKAGE / "girginosvm.tmpfiles").read_text(),
            "etc/girginosvm/girginosvm.toml": f'address = "{self.address}"\nkvm_test_timeout = 120\n',
            "etc/systemd/system/girginosvm.service.d/patience.conf": _PATIENCE,
            "etc/systemd/system/girginosvm-.service.d/patience.conf": _PATIENCE,  # for all other services
        }
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        (root / "usr/bin/girginosvm").chmod(0o755)
        (units := root / "usr/lib/systemd/system").mkdir(parents=True)
        for file in _PACKAGE.iterdir():
            if file.suffix in _UNIT_SUFFIXES:
                shutil.copy(file, units)
        for name, target in _LINKS.items():
            (root / "etc/systemd/system" / name).symlink_to(target)
