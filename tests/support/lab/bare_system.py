"""Runs programs in a bare Debian 13 without Python: the essential packages and the libraries that the RPM requires.

The system is an archive that is cached until this file changes. It is unpacked for each use, and runs in namespaces of
its own, with a loopback interface as its only network.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.support.lab import guest_image
from tests.support.lab.debian_packages import DEBIAN_13, MIRROR

LIBRARIES = "libvirt0,libssl3t64,libffi8,libsqlite3-0"
UNNEEDED_PATHS = ("usr/share/doc", "usr/share/locale", "usr/share/man", "var/cache/apt", "var/lib/apt/lists")
START = """
mount --bind "$1" "$2/opt"
mount -t proc proc "$2/proc"
ip link set lo up
exec chroot "$2" /usr/bin/env -i PATH=/usr/bin:/usr/sbin bash -c "$3"
"""


def unpack(directory: Path) -> Path:
    """Unpack the system below ``directory`` and return its root. Building the archive takes about a minute."""
    archive = guest_image.build_cached("bare.tar", (Path(__file__),), _build_archive)
    guest_image.run("tar", "-xf", archive, cwd=directory)
    return directory / "root"


def run(root: Path, mounted: Path, script: str) -> subprocess.CompletedProcess[str]:
    """Run a bash script in the system, which sees the directory ``mounted`` at ``/opt``. Its processes end with it."""
    unshare = ("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--propagation", "private")
    command = (*unshare, "bash", "-ec", START, "bash", mounted, root, script)
    return subprocess.run(command, text=True, capture_output=True, stdin=subprocess.DEVNULL, timeout=120, check=False)


def _build_archive(work: Path) -> Path:
    unshare = ("unshare", "--mount", "--pid", "--fork", "--kill-child", "--propagation", "private")
    debootstrap = ("debootstrap", "--variant=minbase", f"--include={LIBRARIES}", DEBIAN_13, "root", MIRROR)
    guest_image.run(*unshare, "env", "DPKG_FORCE=unsafe-io", *debootstrap, cwd=work)
    excluded = [f"--exclude=root/{path}/*" for path in UNNEEDED_PATHS]
    guest_image.run("tar", "-cf", "bare.tar", *excluded, "root", cwd=work)
    return work / "bare.tar"
