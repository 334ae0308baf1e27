"""The work of `node reboot` and `node poweroff`, with the tests before and after a boot."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import HostSoftware
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.administration.host_run.belongings.comparison import require_belongings
from girginosvm.features.administration.host_run.records import Needs
from girginosvm.features.administration.host_run.work import HostWork
from girginosvm.features.administration.selftest.handlers import try_host

_DRBD_START_MS: Final = 120_000
_POLL_S: Final = 0.5
_HAS_COPIES: Final = "SELECT 1 FROM replica JOIN replica_set USING (vm) WHERE node = ? AND port <> 0 AND NOT removing"


class Reboot(HostWork):
    """Boots the default kernel."""

    reboots = True

    async def check(self) -> Needs:
        """See ``HostWork``. A host that has booted before the run stopped is only tested."""
        software = await self.observe_intact()
        if self.turn.boot_id not in ("", software.boot_id):
            return Needs()
        await self.require_drbd(software.default_kernel or software.newest_kernel, software)
        return Needs(restarts=True)

    async def restart(self) -> None:
        """See ``HostWork``."""
        await self.context.packages.reboot(self.turn.boot_id)

    async def verify(self) -> None:
        """See ``HostWork``."""
        await self.require_healthy()
        await require_belongings(self)

    async def require_healthy(self) -> None:
        """Raise HostError unless the selftest passes. Only a host that has kept its VMs may be too full for it."""
        self.context.trigger("host_packages")
        if not self.turn.had:  # otherwise the comparison names each copy that is missing
            await self._wait_for_drbd()
        for step in (await try_host(self.context)).steps:
            if step.state == "fail" or (step.state == "postponed" and self.turn.cordon_at_ms):
                detail = phrase("selftest --host has failed at {step}: {reason}", step=step.name, reason=step.says)
                raise HostError("host-unhealthy", detail, hint=step.next)

    async def _wait_for_drbd(self) -> None:
        """A module that is installed may still not load, as with Secure Boot. The selftest uses no replicated disk."""
        context = self.context
        deadline_ms = context.clock.monotonic_ms() + _DRBD_START_MS
        while await self._has_copies() and not await context.host.replicas.observe():
            if context.clock.monotonic_ms() >= deadline_ms:
                detail = phrase("DRBD has started none of the replicated disks on this host")
                raise HostError("host-unhealthy", detail, hint="girginosvm ha status --replicas")
            await asyncio.sleep(_POLL_S)

    async def _has_copies(self) -> bool:
        return await self.context.read(lambda reader: reader.one(_HAS_COPIES, (self.context.node,)) is not None)

    async def observe_intact(self) -> HostSoftware:
        """Return what the host has. Raises HostError if its packages are incomplete, so that it might not boot."""
        software = await self.context.packages.observe()
        if software.damage:
            raise HostError("host-needs-repair", clauses([software.damage]))
        return software

    async def require_drbd(self, kernel: str, software: HostSoftware) -> None:
        """Raise HostError if this kernel lacks DRBD, and the host has replicated disks or has DRBD now."""
        context = self.context
        if context.settings.witness or not (problem := await context.packages.drbd_problem(kernel)):
            return
        if await self._has_copies() or not await context.packages.drbd_problem(software.running_kernel):
            raise HostError("kernel-lacks-drbd", phrase("it was not rebooted: {reason}", reason=problem))


class PowerOff(Reboot):
    """The leader ends the turn when the host no longer answers. The only member ends it after its next boot."""

    async def check(self) -> Needs:
        """See ``HostWork``."""
        return Needs(restarts=self.turn.boot_id in ("", self.context.packages.boot_id()))

    async def restart(self) -> None:
        """See ``HostWork``."""
        await self.context.packages.power_off(self.turn.boot_id)
