"""Two kinds of nodes with real DRBD, which this machine's kernel may lack.

Without hardware virtualization, a host with another kernel is 30 times slower. ``EmulatedNode`` has everything in such
a host. ``SplitNode`` has only DRBD and its driver there; girginosvm, libvirt and nftables run in namespaces.

An ``EmulatedNode`` needs a whole core until it is ready, and misses its time limits on a busy machine.
So its tests are marked ``alone``.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from functools import partial
from pathlib import Path
from typing import Any

from tests.support import fork_client
from tests.support.lab import kvm, slow_motion
from tests.support.lab.kernel_host import KernelHost
from tests.support.lab.kernel_network import ReplicationSwitch
from tests.support.lab.kvm_host import QEMU_CONF, KvmHost
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import CHECKOUT, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.patient_release import SMALL_DISKS
from tests.support.lab.remote_drbd_release import DRBD_ADDRESS, NUMBER_OFFSET
from tests.support.lab.remote_replicas import start_service
from tests.support.lab.warm_standbys import vm_pids

START = """
modprobe --all tun bridge loop
mkdir -p /run/libvirt /var/log/libvirt /etc/girginosvm
printf '%s' "$1" >/etc/libvirt/qemu.conf
printf 'address = "%s"\\nnode_name = "%s"\\n' "$2" "$3" >/etc/girginosvm/girginosvm.toml
pidof virtlogd >/dev/null || virtlogd --daemon
pidof libvirtd >/dev/null || libvirtd --daemon
cd "$4"
shift 4
# One session has all processes. The guard imports no features, and keeps a command line by which tests find it.
# It has the priority of its unit: otherwise it misses its time limits while a QEMU starts on the only processor.
setsid sh -c 'nice -n -20 "$1" -m girginosvm guard & "$@" raft & "$@" agent &' sh "$@" \\
    >>/var/log/girginosvm.log 2>&1 </dev/null &
echo $! >/run/girginosvm.pid
"""
PATIENT_RELEASE = "tests.support.lab.patient_release"
REQUEST_TIMEOUT_S = 60  # for each request that an emulated host may have to answer


class DrbdNode:
    """``host`` runs girginosvm below ``root``, and ``kernel`` has its DRBD."""

    host: KernelHost | LabHost
    kernel: KernelHost
    root: Path
    source = CHECKOUT  # the directory with the release that it runs
    has_small_disks = False  # see patient_release.py

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Send a request to the API. Returns the answer, or an empty one while the service starts."""
        options = ("-H", "Content-Type: application/json", "-d", json.dumps(body)) if body is not None else ()
        return self._curl(path, "-X", method, *options)

    def upload_image(self, name: str, image: Path) -> None:
        options = ("-H", "Content-Type: application/octet-stream", "--data-binary", f"@{image}")
        answer = self._curl(f"/v1/images/upload/{name}", *options)
        assert "image" in answer, answer

    def is_ready(self) -> bool:
        return any(pool["capacity_bytes"] for pool in self.call("GET", "/v1/pools").get("items", ()))

    def qemu_pids(self) -> list[str]:
        """The processes of its VMs."""
        return vm_pids(self.host)

    def isolate(self) -> None:
        """Take its links to the other nodes down."""
        for host in (self.kernel, self.host):
            self.kernel.switch.take_link_down(host.name)

    def power_off(self) -> None:
        self.kernel.power_off()
        self.host.power_off()

    def stop(self) -> None:
        self.kernel.stop()
        self.host.stop()

    def variables(self) -> tuple[str, ...]:
        """Arguments of env(1) for the processes of girginosvm."""
        return (f"{SMALL_DISKS}=1",) if self.has_small_disks else ()

    def _connect_kernel(self) -> None:
        """Let a host of namespaces reach its emulated host at ``DRBD_ADDRESS``."""
        self.kernel.switch.connect_replication(self.host.name, self.host.pid)
        rule = f"ip daddr {DRBD_ADDRESS} dnat to {self.kernel.replication_address}"
        self.host.run("nft", f"table ip lab {{ chain disks {{ type nat hook output priority 0; {rule}; }}; }}")

    def _curl(self, path: str, *options: str) -> Any:
        socket = f"{self.root}/run/girginosvm/agent.sock"
        curl = ("curl", "-sS", "--max-time", str(REQUEST_TIMEOUT_S), "--unix-socket", socket)
        done = self.host.run(*curl, *options, f"http://node{path}", check=False, timeout=REQUEST_TIMEOUT_S + 30)
        return {} if done.returncode or not done.stdout else json.loads(done.stdout)


class EmulatedNode(DrbdNode):
    """Its Raft process and its agent are forked from one process. Nothing restarts them."""

    start_script = START
    module = "girginosvm"
    host_kind = KernelHost

    def __init__(self, state: Path, switch: ReplicationSwitch, number: int, *, memory_mib: int = 1024) -> None:
        self.host = self.kernel = self.host_kind(state / f"h{number}", switch, f"h{number}", memory_mib=memory_mib)
        if self.host_kind is KernelHost and not kvm.is_usable():
            self.kernel.slowdown = slow_motion.FACTOR
        self.root = Path("/")

    def boot(self) -> None:
        """Turn the host on, with girginosvm."""
        self.host.start()
        values = (QEMU_CONF, self.host.address, self.host.name, self.source, *fork_client.COMMAND, self.module)
        self.host.run("env", *self.variables(), "sh", "-ec", self.start_script, "sh", *values)

    def is_ready(self) -> bool:
        """Callers repeat this question at once, and each start of curl takes the only processor from the node."""
        self.host.run("sleep", "2")
        return super().is_ready()


class PatientNode(EmulatedNode):
    """Its agent waits longer for pools and standby nodes."""

    module = PATIENT_RELEASE


class KvmNode(EmulatedNode):
    """Its guests run with KVM and vhost-net. They cannot have UEFI."""

    host_kind = KvmHost

    def variables(self) -> tuple[str, ...]:
        return (*super().variables(), "GIRGINOSVM_KVM_TEST_TIMEOUT=120")

    def is_ready(self) -> bool:
        """Until the node has tested KVM and examined its processor, it may answer other nodes too late."""
        return super().is_ready() and any(node["cpu_vendor"] for node in self.call("GET", "/v1/nodes").get("items", ()))


class SplitNode(DrbdNode):
    host: LabHost

    def __init__(self, state: Path, switch: ReplicationSwitch, number: int) -> None:
        self.host = LabHost(state / f"h{number}", name=f"h{number}", switch=switch)
        self.kernel = KernelHost(state / f"drbd{number}", switch, f"h{number + NUMBER_OFFSET}", memory_mib=384)
        self.root = self.host.root
        self.fuse = self.host.state / "fuse"  # the failpoint at which a process is killed

    def boot(self) -> None:
        """Turn both hosts on, with girginosvm."""
        self.kernel.start()
        start_service(self.kernel, self.kernel.replication_address)
        self.host.start()
        self.host.run("rm", "-rf", f"{self.root}/run")
        self._connect_kernel()
        LabNode(self.host).write_settings({})
        for process in ("guard", "raft", "agent"):
            self.start_process(process)

    def start_process(self, process: str) -> None:
        """Start the guard, the Raft process or the agent. Nothing restarts it."""
        module = "tests.support.lab.remote_drbd_release" if process == "agent" else "girginosvm"
        if process == "raft" and self.has_small_disks:
            module = PATIENT_RELEASE
        variables = (f"--chdir={self.source}", f"PYTHONPATH={self.source}", f"GIRGINOSVM_POINTS_FUSE={self.fuse}")
        argv = (sys.executable, "-m", module, process, "--root", str(self.root))
        log = str(self.host.state / "agent.log")
        # Not as a child of nsenter, which would stop when a test stops the process, and never continue.
        self.host.run(
            "sh", "-c", '"$@" >>"$0" 2>&1 </dev/null &', log, "setsid", "env", *variables, *self.variables(), *argv
        )

    def upgrade(self) -> None:
        """End the processes of girginosvm, and start those of this checkout. The driver of DRBD keeps running."""
        self.source = CHECKOUT
        processes = partial(LabNode(self.host).pids, "-m", "--root", str(self.root))
        for pid in processes():
            os.kill(pid, signal.SIGTERM)
        wait_until(lambda: not processes(), 60, f"the end of girginosvm on {self.host.name}")
        for process in ("guard", "raft", "agent"):
            self.start_process(process)

    def agent_pids(self) -> list[int]:
        """The agent's process, as seen from outside of the host."""
        return LabNode(self.host).main_pids("tests.support.lab.remote_drbd_release", "agent")
