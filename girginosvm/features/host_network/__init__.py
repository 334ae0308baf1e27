"""The network cards, bonds and bridges of hosts. Each node reads its own; nothing of it enters the log."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.host_network import requests


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.host_network.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(name="host_network", actions=(requests.ListNetworkDevices,), handlers=_handlers)
