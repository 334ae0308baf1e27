"""An array with one LUN, and hosts that reach it over two paths of iSCSI. All parts are those of Debian 13.

Each host runs the real driver ``Luns`` in a service (``lun_service.py``), which tests and nodes call from outside.
"""

from __future__ import annotations

import os
import re
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import cast

from girginosvm.hypervisor.lun.interface import Luns
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.lun_client import RemoteLuns
from tests.support.lab.lun_kernel import UserModeHost, kernel_directory
from tests.support.lab.lun_switch import PATHS, LunSwitch
from tests.support.lab.namespaces import LabError, Startable, wait_until

WWID = "360014055a9e000000004000800000000"
SECOND_WWID = "360014055a9e000200004000800000000"
MAX_GIB = 256
_TARGET_DEVICE = "/sys/kernel/config/target/core/iblock_0/lun"


class Array(UserModeHost):
    """Linux's target LIO. Its LUN is a sparse file of this machine."""

    def __init__(self, state: Path, switch: LunSwitch, hosts: list[LunHost], size_gib: int, has_tas: bool) -> None:
        super().__init__(state, switch, "h90")
        self._lun_count = hosts[0].lun_count
        self.file = state / "lun.raw"
        self._initiators = [host.initiator for host in hosts]
        self._size_gib = size_gib
        self._has_tas = has_tas
        self._delay_ms = 0
        self._held = ""

    def wait_ready(self) -> None:
        super().wait_ready()
        values = (self._size_gib << 21, int(self._has_tas), self._lun_count)
        self.run("bash", Path(__file__).with_name("lun_array.sh"), self.state, *map(str, values), *self._initiators)
        if self._delay_ms:
            self._load_table()

    def delay_writes(self, milliseconds: int) -> None:
        """Let each write take this long before it reaches the LUN. A change ends the writes that are waiting."""
        self._delay_ms = milliseconds
        self._load_table()

    def hold_next_write(self, offset: int, milliseconds: int) -> None:
        """Return when the array has accepted a write to the 4 KiB with this offset, which will take this long.

        Later writes to that place overtake it, as on an array with several controllers or caches.
        """
        first, name = offset // 4096 * 8, f"held{time.monotonic_ns()}"
        usual = f"delay /dev/ubda {first} 0 /dev/ubda {first} {self._delay_ms}"
        held = f"delay /dev/ubda {first} 0 /dev/ubda {first} {milliseconds}"
        self._dmsetup(f"create {name}-usual --table '0 8 {usual}'", f"create {name} --table '0 8 {held}'")
        switch = f"{first} 8 switch 2 8 0 /dev/mapper/{name} 0 /dev/mapper/{name}-usual 0"
        self._load_table(self._segment(0, first), switch, self._segment(first + 8, self._size_gib << 21))
        wait_until(lambda: self.waiting_writes(name), 60, "a write that the array can hold")
        self._dmsetup(f"message lun {first} set_region_mappings 0:1")
        self._held = name

    def holds_write(self) -> bool:
        """Whether the write of ``hold_next_write`` has yet to reach the LUN."""
        return bool(self._held and self.waiting_writes(self._held))

    def waiting_writes(self, device: str = "lun") -> int:
        """The number of writes that the array has accepted, and that ``delay_writes`` holds back."""
        return int(self.run("dmsetup", "status", device).stdout.split()[4])

    def report_aborts(self, has_tas: bool) -> None:
        """Set the bit TAS: whether the array answers the commands that another host has aborted.

        LIO changes it only for a LUN that it does not serve, so the array restarts.
        """
        self._has_tas = has_tas
        self.power_off()
        self.start()

    def grow(self, size_gib: int) -> None:
        """Enlarge the LUN to this size. A host sees that after its ``rescan``."""
        self._size_gib = size_gib
        self._load_table()

    def forget_reservation(self) -> None:
        """Lose power, and come back without registrations, as an array that only claims to have APTPL."""
        self.power_off()
        shutil.rmtree(self.state / "pr")
        self.start()

    def keys(self) -> set[str]:
        """The registered keys, as the array itself has them."""
        return {key for _, key in self._registrations()}

    def key_of(self, initiator: str) -> str:
        """The key that a host has registered."""
        return dict(self._registrations())[initiator]

    def reserving_initiator(self) -> str:
        """The name of the host that has made the reservation, or that LIO has given it to."""
        return re.findall(r"iqn[^,\s]+", self.run("cat", f"{_TARGET_DEVICE}/pr/res_holder").stdout)[0]

    def read(self, offset: int, length: int) -> bytes:
        """Read from the LUN, past all hosts and the array."""
        with self.file.open("rb", buffering=0) as file:
            return os.pread(file.fileno(), length, offset)

    def _registrations(self) -> list[tuple[str, str]]:
        lines = self.run("cat", f"{_TARGET_DEVICE}/pr/res_pr_registered_i_pts").stdout
        return re.findall(r"(iqn[^,\s]+).* Key: (0x[0-9a-f]{16})", lines)

    def _load_table(self, *segments: str) -> None:
        table = "\n".join(segments or [self._segment(0, self._size_gib << 21)])
        self._dmsetup(f"load lun <<<'{table}'", "resume --nolockfs lun")

    def _segment(self, first: int, end: int) -> str:
        disk = f"/dev/ubda {first}"
        return f"{first} {end - first} " + (
            f"delay {disk} 0 {disk} {self._delay_ms}" if self._delay_ms else f"linear {disk}"
        )

    def _dmsetup(self, *commands: str) -> None:
        self.shell("\n".join(f"DM_DISABLE_UDEV=1 dmsetup {command}" for command in commands))

    def _disk_arguments(self) -> tuple[str, ...]:
        self.file.touch()
        os.truncate(self.file, MAX_GIB << 30)
        return (f"ubd0={self.file}",)


class LunHost(UserModeHost):
    """A host with iscsid, multipathd, udev and the driver. The second host calls a single LUN ``mpatha``."""

    def __init__(self, state: Path, switch: LunSwitch, name: str, lun_count: int) -> None:
        super().__init__(state, switch, name)
        self.lun_count = lun_count
        self.initiator = f"iqn.2027-01.test.lab:{name}"
        self.luns = cast(Luns, RemoteLuns(self.replication_address, switch.new_socket))
        self._has_friendly_names = self.number % 10 == 2 and lun_count == 1
        self.map_name = "mpatha" if self._has_friendly_names else WWID
        self.device = f"/dev/mapper/{self.map_name}"

    def wait_ready(self) -> None:
        super().wait_ready()
        self.restart_driver()
        script, names = Path(__file__).with_name("lun_attach.sh"), "yes" if self._has_friendly_names else "no"
        settings = _manuals_multipath_conf((WWID, SECOND_WWID)[: self.lun_count])
        self.run("bash", script, self.initiator, "100", names, str(self.lun_count), settings, timeout=120)
        self._wait_for_driver()

    def restart_driver(self) -> None:
        """Kill the process of the driver, as an agent is killed, and start another. Its commands run on."""
        had_driver = not self.run(
            "sh", "-c", "kill -9 $(cat /run/luns.pid) && rm /run/luns.pid", check=False
        ).returncode
        service = f"{sys.executable} -m tests.support.lab.lun_service {self.replication_address}"
        self.shell(f"cd {CHECKOUT}; setsid {service} >>/run/luns.log 2>&1 </dev/null &")
        if had_driver:
            self._wait_for_driver()

    def cut_paths(self, *paths: int) -> None:
        """Lose all frames on these paths, by default on both. The host gives a path up after about 7 s."""
        for path in paths or PATHS:
            self.switch.cut_path(self.name, path)

    def restore_paths(self, *paths: int) -> None:
        for path in paths or PATHS:
            self.switch.restore_path(self.name, path)

    def wait_for_paths(self, count: int) -> None:
        """Wait until multipath uses this number of paths."""

        def has_count() -> bool:
            return len(re.findall(r"\d+:\d+ A ", self.run("dmsetup", "status", self.map_name).stdout)) == count

        wait_until(has_count, 90, f"{count} paths on {self.name}")

    def offset_of(self, path: str) -> int:
        """Where an active volume begins on the LUN."""
        return int(self.shell(f"dmsetup table $(readlink -f {path})").split()[4]) * 512

    def rescan(self) -> None:
        """Let the host see a new size of the LUN, as an administrator does."""
        self.shell(f"iscsiadm --mode session --rescan; multipathd resize map {self.map_name}")

    def _wait_for_driver(self) -> None:
        wait = "for _ in $(seq 600); do [ -s /run/luns.pid ] && exit; sleep 0.1; done; exit 1"
        if self.run("bash", "-c", wait, check=False, timeout=120).returncode:
            raise LabError(f"the driver of {self.name} did not start:\n{self.run('cat', '/run/luns.log').stdout}")


def _manuals_multipath_conf(wwids: tuple[str, ...]) -> str:
    """The example of the manual, with these LUNs in place of its own."""
    (example,) = re.findall(r"```text\n(defaults .*?)```", (CHECKOUT / "docs/storage/lun.md").read_text(), re.DOTALL)
    return re.sub(r'wwid "3\w+"', "\n    ".join(f'wwid "{wwid}"' for wwid in wwids), example)


class LunLab(Startable):
    """The array, and hosts that are named h11, h12 and so on. So h1 and h2 can be nodes on the same switch."""

    def __init__(
        self, hosts: int = 2, *, size_gib: int = 8, has_tas: bool = True, luns: int = 1, switch: LunSwitch | None = None
    ) -> None:
        """With two ``luns``, ``SECOND_WWID`` has 1 GiB in sectors of 4096 bytes. The caller owns a given ``switch``."""
        self.state = Path(tempfile.mkdtemp(prefix="gvm-lun-", dir="/var/tmp"))
        self._has_own_switch = switch is None
        self.switch = switch or LunSwitch(self.state / "switch")
        self.hosts = [LunHost(self.state / f"h{n}", self.switch, f"h{n}", luns) for n in range(11, 11 + hosts)]
        self.array = Array(self.state / "array", self.switch, self.hosts, size_gib, has_tas)

    def start(self) -> None:
        kernel_directory()
        if self._has_own_switch:
            self.switch.start()
        for host in (self.array, *self.hosts):
            host.boot()
        self.array.wait_ready()
        with ThreadPoolExecutor() as threads:
            list(threads.map(LunHost.wait_ready, self.hosts))

    def stop(self) -> None:
        for host in (*self.hosts, self.array):
            host.stop()
        if self._has_own_switch:
            self.switch.stop()
        shutil.rmtree(self.state, ignore_errors=True)
