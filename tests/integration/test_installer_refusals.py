"""The real installer refuses systems that are not ours. A mount namespace shows it each of them."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from typing import Final

import pytest

from tests.support.releases import Publisher

pytestmark = pytest.mark.host

# The last line lists what the installer has left. Its log would show that it has run a package manager.
SCRIPT: Final = """
for directory in /var/lib /var/log /run /usr/local/sbin; do mount -t tmpfs tmpfs $directory; done
mkdir -p /run/etc /run/systemd/system /var/lib/dpkg
cp -a /etc/{passwd,alternatives} /run/etc
mount --bind /run/etc /etc
printf 'ID=debian\\nVERSION_ID="13"\\nPRETTY_NAME="Debian GNU/Linux 13 (trixie)"\\n' >/etc/os-release
package() {
    printf '%s\\n' "Package: $1" "Status: $2" 'Version: 1' 'Architecture: all' 'Maintainer: none' \\
        'Description: none' '' >>/var/lib/dpkg/status
}
uname_says() {
    printf '#!/bin/sh\\n[ $1 = %s ] && echo %s || /usr/bin/uname $1\\n' "$@" >/usr/local/sbin/uname
    chmod +x /usr/local/sbin/uname
}
package base-files 'install ok installed'
eval "$2"
bash "$1" --mode=witness --address=192.0.2.1 2>&1 && exit 1
echo /var/lib/* /var/log/* /etc/girginosvm*
"""
OTHER: Final = "AlmaLinux 10 or Debian 13 on x86_64 is required"
CASES: Final = {
    "debian-12": ("sed -i s/13/12/ /etc/os-release", f"has Debian GNU/Linux 12 (trixie) on x86_64; {OTHER}"),
    "derivative": ("sed -i 's/^ID=/ID=other\\nID_LIKE=/' /etc/os-release", OTHER),
    "no-version": ("sed -i /VERSION_ID/d /etc/os-release", OTHER),
    "arm": ("uname_says -m aarch64", f"on aarch64; {OTHER}"),
    "pve-manager": ("package pve-manager 'install ok installed'", "Proxmox VE (it has the package pve-manager)"),
    "proxmox-ve": ("package proxmox-ve 'hold ok installed'", "Proxmox VE (it has the package proxmox-ve)"),
    "pve-directory": ("mkdir /etc/pve", "Proxmox VE (it has the directory /etc/pve)"),
    "pve-kernel": ("uname_says -r 6.14.8-2-pve", "Proxmox VE (it has the kernel 6.14.8-2-pve)"),
    # A host from which Proxmox VE was removed is accepted, and gets as far as the package.
    "no-deb": ("package pve-manager 'deinstall ok config-files'", "the bundle has no package for Debian 13"),
}


@pytest.fixture(scope="module")
def bundle(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return Publisher(tmp_path_factory.mktemp("publisher")).bundle("1.0.0", kinds=["rpm"])


@pytest.mark.parametrize("case", CASES)
def test_other_system_is_refused_before_anything_is_changed(bundle: Path, case: str) -> None:
    change, reason = CASES[case]
    # With its own processes, it does not see a dpkg that runs on this machine.
    command = ["unshare", "--net", "--pid", "--fork", "--mount-proc", "bash", "-ec", SCRIPT, "bash", bundle, change]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    *_, last, left = done.stdout.splitlines()
    assert re.match(f"girginosvm: nothing was changed.*{re.escape(reason)}", last), done.stdout
    assert left == "/var/lib/dpkg /var/log/* /etc/girginosvm*"
