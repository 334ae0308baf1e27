"""The system disk of a new Debian 13 (``build/debian/create.sh``). It is made once, and hosts write to overlays of it.

The lab adds its agent and a service that gives each host its name and addresses, and switches one timer off.
"""

from __future__ import annotations

import fcntl
import hashlib
import struct
import subprocess
import tempfile
from functools import cache
from pathlib import Path
from typing import Final

from tests.support.lab.kernel_host import AGENT, KERNEL_OPTIONS

_CREATE: Final = Path(__file__).parents[3] / "build/debian/create.sh"
_DISK_BYTES: Final = 32 << 30
_PARTITION_START: Final = 1 << 20
_SECTOR: Final = 512
# The kernel would leave out messages, and so denials of AppArmor, when there are many.
BOOT_OPTIONS: Final = (
    f"{KERNEL_OPTIONS.replace(' acpi=off', '')} net.ifnames=0 sysctl.kernel.printk_ratelimit=0"
    " systemd.default_timeout_start_sec=900 systemd.default_device_timeout_sec=900"
)
_FILES: Final = {
    "usr/local/lib/lab/kernel_agent.py": AGENT.read_text(),
    "etc/default/grub.d/lab.cfg": f'GRUB_CMDLINE_LINUX="{BOOT_OPTIONS}"\nGRUB_TIMEOUT=0\nGRUB_TERMINAL=console\n',
    # Masked: at the next full hour, it would take the only processor to read the changelogs of all packages.
    "etc/systemd/system/apt-listchanges.timer": "",
    # QEMU hands the script to systemd.
    "etc/systemd/system/lab-identity.service": """[Unit]
DefaultDependencies=no
ConditionPathExists=!/etc/network/interfaces.d/lab
After=local-fs.target
Before=network-pre.target networking.service sysinit.target

[Service]
Type=oneshot
ImportCredential=lab.identity
ExecStart=sh -e %d/lab.identity
""",
    "etc/systemd/system/lab-agent.service": """[Unit]
Wants=lab-identity.service lab-journal.service
After=multi-user.target
FailureAction=reboot-immediate

[Service]
Environment=HOME=/root LC_ALL=C.UTF-8
ExecStart=python3 -I -S /usr/local/lib/lab/kernel_agent.py /dev/virtio-ports/agent
StandardOutput=journal+console
""",
    # The agent sends this file with the other logs of the host.
    "etc/systemd/system/lab-journal.service": """[Service]
ExecStart=journalctl --follow --boot --no-tail --output=short-precise
StandardOutput=append:/run/journal.log
""",
}
_MAKE_FILE_SYSTEM: Final = f"""
mount -t overlay -o "ro,lowerdir=$1:$2" overlay "$3"
mke2fs -q -t ext4 -L system -E nodiscard,offset={_PARTITION_START},assume_storage_prezeroed=1 -J size=32 -d "$3" "$4" \\
    {(_DISK_BYTES - _PARTITION_START) >> 10}k
"""


@cache
def new_debian() -> Path:
    """The directory with ``bare``, ``system`` and ``packages``."""
    return Path(subprocess.run([_CREATE], stdout=subprocess.PIPE, text=True, check=True).stdout.strip())


def system_disk() -> Path:
    """The raw disk, with one partition and without a boot loader."""
    digest = hashlib.sha256(repr((_FILES, _MAKE_FILE_SYSTEM)).encode()).hexdigest()[:16]
    disk = new_debian() / f"disk-{digest}.raw"
    with (new_debian() / "disk.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not disk.exists():
            with tempfile.TemporaryDirectory(dir=new_debian()) as work:
                _build_disk(Path(work)).rename(disk)
    return disk


def _build_disk(work: Path) -> Path:
    own, merged, disk = work / "own", work / "merged", work / "disk.raw"
    merged.mkdir()
    for name, text in _FILES.items():
        (own / name).parent.mkdir(parents=True, exist_ok=True)
        (own / name).write_text(text)
    # Debian's default target wants multi-user.target, so the agent answers when the boot is complete.
    (wanted := own / "etc/systemd/system/graphical.target.wants").mkdir()
    (wanted / "lab-agent.service").symlink_to("../lab-agent.service")
    start, length = _PARTITION_START // _SECTOR, (_DISK_BYTES - _PARTITION_START) // _SECTOR
    with disk.open("wb") as file:
        file.write(struct.pack("<446xB3xB3xII48xH", 0x80, 0x83, start, length, 0xAA55))  # a bootable Linux partition
        file.truncate(_DISK_BYTES)
    command = ["unshare", "--mount", "sh", "-euc", _MAKE_FILE_SYSTEM, "sh"]
    subprocess.run([*command, own, new_debian() / "system", merged, disk], check=True)
    return disk
