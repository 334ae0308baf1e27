"""The turn of one host in a run that changes a network device."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_run.belongings.comparison import require_belongings
from girginosvm.features.administration.host_run.host_power import Reboot
from girginosvm.features.administration.host_run.records import Needs
from girginosvm.features.administration.host_run.work import HostWork
from girginosvm.features.administration.network_change.changer import network_changer
from girginosvm.features.administration.network_change.device_layout import ChangeOptions
from girginosvm.features.replication.replication_network.commands import address_of

_POLL_S: Final = 0.25
_REPORT_S: Final = 120


class NetworkWork(HostWork):
    """The change is planned again at each step, from the devices that the host has then."""

    async def check(self) -> Needs:
        """See ``HostWork``."""
        return Needs(restarts=await network_changer(self.context).is_needed(self._options()))

    async def restart(self) -> None:
        """See ``HostWork``."""
        await network_changer(self.context).change(self._options())

    async def verify(self) -> None:
        """See ``HostWork``."""
        await self._wait_for_address()
        if 0 < self.turn.cordon_at_ms < self.run.starts_at_ms:
            await self._test_host_of_cancelled_run()
        await require_belongings(self)

    async def _test_host_of_cancelled_run(self) -> None:
        """This turn ends a maintenance that an earlier run has left, perhaps with new packages that nobody tested."""
        tests = Reboot(self.context, self.run, self.turn)
        await tests.observe_intact()
        await tests.require_healthy()

    async def _wait_for_address(self) -> None:
        """Wait until the log has a new replication address, so that the copies reconnect within this host's turn."""
        node = self.context.node
        if (wanted := self._options().addresses.get(node)) is None:
            return
        for _ in range(int(_REPORT_S / _POLL_S)):
            if await self.context.read(lambda reader: address_of(reader, node)) == wanted.partition("/")[0]:
                return
            await asyncio.sleep(_POLL_S)
        detail = phrase("the change is saved, but the node has not reported its new replication address")
        raise HostError("interface-failed", detail, hint="girginosvm doctor")

    def _options(self) -> ChangeOptions:
        return msgspec.json.decode(self.run.options, type=ChangeOptions)
