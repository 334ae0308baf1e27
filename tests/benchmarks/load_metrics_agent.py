"""Runs girginosvm for `load_metrics.py`. With ``SAMPLING=no`` the agent does not measure the load.

A fake host reads and writes its whole file on the event loop, which would cost more than all the rest. Here it keeps
its state in memory, and decodes a domain only after a change. Like the real drivers, it lists volumes and reads
counters in a thread, and keeps the filters that are in force in memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import os
import sys


def _keep_state_in_memory() -> None:
    from girginosvm.hypervisor.fake.state import FakeHostState

    @functools.cache
    def sections(state):
        loaded = state.read()
        gc.freeze()  # libvirt has its records in another process, where the agent's garbage collector does not see them
        return loaded

    @contextlib.contextmanager
    def edit(state, name):
        section = dict(state.section(name))  # a thread may be reading the old one
        yield section
        sections(state)[name] = section

    FakeHostState.section = lambda state, name: sections(state).get(name, {})
    FakeHostState.edit = edit
    FakeHostState._parts = lambda state: {}  # there are no injected faults


def _decode_domains_once() -> None:
    from girginosvm.hypervisor.fake.domains import FakeDomains, _decode

    decoded = {}

    def observed(vm, record):
        if vm not in decoded or decoded[vm][0] is not record:
            decoded[vm] = record, _decode(record).observed()
        return decoded[vm][1]

    async def observe(self, only=None):
        records = self._state.section("domains")
        return tuple(observed(vm, records[vm]) for vm in sorted(records if only is None else only) if vm in records)

    FakeDomains.observe = observe


def _work_like_real_drivers() -> None:
    from girginosvm.hypervisor.fake.devices import FakeVolumes
    from girginosvm.hypervisor.fake.network import FakeFilter
    from girginosvm.hypervisor.fake.vm_drivers import FakeUsage

    def in_thread(method):
        async def call(*arguments, **keywords):
            return await asyncio.to_thread(asyncio.run, method(*arguments, **keywords))

        return call

    async def observe_filters(self):
        return getattr(self, "active", ())

    async def apply_filters(self, rules):
        self.active = rules

    FakeVolumes.observe, FakeUsage.read = in_thread(FakeVolumes.observe), in_thread(FakeUsage.read)
    FakeFilter.observe, FakeFilter.apply = observe_filters, apply_filters


def _disable_sampler() -> None:
    from girginosvm.features.monitoring.metrics.sampler import Sampler

    async def skip(self, queue):
        return None

    Sampler.reconcile = skip


def main() -> int:
    """Adapt the fake host, and run the command."""
    if sys.argv[1] == "agent":
        _keep_state_in_memory()
        _decode_domains_once()
        _work_like_real_drivers()
        if os.environ["SAMPLING"] == "no":
            _disable_sampler()
    from girginosvm.__main__ import main as run

    return run()


if __name__ == "__main__":
    sys.exit(main())
