"""The process ``girginosvm __packages DIRECTORY``, which systemd starts with all rights for each order of the agent.

It reads the order from its standard input, and answers on its standard output. A job continues after its answer.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.failpoints import enable_failpoints
from girginosvm.core.host.package_types import HostSoftware, JobResult, LastCheck, PackageJob, needs_reboot
from girginosvm.core.host.platform import host_platform
from girginosvm.hypervisor import systemd_units
from girginosvm.hypervisor.drbd.kernel_module import find_module_problem
from girginosvm.hypervisor.packages import running_system
from girginosvm.hypervisor.packages.apt.manager import AptManager
from girginosvm.hypervisor.packages.dnf.manager import DnfManager
from girginosvm.hypervisor.packages.job_files import JobFiles, read_record, write_record
from girginosvm.hypervisor.packages.kernels import is_drbd_module, replaces_kernel
from girginosvm.hypervisor.packages.manager import PackageManager, delay_shutdown
from girginosvm.hypervisor.packages.protocol import Answer, Order
from girginosvm.hypervisor.process import run_checked


class _Trial(msgspec.Struct):
    kernel: str = ""


def main(words: list[str]) -> int:
    """Carry out one order."""
    enable_failpoints("packages")
    try:
        order = msgspec.json.decode(sys.stdin.buffer.readline(), type=Order)
        directory = Path(words[0])
        manager: PackageManager = AptManager(directory) if host_platform() == "debian" else DnfManager(directory)
        asyncio.run(_Service(directory, manager).serve(order))
    except HostError as error:
        _send(Answer(error_code=error.code, text=error.detail))
    except (OSError, msgspec.DecodeError) as error:
        _send(Answer(error_code="program-failed", text=str(error)))
    return 0


def _send(answer: Answer) -> None:
    with (
        contextlib.suppress(OSError),
        open(sys.stdout.fileno(), "wb", closefd=False) as output,
    ):  # the agent may be gone
        output.write(msgspec.json.encode(answer) + b"\n")


class _Service:
    def __init__(self, directory: Path, manager: PackageManager) -> None:
        directory.mkdir(mode=0o700, exist_ok=True)
        self._directory = directory
        self._check_file = directory / "check.json"
        self._trial_file = directory / "trial.json"
        self._jobs = JobFiles(directory)
        self._manager = manager

    async def serve(self, order: Order) -> None:
        if order.job is not None:
            await self._run_job(order.job)
        elif order.method == "observe":
            _send(Answer(software=await self._observe()))
        elif order.method == "drbd_problem":
            _send(Answer(text=await find_module_problem(order.kernel)))
        else:
            await (self._keep_running_kernel() if order.method == "keep_running_kernel" else self._go_off(order))
            _send(Answer())

    async def _observe(self) -> HostSoftware:
        manager, installed = self._manager, await self._manager.installed_packages()
        running, booted_at_s = running_system.kernel(), running_system.booted_at_s()
        newest, kernel_package = manager.find_newest_kernel(installed)
        changed = (each.name for each in installed if each.installed_at_s > booted_at_s)
        reasons = {name for name in changed if needs_reboot([name]) or replaces_kernel([name], running)}
        check = self._last_check()
        return HostSoftware(
            boot_id=running_system.boot_id(),
            running_kernel=running,
            manager=manager.name,
            default_kernel=manager.boot_loader.default_kernel(),
            newest_kernel=newest,
            kernel_package=kernel_package,
            tried_kernel=self._last_trial().kernel,
            drbd_module=next((each.version for each in installed if is_drbd_module(each.name)), ""),
            reboot_reasons=tuple(sorted(reasons | ({kernel_package} if newest != running else set()))),
            vms_with_old_qemu=running_system.vms_with_old_qemu(),
            damage=await self._find_damage(),
            check=replace(check, waiting=tuple(manager.not_installed(check.waiting, installed))),
        )

    async def _find_damage(self) -> str:
        """An installation that still runs has left no damage."""
        while not self._jobs.is_running("install"):
            with contextlib.suppress(BlockingIOError), self._lock("installation", fcntl.LOCK_NB):
                return await self._manager.find_damage()
            await asyncio.sleep(0.1)
        return ""

    async def _run_job(self, job: PackageJob) -> None:
        with self._jobs.claim(job) as is_new:
            _send(Answer())
            if not is_new:
                return
            with self._lock("jobs"):
                try:
                    result = await self._carry_out(job)
                except (HostError, OSError) as error:
                    result = JobResult("failed", error.detail if isinstance(error, HostError) else str(error))
                    self._note_check(job, result)
                self._jobs.finish(job, result)

    async def _carry_out(self, job: PackageJob) -> JobResult:
        """The result describes the host, too, which saves the agent the start of another process."""
        work = {"check": self._manager.check, "download": self._manager.download, "install": self._manager.install}
        with self._lock("installation") if job.action == "install" else contextlib.nullcontext():
            if job.action == "install" and (damage := await self._manager.find_damage()):
                raise HostError("program-failed", damage)
            result = await work[job.action](job, partial(self._jobs.add_output, job))
        self._note_check(job, result)
        return replace(result, software=await self._observe())

    def _note_check(self, job: PackageJob, result: JobResult) -> None:
        if job.action == "check":
            write_record(self._check_file, self._last_check().after(result, int(time.time() * 1000)))

    async def _go_off(self, order: Order) -> None:
        if order.boot_id != running_system.boot_id():
            return
        if self._jobs.is_running("install") or await self._manager.is_in_transaction():
            raise HostError(
                "program-failed", f"{self._manager.name} is installing packages; try again when it has ended"
            )
        delay_shutdown()
        boot_loader = self._manager.boot_loader
        if boot_loader.is_usable() or order.kernel != running_system.kernel():
            await boot_loader.set_next(order.kernel)
        earlier, is_trial = self._last_trial(), order.kernel not in ("", boot_loader.default_kernel())
        if is_trial:  # beforehand, since the shutdown may leave no time for it
            write_record(self._trial_file, _Trial(order.kernel))
        try:
            await run_checked("systemctl", "--no-block", "reboot" if order.method == "reboot" else "poweroff")
        except HostError:
            if not await systemd_units.is_host_going_off():
                await boot_loader.set_next("")
                if is_trial:
                    write_record(self._trial_file, earlier)
                raise

    async def _keep_running_kernel(self) -> None:
        boot_loader = self._manager.boot_loader
        if boot_loader.is_usable():
            await boot_loader.set_default(running_system.kernel())
            await boot_loader.set_next("")  # GRUB cannot clear it if /boot is on RAID or LVM

    def _last_trial(self) -> _Trial:
        return read_record(self._trial_file, _Trial) or _Trial()

    def _last_check(self) -> LastCheck:
        return read_record(self._check_file, LastCheck) or LastCheck()

    @contextlib.contextmanager
    def _lock(self, name: str, flags: int = 0) -> Iterator[None]:
        with open(self._directory / f"{name}.lock", "wb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | flags)
            yield
