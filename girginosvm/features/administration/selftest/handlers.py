"""Takes the VM of the self-test through its steps, and says of each what the host did."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Problem
from girginosvm.core.host.host_types import Acceleration
from girginosvm.core.host.platform import host_names
from girginosvm.core.parsing.units import MIB, format_size
from girginosvm.core.texts.stored_messages import decode_text
from girginosvm.features.administration.selftest import services
from girginosvm.features.administration.selftest.requests import RunSelftest, SelftestReport, SelftestStep, StepState
from girginosvm.features.administration.selftest.trial_vm import (
    TrialError,
    TrialVm,
    read_qemu_log,
    selftest_lock,
    uses_vhost,
)
from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor.host_counters import read_host_counters
from girginosvm.hypervisor.host_stats import file_systems

# The guest, QEMU, and a margin: the test must never make the kernel end a process or pause a VM on a full disk.
MIN_MEMORY_BYTES: Final = 512 * MIB
MIN_DISK_BYTES: Final = 256 * MIB
_STEP_TIMEOUT_S: Final = 150  # longer than the drivers wait for the start of a VM
_Outcome = tuple[StepState, str]


async def run_selftest(context: NodeContext, request: RunSelftest, actor: Actor) -> SelftestReport:
    """See ``RunSelftest``."""
    return await try_host(context)


async def try_host(context: NodeContext) -> SelftestReport:
    """Run a test after any other one. It ends with the deletion of its VM also if the client no longer waits."""
    if context.settings.witness or context.settings.fake_host:
        reason = "is a witness, and runs no VMs" if context.settings.witness else "only simulates its VMs"
        return SelftestReport(context.node_name, [SelftestStep("node", "skipped", f"this node {reason}")])
    return SelftestReport(context.node_name, await asyncio.shield(_Selftest(context).run()))


class _Selftest:
    """One run of the test. Each step returns its outcome, or raises the error of the host."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._vm = TrialVm(context)
        self._acceleration = Acceleration.TCG

    async def run(self) -> list[SelftestStep]:
        """Run the steps until one does not succeed, then delete the VM."""
        pool, names = self._vm.pool, host_names()
        libvirt_log = f"journalctl -u {names.libvirt_daemon}"
        steps = (
            ("libvirt", self._libvirt, f"systemctl enable --now {names.libvirt_sockets}"),
            ("resources", self._resources, "free some memory or disk space, then run the test again"),
            ("KVM", self._kvm, "ls -l /dev/kvm; once KVM works: systemctl restart girginosvm"),
            ("filter", self._filter, "check that nft works: nft list ruleset; then run girginosvm doctor"),
            ("disks", self._disks, f"check the directory and its file system: ls -ldZ {pool}; df -h {pool}"),
            ("bridge", self._bridge, "check that the kernel has bridges: modprobe bridge"),
            ("start", self._start, f"see {libvirt_log}; QEMU's user must reach the pool: namei -l {pool}"),
            ("guest", self._guest, f"see dmesg and {libvirt_log}"),
            ("vhost-net", self._vhost, "modprobe vhost_net; ls -l /dev/vhost-net"),
            ("snapshot", self._snapshot, f"see {libvirt_log}"),
            ("revert", self._revert, f"see {libvirt_log}"),
            ("worker", partial(services.try_worker, self._context), _service_advice("worker@*", "worker.socket")),
            ("disk scan", partial(services.try_disk_scan, self._context), _service_advice("disks@*", "disks.socket")),
            ("updates", partial(services.try_update_service, self._context), _service_advice("update", "update.path")),
        )
        results: list[SelftestStep] = []
        async with selftest_lock(self._context):
            try:
                for step in steps:
                    results.append(await _run_step(*step))
                    if results[-1].state not in ("ok", "warn"):
                        break
            finally:
                advice = "correct this; the node then deletes the rest within a minute"
                results.append(await _run_step("delete", self._delete, advice))
        failed = [step.name for step in results if step.state == "fail"]
        self._context.log.info("selftest.ended", failed=", ".join(failed))
        return results

    async def _libvirt(self) -> _Outcome:
        host = self._context.host
        facts = await host.facts.observe()
        if not facts.libvirt:
            await host.domains.observe()  # raises libvirt's own message
        await self._vm.delete()  # what an interrupted test has left
        return "ok", f"libvirt {facts.libvirt}, QEMU {facts.qemu or 'not found'}"

    async def _resources(self) -> _Outcome:
        counters = await asyncio.to_thread(read_host_counters)
        memory = counters.memory_bytes - counters.memory_used_bytes
        if memory < MIN_MEMORY_BYTES:
            return "postponed", f"{format_size(memory)} of memory are free, {format_size(MIN_MEMORY_BYTES)} are needed"
        for file_system in await asyncio.to_thread(file_systems, [self._vm.pool]):
            if file_system.free_bytes < MIN_DISK_BYTES:
                free = format_size(file_system.free_bytes)
                return "postponed", f"{free} are free in {self._vm.pool}, {format_size(MIN_DISK_BYTES)} are needed"
        return "ok", "enough memory and disk space are free"

    async def _kvm(self) -> _Outcome:
        kvm = await kvm_status(self._context)
        self._acceleration = kvm.acceleration
        if kvm.probe.works:
            return "ok", "VMs run with hardware acceleration"
        reason = decode_text(kvm.probe.reason, "acceleration").removesuffix(".")
        if kvm.is_missing:
            return "fail" if kvm.is_lost else "warn", f"it has worked on this node, but not in its last test: {reason}"
        return "warn", f"VMs are emulated, and run slowly: {reason}"

    async def _filter(self) -> _Outcome:
        await self._vm.add_filter()
        return "ok", "nftables has the anti-spoofing rules of the VM"

    async def _disks(self) -> _Outcome:
        await self._vm.create_disks()
        return "ok", f"an image, a cloud-init seed, and a disk in {self._vm.pool}"

    async def _bridge(self) -> _Outcome:
        await self._vm.create_bridge()
        return "ok", "it is connected to no network"

    async def _start(self) -> _Outcome:
        await self._vm.start(self._acceleration)
        return "ok", f"QEMU runs as user {self._vm.qemu_user()}"

    async def _guest(self) -> _Outcome:
        await self._vm.wait_for_guest()
        await self._vm.open_consoles()
        return "ok", "it has booted; its serial log and both consoles work"

    async def _vhost(self) -> _Outcome:
        if self._acceleration is not Acceleration.KVM:
            return "ok", "not used without KVM"
        is_used = uses_vhost(read_qemu_log())
        if is_used is None:
            return "warn", "QEMU's log does not show whether it is used"
        return ("ok", "QEMU uses it") if is_used else ("warn", "QEMU runs without it, so the network of VMs is slower")

    async def _snapshot(self) -> _Outcome:
        await self._vm.create_snapshot()
        return "ok", "disk and memory are saved"

    async def _revert(self) -> _Outcome:
        await self._vm.revert()
        await self._vm.wait_for_guest()
        return "ok", "the guest continues from the snapshot"

    async def _delete(self) -> _Outcome:
        try:
            await self._vm.delete()
        finally:
            await self._vm.remove_filter()
        return "ok", "nothing of the test is left"


def _service_advice(service: str, starter: str) -> str:
    return f"systemctl status girginosvm-{starter}; journalctl -u 'girginosvm-{service}'"


async def _run_step(name: str, step: Callable[[], Awaitable[_Outcome]], advice: str) -> SelftestStep:
    try:
        async with asyncio.timeout(_STEP_TIMEOUT_S):
            state, text = await step()
    except TimeoutError:
        state, text = "fail", f"the host did not finish it within {_STEP_TIMEOUT_S} s"
    except (Problem, TrialError, OSError) as error:
        state, text = "fail", " ".join(str(error).split())
    return SelftestStep(name, state, text, "" if state == "ok" else advice)
