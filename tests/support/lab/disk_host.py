"""A host with Debian's kernel and QEMU's NVMe and ATA disks: the real ``Hardware`` of ``disk_bench.py``.

Each scan runs as on an installed host, in the service of the RPM, with its restrictions.
"""

from __future__ import annotations

import asyncio
import compileall
import json
import socket
import struct
import sys
from pathlib import Path

import msgspec

from girginosvm.core.host.disk_types import DiskScan, ScanOrder
from tests.support.lab.kernel_host import KernelHost
from tests.support.lab.kernel_network import ReplicationSwitch
from tests.support.lab.lab_node import CHECKOUT

_SERIALS = ("ALPHA", "BRAVO", "CHARLIE", "DELTA")
_FIRST_SLOT = 0x10
_DISK_BYTES = 256 << 20
_BAD_SECTOR = 400_000  # in no partition and in no array
_PARTITION = struct.pack("<4xB3xII", 0x83, 2048, 262_144)
_BUILD_STORAGE = """
fast=$1 alpha=$2 bravo=$3 charlie=$4
until [ -e /dev/${alpha}p1 ] && [ -e /dev/sda ]; do sleep 0.2; done
mke2fs -q -t ext4 -E nodiscard /dev/${alpha}p1
mkdir -p "$fast"
mount /dev/${alpha}p1 "$fast"
mdadm --create /dev/md0 --run --level 1 --raid-devices 2 --size 64M --assume-clean --bitmap none \\
    /dev/$bravo /dev/$charlie
vgcreate data-vg /dev/md0
lvcreate --type thin-pool --size 32M --poolmetadataspare n --name thin data-vg
"""
_START_SYSTEMD = """
printf '#!/bin/sh\\ncd %s\\nexec %s -B -m girginosvm "$@"\\n' "$1" "$2" >/usr/bin/girginosvm
chmod +x /usr/bin/girginosvm
mkdir -p /run/units
systemd-id128 new >/etc/machine-id
cd "$1/packaging/rpm"
for unit in girginosvm-disks.socket girginosvm-disks@.service; do
    sed 's/^\\[Unit\\]/&\\nDefaultDependencies=no/; /^RuntimeMaxSec/d
        s,^StandardError=.*,StandardError=append:/run/scan.log,' $unit >/run/units/$unit
done
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount --make-rshared /
container=lab SYSTEMD_UNIT_PATH=/run/units SYSTEMD_GENERATOR_PATH=/run/none setsid \\
    unshare --pid --fork --mount-proc --propagation slave \\
    /lib/systemd/systemd --unit=girginosvm-disks.socket --log-target=kmsg </dev/null >/run/scan.log 2>&1 &
until [ -S /run/girginosvm/disks.sock ]; do
    kill -0 $! || { cat /run/scan.log; dmesg | tail; exit 1; }
    sleep 0.2
done
"""
_ASK = """
import _socket, os
connection = _socket.socket(_socket.AF_UNIX)
connection.connect("/run/girginosvm/disks.sock")
connection.sendall(os.read(0, 65536))
connection.shutdown(_socket.SHUT_WR)
while data := connection.recv(65536):
    os.write(1, data)
"""


class DiskHost(KernelHost):
    """Besides the disks of ``disk_bench.py``, it has an ATA disk with the serial number ECHO."""

    def __init__(self, state: Path, switch: ReplicationSwitch) -> None:
        super().__init__(state, switch, "h1")

    def prepare(self, fast: str) -> None:
        """Create the storage, with the directory pool at ``fast``, and start systemd with only the scan's socket."""
        compileall.compile_dir(CHECKOUT / "girginosvm", quiet=1)
        self.run("modprobe", "--all", "nvme", "ata_piix", "sd_mod", "raid1", "dm_thin_pool")
        self.pull("DELTA")
        names = [self.name_of(serial) for serial in _SERIALS[:3]]
        self.run("sh", "-ec", _BUILD_STORAGE, "sh", fast, *names, timeout=180)
        self.run("sh", "-ec", _START_SYSTEMD, "sh", CHECKOUT, sys.executable, timeout=180)

    async def scan(self, order: ScanOrder) -> DiskScan:
        """See ``Disks``."""
        question = msgspec.json.encode(msgspec.structs.replace(order, timeout_s=120)).decode()  # the host is emulated
        argv = (sys.executable, "-I", "-S", "-c", _ASK)
        answer = (await asyncio.to_thread(self.run, *argv, stdin=question, timeout=240)).stdout
        assert answer, self.run("sh", "-c", "cat /run/scan.log; dmesg | tail -n 20").stdout
        return msgspec.json.decode(answer, type=DiskScan)

    def name_of(self, serial: str) -> str:
        """Wait for an NVMe disk, and return its name."""
        script = 'until grep -sl "^$0" /sys/block/nvme?n1/device/serial | grep .; do sleep 0.2; done'
        return self.run("sh", "-c", script, serial).stdout.split("/")[3]

    def set_critical_warning(self, serial: str, bits: int) -> None:
        arguments = {"path": f"/machine/peripheral/{serial}", "property": "smart_critical_warning", "value": bits}
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile() as lines:
            connection.settimeout(60)
            connection.connect(str(self.state / "qmp.sock"))
            answers = (line for line in map(json.loads, lines) if {"return", "error"} & line.keys())
            for command in ({"execute": "qmp_capabilities"}, {"execute": "qom-set", "arguments": arguments}):
                connection.sendall(json.dumps(command).encode())
                answer = next(answers)
                assert answer == {"return": {}}, answer

    def read_bad_sector(self, serial: str) -> None:
        options = (f"if=/dev/{self.name_of(serial)}", "of=/dev/null", f"skip={_BAD_SECTOR}", "count=1", "iflag=direct")
        errors = self.run("dd", *options, check=False).stderr
        assert "error reading" in errors, errors

    def pull(self, serial: str) -> None:
        self.name_of(serial)
        self.run("sh", "-c", f"echo {_pci_address(serial)} >/sys/bus/pci/drivers/nvme/unbind")

    def fail_in_array(self, serial: str) -> None:
        self.run("mdadm", "/dev/md0", "--fail", f"/dev/{self.name_of(serial)}")

    def replace_in_array(self, old: str, new: str) -> None:
        self.run(
            "sh", "-ec", "for state in $(grep -l faulty /sys/block/md0/md/dev-*/state); do echo remove >$state; done"
        )
        self.run("sh", "-c", f"echo {_pci_address(new)} >/sys/bus/pci/drivers/nvme/bind")
        self.run("mdadm", "/dev/md0", "--add", f"/dev/{self.name_of(new)}")
        self.run("sh", "-c", "until grep -qx 0 /sys/block/md0/md/degraded; do sleep 0.2; done", timeout=180)

    def _create_disks(self) -> None:
        super()._create_disks()
        for serial in (*_SERIALS, "ECHO"):
            with (self.state / f"{serial}.raw").open("wb") as file:
                if serial == "ALPHA":
                    file.write((bytes(446) + _PARTITION).ljust(510, b"\0") + b"\x55\xaa")
                file.truncate(_DISK_BYTES)

    def _qemu_options(self, kernel: Path) -> tuple[str, ...]:
        options = [*super()._qemu_options(kernel), "-qmp", f"unix:{self.state}/qmp.sock,server=on,wait=off"]
        for serial in (*_SERIALS, "ECHO"):
            image = {"driver": "file", "filename": f"{self.state}/{serial}.raw", "cache": {"no-flush": True}}
            errors = [{"event": "read_aio", "iotype": "read", "sector": _BAD_SECTOR}]
            file = {"driver": "blkdebug", "image": image, "inject-error": errors}
            options += ["-blockdev", json.dumps({"driver": "raw", "node-name": serial, "file": file})]
        for number, serial in enumerate(_SERIALS, _FIRST_SLOT):
            options += ["-device", f"nvme,id={serial},drive={serial},serial={serial},addr={number:x}"]
        return (*options, "-device", "ide-hd,drive=ECHO,serial=ECHO")


def _pci_address(serial: str) -> str:
    return f"0000:00:{_FIRST_SLOT + _SERIALS.index(serial):x}.0"
