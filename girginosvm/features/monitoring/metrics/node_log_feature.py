"""The log of a node's host: what girginosvm, libvirt and the kernel have written to the journal of systemd."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.monitoring.metrics import node_log_requests


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.monitoring.metrics.node_log_handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="node_log", actions=(node_log_requests.ShowNodeLog,), handlers=_handlers, admin_permissions=("nodelog",)
)
