"""Keeps the scripts of packages from stopping the services on which guests depend.

Scripts stop and restart services with systemctl, directly or through deb-systemd-invoke, invoke-rc.d or service. During
our installations they find a filter of that name first. Unlike a /usr/sbin/policy-rc.d, it leaves the host's own policy
in place, and needs no undoing after a power failure.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from girginosvm.core.system.durable_files import replace_file

# Not in our data directory, which may be mounted with noexec. dpkg needs to run programs from /var.
FOLDER: Final = Path("/var/cache/girginosvm-packages")
# A stop of drbd takes all replicated disks down, one of networking the bridges, and one of nftables deletes all rules.
_FILTER: Final = """#!/bin/sh
stops='' spared='' others=''
for word; do
    shift
    case $stops:${word%.service} in
    :stop | :kill | :*restart | :force-reload) stops=yes ;;
    yes:girginosvm* | yes:libvirt-guests | yes:virtlogd* | yes:virtlockd* | yes:machine-qemu* | yes:drbd | \\
        yes:networking | yes:nftables)
        echo "girginosvm leaves $word as it is, because guests depend on it."
        spared=yes
        continue
        ;;
    yes:[!-]*) others=yes ;;
    esac
    set -- "$@" "$word"
done
[ "$spared" ] && [ -z "$others" ] && exit 0
exec /usr/bin/systemctl "$@"
"""


def protect() -> None:
    """Put the filter into ``FOLDER``."""
    FOLDER.mkdir(exist_ok=True)
    replace_file(FOLDER / "systemctl", _FILTER.encode(), failpoint_name="packages.record", mode=0o755)
