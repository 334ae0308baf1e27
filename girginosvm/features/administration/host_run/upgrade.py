"""The work of `node upgrade` on one host."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import HostSoftware, JobResult, PackageAction, PackageJob
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_packages.choice_records import Choice, read_choice, write_choice
from girginosvm.features.administration.host_run import package_choice
from girginosvm.features.administration.host_run.host_power import Reboot
from girginosvm.features.administration.host_run.package_choice import UpgradeOptions
from girginosvm.features.administration.host_run.records import Needs, Run, Turn, load_turns
from girginosvm.hypervisor.packages.kernels import is_drbd_module

_FIRST_POLL_S, _LAST_POLL_S = 0.05, 0.25
_ATTEMPTS: Final = 3  # of a job that is interrupted without damage
# The jobs of a turn, by the name in their IDs. A download is repeated if a kernel is left out for its module's sake.
_JOBS: Final[dict[str, PackageAction]] = {
    "download": "download",
    "download-rest": "download",
    "install": "install",
    "check": "check",
}


def _job_ids(run: Run, index: int, job: str) -> list[str]:
    """Return the ID of each attempt. They follow from the rows, so an agent that restarts finds its job again."""
    return [f"{run.id}-{index}-{job}-{attempt}" for attempt in range(_ATTEMPTS)]


def possible_job_ids(run: Run, turn: Turn) -> list[str]:
    """Return the IDs that the jobs of a host may have, oldest first: also those before its turn or before a stop."""
    earlier = read_choice(turn.details).job_indexes if run.kind == "upgrade" else ()
    indexes = sorted({*earlier, turn.turn_index, turn.step_index} - {0})
    return [job_id for index in indexes for job in _JOBS for job_id in _job_ids(run, index, job)]


class Upgrade(Reboot):
    """Installs packages, and boots the chosen kernel once. That becomes the default when the host is healthy."""

    async def check(self) -> Needs:
        """See ``HostWork``."""
        options = msgspec.json.decode(self.run.options, type=UpgradeOptions)
        result = JobResult("done") if options.reboot_only else await self._run_job("check", Choice())
        software = await self._software_after(result)
        earlier = read_choice(self.turn.details)
        choice = package_choice.choose(result.packages, options, software, earlier)
        if self.turn.turn_index:
            choice = replace(
                choice,
                installed_before=package_choice.count_installed(earlier, result.packages),
                job_indexes=tuple(sorted({*earlier.job_indexes, self.turn.turn_index})),
            )
        needs = package_choice.needs_of(choice, software)
        has_module = any(is_drbd_module(package.name) for package in choice.packages)
        if needs.restarts and not has_module and not package_choice.has_kernel(choice, software):
            await self._require_drbd_at_boot(choice, software)
        return needs

    async def download(self) -> Needs:
        """See ``HostWork``. The versions that it reports bind the later hosts, also after another check."""
        turns, choice = await self.context.read(load_turns), read_choice(self.turn.details)
        offered = {package for turn in turns for package in read_choice(turn.details).packages}
        choice = replace(choice, packages=tuple(package_choice.common_versions(choice.packages, offered)))
        choice = replace(choice, job_indexes=(*choice.job_indexes, self.turn.turn_index))
        for job in ("download", "download-rest"):
            result = await self._run_job(job, choice)
            software = await self._software_after(result)
            tested = len(choice.packages) - len(result.uninstallable)
            choice = package_choice.without_uninstallable(choice, result.uninstallable, software)
            if len(choice.packages) == tested:
                break
        return package_choice.needs_of(choice, software)

    async def install(self) -> Needs:
        """See ``HostWork``. Requirements may have brought a reason for a reboot, so the host is asked again."""
        turn, choice = self.turn, read_choice(self.turn.details)
        result = await self._run_job("install", choice)
        software = await self._software_after(result)
        choice = package_choice.with_unused_settings(choice, result.unused_settings)
        self.context.trigger("host_packages")
        choice = package_choice.with_new_kernel(choice, software)
        restarts = package_choice.awaits_reboot(choice, software)
        return Needs(packages=turn.packages, drains=turn.drains, restarts=restarts, details=write_choice(choice))

    async def restart(self) -> None:
        """See ``HostWork``."""
        choice = read_choice(self.turn.details)
        await self._require_drbd_at_boot(choice, await self.observe_intact())
        await self.context.packages.reboot(self.turn.boot_id, choice.kernel)

    async def verify(self) -> None:
        """See ``HostWork``."""
        kernel, software = read_choice(self.turn.details).kernel, await self.observe_intact()
        if self.turn.restarts and kernel not in ("", software.running_kernel):
            detail = phrase(
                "the host runs the kernel {running}: either {new} did not boot, or the host was reset afterwards",
                running=software.running_kernel,
                new=kernel,
            )
            raise HostError("host-unhealthy", detail)
        await super().verify()
        if kernel == software.running_kernel and software.default_kernel not in ("", kernel):
            await self.context.packages.keep_running_kernel()
            self.context.trigger("host_packages")

    async def _require_drbd_at_boot(self, choice: Choice, software: HostSoftware) -> None:
        await self.require_drbd(choice.kernel or software.default_kernel or software.newest_kernel, software)

    async def _software_after(self, result: JobResult) -> HostSoftware:
        """Return the host as it is now, which the result of a job that has just ended describes."""
        return result.software if result.software and not result.software.damage else await self.observe_intact()

    async def _run_job(self, job: str, choice: Choice) -> JobResult:
        index = self.turn.step_index if job == "check" else self.turn.turn_index
        for job_id in _job_ids(self.run, index, job):
            result = await self._wait_for(PackageJob(job_id, _JOBS[job], choice.packages, choice.exclude))
            if result.state == "done":
                return result
            software = await self.observe_intact()
            if result.state == "failed":
                break
        if software.manager == "apt":
            raise HostError("host-upgrade-failed", phrase("apt has failed: {reason}", reason=result.reason))
        raise HostError("host-upgrade-failed", phrase("dnf has failed: {reason}", reason=result.reason))

    async def _wait_for(self, job: PackageJob) -> JobResult:
        """A job that has ended before this call may be of an earlier boot, so its view of the host is dropped."""
        driver, waited_s = self.context.packages, 0.0
        while (result := await driver.result(job.id)) is None or result.state == "running":
            if result is None:
                await driver.request(job)
            await asyncio.sleep(pause_s := min(_LAST_POLL_S, max(_FIRST_POLL_S, waited_s / 20)))
            waited_s += pause_s
        return result if waited_s else replace(result, software=None)
