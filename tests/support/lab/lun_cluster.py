"""Nodes that share the LUN of ``lun_lab.py``, for tests and the benchmark.

A node, its libvirt and its QEMU run in namespaces at full speed. Its driver ``Luns``, and all below that, run in the
node's host of the lab (``lun_release.py``).
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from girginosvm.core.parsing.units import MIB
from tests.support.lab import lun_release
from tests.support.lab.ceph_guests import counting_image
from tests.support.lab.kernel_host import compile_sources
from tests.support.lab.lab_node import CHECKOUT, NETWORK_OPTIONS, LabNode
from tests.support.lab.lun_lab import WWID, Array, LunHost, LunLab
from tests.support.lab.lun_switch import LunSwitch
from tests.support.lab.shared_pool_cluster import SharedPoolCluster
from tests.support.node_processes import LocalApi

SMALL_GIB = 16 * MIB
# The devices of volumes must not appear on this machine, nor on the other nodes.
_OWN_DEVICES = """
mkdir /run/dev
mount -t tmpfs -o mode=755 dev /run/dev
cp -ax /dev/. /run/dev
for place in $(findmnt -rn -o TARGET | grep '^/dev/[^/]*$' | sort -u); do mount --bind $place /run$place; done
umount --recursive --lazy /dev
mount --move /run/dev /dev
"""


class LunNode(LabNode):
    """girginosvm on ``host``, with the LUN of ``kernel``."""

    module = lun_release.__name__
    kernel: LunHost
    gib_bytes: int

    @property
    def calls_file(self) -> Path:
        """The times of the agent's calls of ``Luns``."""
        return self.host.state / "lun-calls.log"

    def boot(self) -> None:
        """Turn on the part of the host that runs girginosvm, libvirt and QEMU."""
        self.host.start()
        self.host.run("sh", "-ec", _OWN_DEVICES)
        self.kernel.switch.connect_replication(self.host.name, self.host.pid)

    def launch(self, **variables: str) -> None:
        own = {lun_release.KERNEL_ADDRESS: self.kernel.replication_address, lun_release.GIB_BYTES: str(self.gib_bytes)}
        super().launch(**own, **{lun_release.CALLS_FILE: str(self.calls_file)}, **variables)

    def power_off(self) -> None:
        self.kernel.power_off()
        self.host.power_off()

    def power_on(self) -> None:
        """Boot the whole host, with girginosvm."""
        self.kernel.boot()
        self.boot()
        self.kernel.wait_ready()
        self.host.run("rm", "-rf", f"{self.host.root}/run")
        self.start()

    def suspend(self) -> None:
        """Let girginosvm stand still, until ``resume``."""
        _signal(self.pids("-m", self.module), signal.SIGSTOP)

    @contextlib.contextmanager
    def suspended_guests(self) -> Iterator[None]:
        """Let all QEMUs stand still."""
        pids = self.host.qemu_pids(with_warm_standbys=True)
        _signal(pids, signal.SIGSTOP)
        try:
            yield
        finally:
            _signal(pids, signal.SIGCONT)


class LunCluster(SharedPoolCluster):
    """The nodes from h1 on, with the network ``lab``, and the pool ``san`` unless ``has_pool`` is false.

    Each GiB that a request asks for is ``gib_bytes``, because each new disk is filled with zeros.
    """

    pool = "san"
    switch_kind, node_kind = LunSwitch, LunNode
    switch: LunSwitch
    nodes: dict[str, LunNode]

    def __init__(self, count: int = 3, *, gib_bytes: int = SMALL_GIB, has_pool: bool = True) -> None:
        super().__init__(count)
        self.lab = LunLab(count, switch=self.switch)
        self.array = self.lab.array
        self._has_pool = has_pool
        for node, kernel in zip(self.nodes.values(), self.lab.hosts, strict=True):
            node.kernel, node.gib_bytes = kernel, gib_bytes

    def start(self) -> None:
        compile_sources(CHECKOUT)
        self.state.chmod(0o711)
        self.switch.start()
        with ThreadPoolExecutor() as threads:
            boots = [threads.submit(self.lab.start), *(threads.submit(node.boot) for node in self.nodes.values())]
        for boot in boots:
            boot.result()
        for node in self.nodes.values():
            node.write_settings({})
            node.launch()
        for node in self.nodes.values():
            LocalApi(node.host.root).wait_for("/v1/nodes", lambda reply: reply["items"])
        self.nodes["h1"]("net", "pool", "add", *NETWORK_OPTIONS)
        self.join_all()
        if self._has_pool:
            self.nodes["h1"]("storage", "pool", "create", self.pool, "--lun", WWID, timeout=240)

    def stop(self) -> None:
        self.lab.stop()
        super().stop()

    def counter_image(self) -> Path:
        return counting_image()

    def record_offset(self, vm: str) -> int:
        """Where on the LUN the counting guest of a VM has its record."""
        shown = self.api.call_ok("GET", f"/v1/vms/{vm}")
        return self.nodes[shown["node"]].kernel.offset_of(shown["disks"][0]["path"]) + 512


@contextlib.contextmanager
def steps_back(array: Array, offset: int) -> Iterator[list[tuple[int, int]]]:
    """Watch the record of a counting guest on the LUN itself. Yields each pair of values of which the later is smaller.

    An old writer has an old number. So this shows its write, even if the new guest overwrites that soon.
    """
    found: list[tuple[int, int]] = []
    has_ended = threading.Event()

    def watch() -> None:
        last = 0
        while not has_ended.wait(0.01):
            if (record := array.read(offset, 4)) != array.read(offset, 4):  # it is being written
                continue
            if (number := int.from_bytes(record, "little")) < last:
                found.append((last, number))
            last = number

    with ThreadPoolExecutor(1) as thread:
        watching = thread.submit(watch)
        try:
            yield found
        finally:
            has_ended.set()
        watching.result()


def _signal(pids: list[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
