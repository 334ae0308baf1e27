"""Checks what a test level needs on this machine. If something is missing, the run fails; no test is skipped."""

from __future__ import annotations

import os
import shutil
import sys

# Chromium without windows and profiles opens a page far sooner.
BROWSER = shutil.which("chromium-headless-shell") or shutil.which("chromium") or "chromium-headless-shell"
INSTALLER = ("dnf", "createrepo_c", "firewalld", "shellcheck", "lintian")
PROGRAMS = {
    "unit": ("ansible-playbook", "curl", "jq", "named-checkzone", "pebble", "php", "prometheus", "promtool"),
    "host": ("libvirtd", "virsh", "qemu-system-x86_64", "qemu-img", "nft", "ip", BROWSER, "rpmbuild", *INSTALLER),
    "lab": (
        *("libvirtd", "virsh", "qemu-system-x86_64", "qemu-img", "nft", "ip", "nsenter", "unshare", "ping"),
        *("apt-get", "dpkg-deb", "cpio", "mke2fs", "debootstrap", "objcopy", "depmod", "ssh"),
        *("drbdadm", "lvm", "thin_check", "swtpm_setup"),
    ),
    "build": ("gcc", "ccache", "patchelf", "debootstrap", "unshare", "rpmbuild", "libvirtd", "qemu-img"),
}


def find_problems(level: str) -> list[str]:
    """What prevents ``level`` (unit, host, lab, build or all) from running, as sentences."""
    levels = list(PROGRAMS) if level == "all" else [level]
    programs = sorted({program for name in levels for program in PROGRAMS[name]})
    problems = [f"the command {program} is not installed" for program in programs if not shutil.which(program)]
    if levels != ["unit"] and os.geteuid() != 0:
        problems.append("root is needed: the tests make namespaces and start libvirtd")
    return problems


def main() -> int:
    level = sys.argv[1]
    problems = find_problems(level)
    for problem in problems:
        print(f"LEVEL={level} cannot run: {problem} (build/setup.sh installs it)", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    raise SystemExit(main())
