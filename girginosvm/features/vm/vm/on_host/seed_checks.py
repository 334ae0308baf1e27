"""Paces the comparison of cloud-init seeds that follows a start of the agent.

A new process does not know what the seed of any VM was written from. The seeds of guests that run as desired are not
urgent. They are compared one after the other, so that the threads stay free for other work.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from itertools import islice
from typing import Final

from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.desired_state import DesiredVm

MAX_SUBMITTED: Final = 32


def seed_inputs(vm: DesiredVm) -> object:
    """Return a value that changes when the seed of a VM has to be written again.

    The instance alone does not tell: after a revert or a restore, its number can return with other contents.
    """
    options, nics = vm.options, [(nic.mac, nic.bridge, nic.assigned) for nic in vm.nics]
    instance = (options.instance, options.network_only, options.has_reset_hook, options.was_adopted, options.is_clone)
    return instance, options.os, vm.name, hash((vm.ssh_keys, vm.user_data, vm.password_hash)), nics


class SeedChecks:
    """Gives a few of these checks to the work queue at a time. The other VMs wait for a later round."""

    def __init__(self) -> None:
        self.waiting: set[str] = set()
        self._submitted: set[str] = set()
        self._lock = asyncio.Lock()

    def next_vms(self, active: frozenset[str]) -> list[str]:
        """Return the waiting VMs for which there is room now. ``active`` are the subjects of the work queue."""
        self._submitted &= active
        return list(islice(self.waiting, MAX_SUBMITTED - len(self._submitted)))

    def forget(self, vms: Collection[str]) -> None:
        """End the wait of VMs that are about to be planned again, or are gone."""
        self.waiting.difference_update(vms)

    def submit(self, vm: str, check: Callable[[], Awaitable[None]], queue: WorkQueue) -> None:
        """Start the check of a VM, or let it wait."""
        if len(self._submitted) >= MAX_SUBMITTED:
            self.waiting.add(vm)
        else:
            self._submitted.add(vm)
            queue.submit(vm, partial(self._run, check))

    async def _run(self, check: Callable[[], Awaitable[None]]) -> None:
        async with self._lock:
            await check()
