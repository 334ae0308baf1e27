"""The operating systems that the product installs on.

Only code that runs on one host, for that host, may call `host_platform`. A log command runs
on every node and must give the same result everywhere, so it reads a node's stored facts.
"""

from __future__ import annotations

from pathlib import Path
from typing import Literal

Platform = Literal["almalinux", "debian"]

OS_RELEASE = Path("/etc/os-release")


def platform_of(os_release: str) -> Platform:
    """Return the platform that the text of os-release(5) describes.

    Every system other than Debian counts as AlmaLinux, the first platform.
    """
    for line in os_release.splitlines():
        key, _, value = line.strip().partition("=")
        if key == "ID" and value.strip("\"'") == "debian":
            return "debian"
    return "almalinux"


def host_platform() -> Platform:
    """Return the platform of the host that this process runs on."""
    try:
        return platform_of(OS_RELEASE.read_text(encoding="utf-8", errors="replace"))
    except OSError:
        return "almalinux"
