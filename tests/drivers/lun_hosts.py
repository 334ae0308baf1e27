"""Two hosts that see the same LUNs: fake ones, or kernels with iSCSI, multipath and Linux's target."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.lun import lun_pool_path
from girginosvm.hypervisor.fake.lun import link
from girginosvm.hypervisor.fake.lun.driver import FakeLuns
from tests.simulation.failover.simulated_drivers import MemoryState
from tests.support.lab import lun_lab

KEYS = ("0x00000000000000a1", "0xf0000000000000b2")
NODE = "0b5c7a52-5a5e-4f0a-9d3c-111111111111"
ALIAS = "san-1"
_VM = "7d444840-9dc0-41d1-b245-5ffdce74fad2"


class Hosts:
    """What both kinds have. ``a`` and ``b`` are the drivers, and the other methods act on the host of ``a``."""

    def __init__(self, wwid, drivers):
        self.wwid, self.pool = wwid, lun_pool_path(wwid)
        self.a, self.b = self.drivers = drivers
        self.disk, self.other = (f"{self.pool}/{_VM}-{number}" for number in (0, 1))

    async def admit(self):
        for luns, key in zip(self.drivers, KEYS, strict=True):
            await luns.close_gate(self.wwid)
            await luns.register(self.wwid, key)
            await luns.open_gate(self.wwid)

    async def create_pool(self):
        await self.admit()
        await self.a.create_group(self.wwid)

    def spec(self, path, size_bytes=8 * MIB, **options):
        return VolumeSpec(path=path, format="raw", size_bytes=size_bytes, pool=self.pool, **options)

    async def add_volume(self, path, size_bytes=8 * MIB):
        await self.a.create_volume(path, size_bytes, NODE)
        await self.a.activate([path])
        await self.a.fill(self.spec(path, size_bytes))

    async def found(self):
        return next(lun for lun in (await self.a.survey()).luns if lun.wwid == self.wwid)


class FakeHosts(Hosts):
    def __init__(self):
        storage = MemoryState(now_s=time.monotonic)
        self._contents = lambda: storage.section("contents")
        super().__init__(link.WWID, [FakeLuns(MemoryState(storage)) for _ in KEYS])
        self._link = self.a.link

    def format(self):
        self._link.change(data="swap")

    def write(self, path, text):
        with contextlib.suppress(HostError):
            self._link.write_once(path, text)
            return True
        return False

    def read(self, path):
        return self._contents()[path]

    @contextlib.contextmanager
    def opened(self, path, *, is_guest):
        self._link.open_disks("user", [path], is_guest=is_guest)
        yield
        self._link.close_disks("user")

    def keep_paths(self, count):
        self._link.cut_paths(*range(2 - count))

    def grow_by_a_gib(self):
        self._link.change(size_bytes=self._link.read().size_bytes + 1024 * MIB)


class RealHosts(Hosts):
    def __init__(self, lab, wwid=lun_lab.WWID):
        super().__init__(wwid, [host.luns for host in lab.hosts])
        self.lab, self.host, self.device = lab, lab.hosts[0], f"/dev/mapper/{wwid}"
        self.gate = f"/dev/mapper/gvm.gate.{wwid}"

    def format(self):
        self.host.shell(f"mkswap --quiet {self.device}")

    def write(self, path, text):
        write = f"printf %s '{text}' | dd of={path} bs=4096 conv=sync,nocreat oflag=direct status=none"
        return not self.host.run("bash", "-c", write, check=False).returncode

    def read(self, path):
        return self.host.shell(f"dd if={path} bs=4096 count=1 iflag=direct status=none | tr -d '\\0'")

    @contextlib.contextmanager
    def opened(self, path, *, is_guest):
        program = "/run/qemu-system-x86_64" if is_guest else "/run/copy"
        start = f"cp -f /usr/bin/sleep {program}; exec 3<{path}; {program} 600 >/dev/null 2>&1 </dev/null & echo $!"
        pid = self.host.shell(f"{start}; until [ $(readlink /proc/$!/exe) = {program} ]; do sleep 0.05; done").strip()
        try:
            yield
        finally:
            self.host.shell(f"kill -9 {pid}; while [ -e /proc/{pid}/fd/3 ]; do sleep 0.05; done", check=False)

    def keep_paths(self, count):
        self.host.restore_paths()
        if count < 2:
            self.host.cut_paths(*range(1, 3 - count))
        self.host.wait_for_paths(count)

    def grow_by_a_gib(self):
        self.lab.array.grow(int(self.host.shell(f"blockdev --getsize64 {self.device}")) // (1024 * MIB) + 1)
        self.host.rescan()
        self.lab.hosts[1].shell(f"iscsiadm --mode session --rescan; multipathd resize map {ALIAS}")

    async def clean_up(self):
        """Leave the LUN empty and without a reservation, and the hosts without devices on it."""
        self.lab.array.delay_writes(0)
        await asyncio.to_thread(self.keep_paths, 2)
        for luns in self.drivers:
            await luns.wait_for_commands(self.wwid)
            for path in await luns.active_volumes(self.wwid):
                assert await luns.deactivate(path)
        await self.b.remove_gate(self.wwid)
        await self.a.register(self.wwid, KEYS[0])
        await self.a.clear(self.wwid, KEYS[0])
        await self.a.remove_gate(self.wwid)
        self.host.shell(f"blkdiscard --force --zeroout --length 64M {self.device}")  # tests write only there


@contextlib.contextmanager
def two_real_hosts() -> Iterator[lun_lab.LunLab]:
    """A lab with a second LUN that has sectors of 4096 bytes. The second host knows the first LUN by an alias."""
    with lun_lab.LunLab(hosts=2, size_gib=2, luns=2) as lab:
        alias = f"multipaths {{\nmultipath {{\nwwid {lun_lab.WWID}\nalias {ALIAS}\n}}\n}}"
        wait = f"until [ -e /dev/mapper/{ALIAS} ]; do sleep 0.1; done"
        lab.hosts[1].shell(f"echo '{alias}' >>/etc/multipath.conf; multipathd reconfigure; {wait}")
        yield lab


@contextlib.contextmanager
def refused(code, match=""):
    with pytest.raises(HostError, match=match or None) as raised:
        yield
    assert raised.value.code == code, raised.value.detail
