"""Three hosts with a VM on each get a new kernel: by `node upgrade`, and by a script that takes the same steps.

dnf, systemd's shutdown and the migrations are real. The hosts are namespaces, so a boot takes only seconds.
"""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections import defaultdict
from typing import Any

from girginosvm.features.administration.host_run.records import TURN
from tests.benchmarks.result_table import print_row, ratio
from tests.support.lab.cluster import LabCluster
from tests.support.lab.guest_marks import has_mark, set_mark
from tests.support.lab.kernel_cluster import build_guest
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import LabError, wait_until
from tests.support.lab.package_host import PackageHost
from tests.support.lab.package_repository import KERNELS, package
from tests.support.node_processes import LocalApi
from tests.support.vm_pair import request_until_accepted, wait_for_end

_PACKAGES = ("kernel-core", "kmod-drbd9x", "qemu-kvm-core", "openssl")
_DNF = ("dnf", "-y", "--exclude=girginosvm")
_GRUB = ("grub2-editenv", "/boot/grub2/grubenv", "set")
_TIMEOUT_S = 400


class _Hosts:
    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.cluster = cluster = stack.enter_context(LabCluster())
        self.systems = {name: stack.enter_context(PackageHost(name)) for name in cluster.hosts}
        self.apis = {name: LocalApi(host.root) for name, host in cluster.hosts.items()}
        self.vms: dict[str, str] = {}
        image = build_guest(cluster.state, fills_memory=False)
        for name, node in cluster.nodes.items():
            node.write_settings({})
            self.systems[name].serve(node.host)
            node.launch()
        for name, node in cluster.nodes.items():
            node.wait_ready()
            if name != "h1":
                cluster.join(name)
        cluster.wait_for_voters(3)
        for name, node in cluster.nodes.items():
            node("image", "upload", name, "--file", str(image))
            answer = request_until_accepted(self.apis[name], "/v1/vms", name=name, image=name, node=name, memory_mb=64)
            wait_for_end(self.apis[name], answer)
            self.vms[name] = answer["vm"]
            set_mark(node.host, answer["vm"])

    def reboot(self, name: str) -> None:
        """Boot a host whose systemd is shutting down."""
        host = self.cluster.hosts[name]
        host.power_off()
        self.systems[name].finish_reboot()
        host.start()
        self.systems[name].serve(host)
        self.cluster.nodes[name].start()

    def wait_for_vms(self, name: str, *, count: int) -> None:
        """Wait until a node has this many VMs, and none is moving."""

        def is_settled() -> bool:
            nodes = [vm["node"] for vm in self._items(name, "/v1/vms")]
            return nodes.count(name) == count and all(
                op["state"] != "running" for op in self._items(name, "/v1/operations")
            )

        wait_until(is_settled, _TIMEOUT_S, f"{count} VMs on {name}")

    def _items(self, name: str, path: str) -> Any:
        return self.apis[name].call("GET", path)["items"]


class _StepTimes:
    """The seconds of each step, as the sum of all hosts."""

    def __init__(self) -> None:
        self.seconds: defaultdict[str, float] = defaultdict(float)
        self._step, self._since_s = "check", time.perf_counter()

    def begin(self, step: str) -> None:
        """End the present step."""
        now_s = time.perf_counter()
        self.seconds[self._step] += now_s - self._since_s
        self._step, self._since_s = step, now_s


def _by_command(hosts: _Hosts, times: _StepTimes) -> None:
    def has_ended() -> bool:
        for name, system in hosts.systems.items():
            if system.has_shut_down:
                hosts.reboot(name)
        status = hosts.apis["h1"].call("GET", "/v1/host-run")
        times.begin(next((host["step"] for host in status["hosts"] if host["step"] in ("check", *TURN)), "waiting"))
        if status["state"] == "stopped":
            raise LabError(status["why"])
        return status["state"] == "done"

    hosts.apis["h1"].call("POST", "/v1/host-run/upgrade", {"all": True})
    end_s = time.monotonic() + _TIMEOUT_S
    while not has_ended():  # the growing pauses of ``wait_until`` would delay each boot by up to a second
        if time.monotonic() > end_s:
            raise LabError("the run has not ended")
        time.sleep(0.1)


def _by_script(hosts: _Hosts, times: _StepTimes) -> None:
    leader, old, new = hosts.cluster.wait_for_leader(), *KERNELS[1:]
    for name in (*hosts.cluster.other_nodes(leader), leader):
        node, system = hosts.cluster.nodes[name], hosts.systems[name]
        times.begin("check")
        system.run(*_DNF, "--refresh", "check-update", check=False)
        times.begin("download")
        system.run(*_DNF, "--downloadonly", "upgrade")
        times.begin("drain")
        node("node", "maintenance", "on", name)
        hosts.wait_for_vms(name, count=0)
        times.begin("install")
        system.run(*_DNF, "upgrade")
        times.begin("restart")
        system.run("modinfo", "--set-version", new, "drbd")
        system.run(*_GRUB, f"saved_entry=lab-{old}", f"next_entry=lab-{new}")
        system.run("systemctl", "--no-block", "reboot", check=False)
        hosts.reboot(name)
        hosts.cluster.wait_for_leader()
        times.begin("verify")
        node.run_text("selftest", "--host")
        system.run(*_GRUB, f"saved_entry=lab-{new}")
        times.begin("return")
        node("node", "maintenance", "off", name)
        hosts.wait_for_vms(name, count=1)


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def _measure_in_target_system() -> None:
    with contextlib.ExitStack() as stack:
        hosts, steps = _Hosts(stack), []
        for generation, patch in enumerate((_by_command, _by_script), 1):
            for system in hosts.systems.values():
                system.publish(*(package(name, generation) for name in _PACKAGES))
            patch(hosts, times := _StepTimes())
            times.begin("done")
            steps.append(times.seconds)
            if {system.kernel for system in hosts.systems.values()} != {KERNELS[generation]}:
                raise LabError("a host runs an old kernel")
        restarted = sum(not has_mark(hosts.cluster.hosts[name], vm) for name, vm in hosts.vms.items())
        seconds = [sum(each.values()) for each in steps]
        comparison = f"{ratio(*seconds)} a script ({seconds[1]:.1f} s); {restarted} guests restarted"
        print_row("three hosts patched and rebooted, with a VM on each, 1 run", f"{seconds[0]:.1f} s", comparison)
        for step in ("check", "waiting", *TURN):
            print_row(f"of which: {step}", f"{steps[0][step]:.1f} s", f"the script: {steps[1][step]:.1f} s")


if __name__ == "__main__":
    _measure_in_target_system()
