"""Changes the network of this host, and keeps the change only if other nodes confirm it."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.administration.network_change.device_layout import ChangeOptions, refusal
from girginosvm.features.administration.network_change.preparation import prepare_change
from girginosvm.features.administration.network_change.reach import Reach, choose_partners, faults, measure_reach
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.network.network.records import all_networks
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.hypervisor.host_network.interface import HostChange

_CONFIRM_S: Final = 60.0  # a switch port with spanning tree may forward nothing for 50 s
_FAKE_CONFIRM_S: Final = 3.0
_PAUSES: Final = 30  # the pause between two tests is this part of the time for all
_PASSES: Final = 2  # in a row, since the node moves its own VLANs a second after their uplink has changed
_LIMIT_S: Final = 210
_ROLLBACK_S: Final = 240
_SHOWN_FAULTS: Final = 3


class NetworkChanger:
    """Makes one change at a time. As a reconciler it settles one that was interrupted, which needs no leader."""

    name = "network-change"
    watched_tables = ()
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context, self._lock = context, asyncio.Lock()
        self._was_interrupted = False
        self.confirm_s = _FAKE_CONFIRM_S if context.settings.fake_host else _CONFIRM_S

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        if not self._lock.locked():
            async with self._lock:
                await self._recover()
        return None

    async def _recover(self) -> None:
        if outcome := await self._context.host.networking.settle():
            self._context.log.warning("network.change-interrupted", outcome=outcome)
            self._was_interrupted = outcome == "undone"

    async def is_needed(self, options: ChangeOptions) -> bool:
        """Return whether this host has to change, at the start of a run or when it is resumed."""
        async with self._lock:
            await self._recover()
            self._was_interrupted = False
            return await prepare_change(self._context, options) is not None

    async def change(self, options: ChangeOptions) -> None:
        """Make, confirm and save a change. Raises HostError ``interface-undone`` once the old state is back."""
        async with self._lock:
            await self._recover()
            if self._was_interrupted:  # the change may have been the cause, so an administrator decides
                raise _undone(phrase("the host or girginosvm restarted before the change was confirmed"))
            try:
                if change := await prepare_change(self._context, options):
                    await self._try(change)
            finally:
                for reconciler in (self.name, "node", "replication-address"):  # the first repeats a failed undo
                    self._context.trigger(reconciler)

    async def _try(self, change: HostChange) -> None:
        context, networking = self._context, self._context.host.networking
        partners = await choose_partners(context, await context.read(members))
        measure = partial(measure_reach, context, partners, await context.read(all_networks))
        before = await measure()
        if not before.devices or (
            len(before.members) < 2 and all(each.result != "ok" for each in before.checks.values())
        ):
            raise refusal(
                phrase("no gateway and no other node answers, so nothing could confirm the change"),
                "girginosvm net test",
            )
        try:
            reason: Message | str | None = phrase("it was not confirmed within {seconds} s", seconds=_LIMIT_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_LIMIT_S):
                    await networking.begin(change, _ROLLBACK_S)
                    reason = await self._lasting_fault(change, before, measure)
            if reason is None:
                await networking.save()
                return
        except HostError as error:
            reason = error.cause
        context.log.warning("network.change-failed", detail=str(reason))
        if await networking.settle() != "saved":
            raise _undone(reason)

    async def _lasting_fault(
        self, change: HostChange, before: Reach, measure: Callable[[], Awaitable[Reach]]
    ) -> Message | None:
        """Test until the change is confirmed, or return what is still wrong when the time is over."""
        now_s = asyncio.get_running_loop().time
        end_s, passes = now_s() + self.confirm_s, 0
        while passes < _PASSES:
            await asyncio.sleep(self.confirm_s / _PAUSES)
            is_last = now_s() > end_s
            found = list(itertools.islice(faults(change, before, await measure()), _SHOWN_FAULTS))
            if not found and not await self._context.has_leader():
                found.append(phrase("the node has no contact with a leader"))
            if found and is_last:
                return clauses(found)
            passes = 0 if found else passes + 1
        return None


@once_per_agent
def network_changer(context: NodeContext) -> NetworkChanger:
    """Return the changer of this agent."""
    return NetworkChanger(context)


def _undone(reason: Message | str) -> HostError:
    return HostError(
        "interface-undone",
        phrase("the change was undone: {reason}", reason=reason),
        hint=phrase("check the cables and the switch ports of this host; girginosvm net test shows what answers"),
    )
