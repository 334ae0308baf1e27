"""The disks of all VMs with the space that they occupy. Nodes measure it on request; nothing of it enters the log."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.disk_usage import requests


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.disk_usage.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="disk_usage",
    actions=(requests.ListAllVmDisks, requests.ListVmDisks, requests.ShowNodeDiskUsage),
    handlers=_handlers,
)
