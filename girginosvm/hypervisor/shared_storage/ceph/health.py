"""Reads the health of Ceph, and whether a fault delays the requests to certain pools."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Literal, NamedTuple

from girginosvm.hypervisor.shared_storage.ceph.session import Session

_DELAYING_CHECKS: Final = frozenset({"PG_AVAILABILITY", "SLOW_OPS"})
_HEALTH: Final[dict[str, Literal["ok", "warning", "error"]]] = {
    "HEALTH_OK": "ok",
    "HEALTH_WARN": "warning",
    "HEALTH_ERR": "error",
}


class Health(NamedTuple):
    """``health`` and ``detail`` are those of the whole Ceph cluster."""

    health: Literal["ok", "warning", "error", "unknown"]
    detail: str
    is_delaying: bool


def of_pools(ceph: Session, pools: Collection[str]) -> Health:
    """Ask the monitors. ``pools`` are the names of the Ceph pools that hold the disks: the pool and its data pool."""
    health = ceph.command("health")
    messages = (check["summary"]["message"] for check in health["checks"].values() if not check.get("muted"))
    return Health(
        _HEALTH.get(health["status"], "unknown"),
        "; ".join(messages)[:500],
        not _DELAYING_CHECKS.isdisjoint(health["checks"]) or "pausewr" in str(health["checks"]),
    )
