"""Finds the metric that routes need when they move to another device.

NetworkManager chooses a metric by the kind of the device: 100 and up for cards, 300 for bonds, 400 for VLANs and 425
for bridges. So the default route of a second card would take the place of one that moves to a bond or a bridge.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from girginosvm.hypervisor.host_network.interface import HostChange
from girginosvm.hypervisor.host_network.profiles import RouteMetrics
from girginosvm.hypervisor.net.iproute import Listing, show

_FIRST_CARD_METRIC: Final = 100
_PENALTY: Final = 20_000  # NetworkManager adds it to a default route while its check of the internet fails


async def metrics_to_keep(change: HostChange) -> RouteMetrics:
    """Return the metrics of the devices whose addresses move to another device."""
    sources = {spec.addresses_from for spec in change.devices if spec.addresses_from not in ("", spec.name)}
    ports = {spec.name for spec in change.devices if spec.controller}
    metrics = {}
    for family, option in (("ipv4", "-4"), ("ipv6", "-6")) if sources else ():
        routes = await show(option, "route", "show")
        for name in sources:
            if (metric := metric_to_keep(routes, name, ports)) is not None:
                metrics[name, family] = metric
    return metrics


def metric_to_keep(routes: Listing, device: str, ports: Collection[str]) -> int | None:
    """Return the metric of a device's routes, if it has any. ``ports`` are the devices that will have no routes.

    The best default route gets a metric below that of any card. After a boot the first card that has no metric in its
    profile gets 100, even if another profile names that number.
    """
    defaults = [route for route in routes if route["dst"] == "default"]
    subnets = [route for route in routes if route.get("protocol") == "kernel" and not route["dst"].startswith("fe80:")]
    own = next((route for route in (*defaults, *subnets) if route.get("dev") == device and "metric" in route), None)
    if own is None:
        return None
    metric = int(own["metric"]) % _PENALTY
    best = next((route for route in defaults if route.get("dev") == device or route.get("dev") not in ports), None)
    return min(metric, _FIRST_CARD_METRIC - 1) if best is own else metric
