"""Runs girginosvm for `load_metrics.py`. With ``SAMPLING=no`` the agent does not measure the load.

A fake host reads its whole file twenty times a second, which would cost more than all the rest. Here it decodes the
file, and the VMs in it, only after a change.
"""

from __future__ import annotations

import functools
import os
import sys


def _cache_fake_host() -> None:
    from girginosvm.hypervisor.fake import domains
    from girginosvm.hypervisor.fake.state import FakeHostState

    read_parts, observe, observed = FakeHostState._parts, domains.FakeDomains.observe, {}

    def version(state):
        status = state.path.stat()
        return status.st_ino, status.st_mtime_ns

    @functools.lru_cache(maxsize=1)
    def parts_of(state, _version):
        return read_parts(state)

    async def observe_once(self):
        if (key := version(self._state)) not in observed:
            observed.clear()
            observed[key] = await observe(self)
        return observed[key]

    FakeHostState._parts = lambda state: dict(parts_of(state, version(state)))
    domains.FakeDomains.observe = observe_once


def _disable_sampler() -> None:
    from girginosvm.features.metrics.sampler import Sampler

    async def skip(self, queue):
        return None

    Sampler.reconcile = skip


if __name__ == "__main__":
    if sys.argv[1] == "agent":
        _cache_fake_host()
        if os.environ["SAMPLING"] == "no":
            _disable_sampler()
    from girginosvm.__main__ import main

    sys.exit(main())
