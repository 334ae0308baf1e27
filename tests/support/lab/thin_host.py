"""A host with User-Mode Linux that has a real thin pool, libvirt and QEMU."""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.lun_kernel import UserModeHost
from tests.support.lab.lun_switch import LunSwitch

# There is no udev, so LVM creates the files in /dev itself.
_SET_UP = """
modprobe --all dm-thin-pool dm-snapshot
printf 'activation {{\\n udev_sync = 0\\n udev_rules = 0\\n monitoring = 0\\n}}\\n' >/etc/lvm/lvmlocal.conf
vgcreate vg-0 /dev/ubda
lvcreate --type thin-pool --size {pool_mib}m --poolmetadatasize 8m --zero y --chunksize 256k --name tp0 vg-0
printf 'user = "root"\\ngroup = "root"\\nsecurity_driver = "none"\\nnamespaces = []\\n' >/etc/libvirt/qemu.conf
printf 'seccomp_sandbox = 0\\ncgroup_controllers = []\\n' >>/etc/libvirt/qemu.conf
rm -f /etc/libvirt/qemu/networks/autostart/*
virtlogd --daemon >/dev/null 2>&1 </dev/null
setsid libvirtd >/run/libvirtd.log 2>&1 </dev/null &
until [ -S /run/libvirt/libvirt-sock ]; do sleep 0.1; done
"""


class ThinHost(UserModeHost):
    """Its disk is a sparse file of this machine."""

    def run_python(self, module: str, *arguments: str | Path, timeout: float) -> str:
        """Run a module of the checkout, and return its output."""
        return self.run("env", "-C", CHECKOUT, sys.executable, "-m", module, *arguments, timeout=timeout).stdout

    def _disk_arguments(self) -> tuple[str, ...]:
        (file := self.state / "disk.raw").touch()
        os.truncate(file, 8 << 30)
        return (f"ubd0={file}",)


@contextlib.contextmanager
def thin_host(pool_mib: int) -> Iterator[ThinHost]:
    """Yield a host whose pool ``/dev/vg-0/tp0`` has this size."""
    state = Path(tempfile.mkdtemp(prefix="gvm-thin-", dir="/var/tmp"))
    try:
        with LunSwitch(state / "switch") as switch:
            host = ThinHost(state / "h11", switch, "h11", memory_mib=1536)
            try:
                host.start()
                host.shell(_SET_UP.format(pool_mib=pool_mib), timeout=120)
                yield host
            finally:
                host.stop()
    finally:
        shutil.rmtree(state, ignore_errors=True)
