"""The log of a node's host: what girginosvm, libvirt and the kernel have written to the journal of systemd."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.node_log import requests


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.node_log.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="node_log", actions=(requests.ShowNodeLog,), handlers=_handlers, admin_permissions=("nodelog",)
)
