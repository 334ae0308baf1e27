"""Downloads and unpacks packages of a named Debian release, so that guests are the same on every machine.

Nothing is installed, and the package lists of this machine are neither used nor changed.
"""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

MIRROR = "http://deb.debian.org/debian"
DEBIAN_12, DEBIAN_13 = "bookworm", "trixie"
_KEYS = "/usr/share/keyrings/debian-archive-keyring.gpg"


def unpack(work: Path, release: str, packages: tuple[str, ...]) -> None:
    """Unpack each package into a folder of its name below ``work``."""
    _apt(work, release, "apt-get", "-qq", "download", *packages)
    for file in work.glob("*.deb"):
        subprocess.run(["dpkg-deb", "-x", file, work / file.name.split("_")[0]], check=True)
        file.unlink()


def unpack_kernel(work: Path, release: str, flavour: str = "cloud-amd64") -> str:
    """Unpack a kernel, by default that for VMs, into a folder below ``work``, and return the name of both."""
    dependencies = _apt(work, release, "apt-cache", "depends", f"linux-image-{flavour}")
    (package,) = re.findall(r"Depends: (linux-image-\d\S+)", dependencies)
    unpack(work, release, (package,))
    return package


def _apt(work: Path, release: str, program: str, *arguments: str) -> str:
    state = work / f"apt-{release}"
    settings = {
        "Dir::Etc::SourceList": state / "sources.list",
        "Dir::Etc::SourceParts": "-",
        "Dir::State::Lists": state / "lists",
        "Dir::State::Status": "/dev/null",
        "Dir::Cache": state,
        "APT::Sandbox::User": "root",
    }
    options = [f"--option={name}={value}" for name, value in settings.items()]
    if not state.exists():
        (state / "lists/partial").mkdir(parents=True)
        (state / "sources.list").write_text(f"deb [signed-by={_KEYS}] {MIRROR} {release} main\n")
        _apt(work, release, "apt-get", "-qq", "--error-on=any", "update")
    command = [program, *options, *arguments]
    return subprocess.run(
        command, cwd=work, check=True, text=True, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL
    ).stdout
