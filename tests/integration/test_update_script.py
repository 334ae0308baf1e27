"""The action ``verify`` of the real update.sh, in a mount namespace with a stand-in for rpm."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.support.releases import Publisher

pytestmark = pytest.mark.host

# The installer keeps the bundle, and holds its lock while it tests the host.
SCRIPT = """
for directory in /var/lib /run /usr/local/sbin; do mount -t tmpfs tmpfs $directory; done
echo ID=almalinux >/run/os-release; mount --bind /run/os-release /etc/os-release
printf '#!/bin/sh\\n[ "$1" = -q ] && echo %s || echo 0.4.0-1\\n' "$2" >/usr/local/sbin/rpm; chmod +x /usr/local/sbin/rpm
(sed '/^#file /Q' "$1" >/run/install.sh; . /run/install.sh; bundle=$1; key=$(ssh-keygen -lf "$4" | cut -d' ' -f2)
    open_bundle; keep_bundle)
cd /var/lib/girginosvm; mkdir -p update/results installer.new
touch update/results/selftest-0 update/results/update-1
eval "$3"
printf 'id=selftest-1\\naction=verify\\n' >update/request
flock /run/girginosvm-install.lock timeout 60 bash installer/update.sh
cat update/results/selftest-1; echo installer* update/* update/results/*
"""


@pytest.mark.parametrize(
    ("installed", "damage", "state", "reason"),
    [
        ("0.4.0-1", "", "done", ""),
        ("0.4.0-1", "echo >>installer/SHA256SUMS", "failed", "the signature of its list of files is wrong"),
        ("0.5.0-1", "", "failed", "was not installed from /var/lib/girginosvm/installer"),
    ],
)
def test_installed_bundle_is_verified_beside_the_installer(
    tmp_path: Path, installed: str, damage: str, state: str, reason: str
) -> None:
    publisher = Publisher(tmp_path)
    command = [
        "unshare",
        "--mount",
        "bash",
        "-ec",
        SCRIPT,
        "bash",
        publisher.bundle("0.4.0"),
        installed,
        damage,
        publisher.key,
    ]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    lines = done.stdout.splitlines()
    assert (lines[:2], reason in lines[2]) == ([f"state={state}", "step=verify"], True), lines
    assert lines[3] == "installer installer.new update/results update/results/selftest-1 update/results/update-1"
