"""Unpacks an earlier release from the history of the repository, to run it beside this release."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from girginosvm.core.system import linux_calls
from tests.support.lab.machine import on_machine
from tests.support.node_processes import REPO


class Release(NamedTuple):
    """A release with its feature level."""

    version: str
    level: int
    commit: str


RELEASES: Final = {
    release.version: release
    for release in (
        Release("0.2.0", 2, "81cbd59ad520cd5b4e2fa205572709614168fa8d"),
        Release("0.3.0", 3, "b468461a0a9bd3f9a4b9e6135cc83cfdc166fc2a"),
        Release("0.4.0", 4, "e9c1297c802b5691900366ad3ae8bb42fcf14abd"),
    )
}
PREVIOUS: Final = max(RELEASES.values(), key=lambda release: release.level)
# The parameters of a test with each release that can update itself. All but the previous one are left to `make soak`.
UPDATING_RELEASES: Final = [
    pytest.param(release, id=release.version, marks=() if release == PREVIOUS else pytest.mark.soak)
    for release in reversed(RELEASES.values())
    if release.level >= 3
]
FAKES = "girginosvm/hypervisor/fake"

# An upgrade does not change the kernel. So an old fake driver gets today's simulated DRBD. That of 0.2.0 needs these
# changes for it.
_FAKE_DRIVER_CHANGES = {
    "ReplicaLink(spec.vm, spec.port)": "ReplicaLink(spec.vm)",
    "copy.secret = True, True, spec.secret": (
        'copy.link = True, True, f"{spec.secret} {spec.port} {sorted((n.id, n.address) for n in spec.nodes)}"'
    ),
    """copy.wanted_bytes = sum(disk.size_bytes for disk in spec.disks)
            if len(spec.nodes) == 1 or not copy.size_bytes:
                copy.size_bytes = max(copy.size_bytes, copy.wanted_bytes)
""": "copy.sizes = copy.room = {disk.number: disk.size_bytes for disk in spec.disks}\n",
    "size_bytes=copy.size_bytes,\n": "size_bytes=sum(copy.sizes.values()),\n",
    """resource.begin_generation(spec.node)
            for copy in copies:
                copy.disk = UP_TO_DATE
""": """for copy in copies:
                copy.disk = UP_TO_DATE
            resource.begin_generation(spec.node)
""",
}


# The releases were made for a Python that has these.
_ADD_LINUX_CALLS = """
import signal, socket
os.memfd_create, os.MFD_CLOEXEC, os.pidfd_open = memfd_create, MFD_CLOEXEC, pidfd_open
signal.pidfd_send_signal, socket.TCP_NOTSENT_LOWAT = pidfd_send_signal, TCP_NOTSENT_LOWAT
"""


def unpack_source(release: Release, directory: Path, *further_paths: str) -> None:
    """Unpack the release into a new directory, unchanged. With that in PYTHONPATH, Python has all its calls."""
    directory.mkdir()
    paths = ("girginosvm", "assets", "docs", "tests/support", *further_paths)
    # The history of a linked worktree is outside of the target system.
    command = on_machine("git", "-C", REPO, "archive", release.commit, *paths)
    archive = subprocess.run(command, capture_output=True, check=False)
    assert archive.returncode == 0, f"this needs a clone with the whole history: {archive.stderr.decode()}"
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
    (directory / "sitecustomize.py").write_text(Path(linux_calls.__file__).read_text() + _ADD_LINUX_CALLS)


def prefix_for(directory: Path) -> list[str]:
    """Return the ``prefix`` with which a ``Node`` runs the release in this directory."""
    return ["env", f"--chdir={directory}", f"PYTHONPATH={directory}", "PYTHONDONTWRITEBYTECODE="]


def unpack_old_release(release: Release, directory: Path) -> list[str]:
    """Unpack the release into a new directory, to run it beside this one on fake hosts. Returns its ``prefix``."""
    unpack_source(release, directory)
    shutil.copy(REPO / FAKES / "replica_link.py", directory / FAKES)
    if release.version == "0.2.0":
        driver = directory / FAKES / "replicas.py"
        source = driver.read_text()
        for old, new in _FAKE_DRIVER_CHANGES.items():
            assert source.count(old) == 1, old
            source = source.replace(old, new)
        driver.write_text(source)
    return prefix_for(directory)
