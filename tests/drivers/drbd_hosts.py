"""Two virtual hosts on which the tests of ``Replicas`` run with real DRBD. The driver runs inside of them."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import cast

from girginosvm.core.host.replica_types import ReplicaNode, ReplicaSpec
from girginosvm.hypervisor.storage_drivers import Replicas
from tests.drivers.replica_hosts import ReplicaHost, ReplicaHosts
from tests.support.lab.kernel_host import KernelHost, KernelHosts
from tests.support.lab.remote_replicas import RemoteReplicas, start_service

BLOCK = 4096
SLOW_SYNC_MIB = 6
DRBD_VERSION = 9 if os.environ.get("DRBDLAB_MODULES") else 8


def attach_commands(resource: str, minor: int, device: str) -> str:
    """The lines of a shell that make a resource with one disk and no other host, without the driver."""
    metadata, peers, node = ("v09", "1", "0") if DRBD_VERSION == 9 else ("v08", "", "")
    return f"""drbdmeta --force {minor} {metadata} {device} internal create-md {peers}
drbdsetup new-resource {resource} {node}
drbdsetup new-minor {resource} {minor} 0
drbdsetup attach {minor} {device} {device} internal"""


class DrbdReplicaHost(ReplicaHost):
    """A virtual host with DRBD."""

    poll_s = 0.3  # each time, programs start in the host

    def __init__(self, node: ReplicaNode, machine: KernelHost) -> None:
        super().__init__(node)
        self.machine, self.other_address = machine, machine.address
        self.replicas = cast(Replicas, RemoteReplicas(machine.address, machine.switch.new_socket))
        start_service(machine, machine.address)

    async def create_volume(self, path: str, size_bytes: int) -> None:
        self.machine.run("mkdir", "-p", str(Path(path).parent))
        self.machine.run("truncate", "-s", str(size_bytes), path)

    async def write(self, spec: ReplicaSpec, content: str) -> None:
        device = f"/dev/drbd{spec.disks[0].minor}"
        command = ("dd", f"of={device}", f"bs={BLOCK}", "count=1", "oflag=direct", "conv=fsync,nocreat")
        self._require_success(command, content.ljust(BLOCK))

    async def write_completes(self, spec: ReplicaSpec, content: str) -> bool:
        write = (
            f"printf %s '{content}' | dd of=/dev/drbd{spec.disks[0].minor} bs={BLOCK} oflag=direct conv=sync,nocreat"
        )
        # The writer cannot be killed while it waits, so only the reader of its answer has a time limit.
        command = f"(({write} && echo done) 2>/dev/null &) | timeout 3 cat"
        return bool(self.machine.run("sh", "-c", command, check=False).stdout)

    async def read(self, spec: ReplicaSpec) -> str:
        device = f"/dev/drbd{spec.disks[0].minor}"
        return self._require_success(("dd", f"if={device}", f"bs={BLOCK}", "count=1", "iflag=direct")).rstrip(" \0")

    def _require_success(self, command: tuple[str, ...], stdin: str = "") -> str:
        done = self.machine.run(*command, stdin=stdin, check=False)
        if done.returncode:
            raise OSError(done.stderr)
        return done.stdout

    async def open_disk(self, spec: ReplicaSpec) -> None:
        command = f"(exec 3<>/dev/drbd{spec.disks[0].minor}; exec sleep 600) >/dev/null 2>&1 & echo $! >/run/{spec.vm}"
        self.machine.run("sh", "-c", command)

    async def close_disk(self, spec: ReplicaSpec) -> None:
        self.machine.run(
            "sh", "-c", f"pid=$(cat /run/{spec.vm}); kill $pid; while [ -e /proc/$pid ]; do sleep 0.1; done"
        )

    async def fail_disk(self, spec: ReplicaSpec) -> None:
        self.machine.run("drbdsetup", "detach", str(spec.disks[0].minor), "--force")

    async def interrupt_ensure(self, vm: str) -> None:
        command = ("sed", "-i", 's/"complete":true/"complete":false/', f"/run/girginosvm/drbd/{vm}.json")
        self.machine.run(*command)

    async def lose_power(self) -> None:
        """The power fails just after the volumes were extended, and before DRBD knows that."""
        self.machine.run("sh", "-c", "truncate -s +4M /srv/disks/*.raw && sync")
        self.machine.power_off()

    async def start(self) -> None:
        await asyncio.to_thread(self.machine.start)
        start_service(self.machine, self.machine.address)


class DrbdReplicaHosts(ReplicaHosts):
    """Two virtual hosts."""

    directory = "/srv/disks"
    reverses_resyncs = is_version_9 = DRBD_VERSION == 9

    def __init__(self, machines: KernelHosts) -> None:
        super().__init__()
        self._switch = machines.switch
        self.first, self.second = (
            DrbdReplicaHost(ReplicaNode(f"n{number}", number, machine.replication_address), machine)
            for number, machine in enumerate(machines.hosts)
        )

    def cut(self, spec: ReplicaSpec) -> None:
        self._switch.cut_replication("h2")

    def restore(self, spec: ReplicaSpec) -> None:
        self._switch.restore_replication("h2")

    def slow_sync(self, spec: ReplicaSpec, *, slow: bool) -> None:
        """Write data that a resync has to copy, and limit its rate. In DRBD 9 each host has its own limit."""
        for host in (self.first, self.second):
            command = "peer-device-options" if DRBD_VERSION == 9 else "disk-options"
            rate = f"--c-max-rate={'250k' if slow else '100M'}"
            host.machine.run("drbdadm", "-c", f"/run/girginosvm/drbd/{spec.vm}.conf", command, rate, spec.vm)
        if slow:
            device = f"/dev/drbd{spec.disks[0].minor}"
            data = ("if=/dev/urandom", "bs=1M", f"count={SLOW_SYNC_MIB}", "seek=1", "oflag=direct", "conv=nocreat")
            cast(DrbdReplicaHost, self.second).machine.run("dd", f"of={device}", *data)
