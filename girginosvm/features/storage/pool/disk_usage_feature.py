"""The disks of all VMs with the space that they occupy. Nodes measure it on request; nothing of it enters the log."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.storage.pool import disk_usage_requests


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.storage.pool.disk_usage_handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="disk_usage",
    actions=(
        disk_usage_requests.ListAllVmDisks,
        disk_usage_requests.ListVmDisks,
        disk_usage_requests.ShowNodeDiskUsage,
    ),
    handlers=_handlers,
)
