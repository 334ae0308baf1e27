"""The steps of the self-test for the services that the agent starts through systemd.

Each one has restrictions and an SELinux context of its own, so it can fail on a host on which the agent works.
"""

from __future__ import annotations

import asyncio
import secrets
from typing import Final

from girginosvm.core.backup.jobs import TryWorker
from girginosvm.core.errors import Conflict
from girginosvm.core.host.disk_types import ScanOrder
from girginosvm.core.host.release_types import ReleaseRequest
from girginosvm.features.administration.selftest.requests import StepState
from girginosvm.features.shared.context import NodeContext

_START_TIMEOUT_S: Final = 30.0
_POLL_S: Final = 0.1


async def try_worker(context: NodeContext) -> tuple[StepState, str]:
    """Run one job in a worker."""
    await context.workers.run(TryWorker(str(context.settings.path("storage"))))
    return "ok", "a worker has accessed the default pool, and has run qemu-img without privileges"


async def try_disk_scan(context: NodeContext) -> tuple[StepState, str]:
    """Scan the disks once. What it finds is the subject of `status --storage`."""
    pool = str(context.settings.path("storage"))
    scan = await context.host.disks.scan(ScanOrder(pools=(pool,)))
    if scan.places[pool].space is None:
        return "fail", f"it cannot examine {pool}: {scan.places[pool].error}"
    if scan.kernel_log_error:
        return "warn", f"it cannot read the kernel's log: {scan.kernel_log_error}"
    return "ok", f"it has measured the default pool; physical disks: {len(scan.disks)}"


async def try_update_service(context: NodeContext) -> tuple[StepState, str]:
    """Let the update service verify the installed bundle, which is the first step of each update."""
    releases = context.releases
    installed = await releases.installed()
    if installed is None:
        return "ok", "not used without an installed bundle"
    request = ReleaseRequest(id=f"selftest-{secrets.token_hex(8)}", action="verify", version=installed.version)
    try:
        await releases.request(request)
    except Conflict as error:
        return "warn", f"it was not tested: {error.detail}"
    deadline_ms = context.clock.monotonic_ms() + _START_TIMEOUT_S * 1000
    try:
        while (result := await releases.result(request.id)) and result.state == "running":
            if result.step == "waiting" and context.clock.monotonic_ms() >= deadline_ms:
                return "fail", f"it has not started within {_START_TIMEOUT_S:g} s"
            await asyncio.sleep(_POLL_S)
    finally:
        await releases.withdraw(request.id)
    if result is None or result.state != "done":
        return "fail", result.reason if result else "it has ended without a result"
    return "ok", f"it has verified the installed bundle of release {installed.version}"
