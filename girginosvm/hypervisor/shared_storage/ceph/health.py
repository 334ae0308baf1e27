"""Reads the health of Ceph, and whether a fault delays the requests to certain pools."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Any, Final, Literal, NamedTuple

from girginosvm.core.storage.ceph_redundancy import CHECKS, Check
from girginosvm.hypervisor.shared_storage.ceph.session import Session

# Each line of the details of these checks names a placement group whose requests may wait, as in "pg 3.1f is down".
_CHECKS_OF_GROUPS: Final = ("PG_AVAILABILITY", "OBJECT_UNFOUND")
_GROUP: Final = re.compile(r"pg (\d+)\.[0-9a-f]+")
_MAX_DETAILS: Final = 50  # the default of mon_health_max_detail
_OSD: Final = re.compile(r"\bosd\.(\d+)")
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
    failed_checks: tuple[Check, ...]  # those that mean lost redundancy


def of_pools(ceph: Session, pools: Collection[str]) -> Health:
    """Ask the monitors. ``pools`` are the names of the Ceph pools that hold the disks: the pool and its data pool."""
    health = ceph.command("health", detail="detail")
    checks = {code: check for code, check in health["checks"].items() if not check.get("muted")}
    return Health(
        _HEALTH.get(health["status"], "unknown"),
        "; ".join(check["summary"]["message"] for check in checks.values())[:500],
        _is_delaying(ceph, pools, checks),
        tuple(code for code in CHECKS if code in checks),
    )


def _is_delaying(ceph: Session, pools: Collection[str], checks: dict[str, Any]) -> bool:
    if "OSDMAP_FLAGS" in checks and "pausewr" in checks["OSDMAP_FLAGS"]["summary"]["message"]:
        return True
    if checks.keys().isdisjoint((*_CHECKS_OF_GROUPS, "SLOW_OPS")):
        return False
    details = [pool for pool in ceph.command("osd pool ls", detail="detail") if pool["pool_name"] in pools]
    if any(
        _concerns(checks[code], {pool["pool_id"] for pool in details}) for code in _CHECKS_OF_GROUPS if code in checks
    ):
        return True
    if "SLOW_OPS" not in checks:
        return False
    message = checks["SLOW_OPS"]["summary"]["message"]
    if "..." in message:  # Ceph names only ten daemons
        return True
    slow = set(map(int, _OSD.findall(message)))  # a slow monitor delays no guest
    return bool(slow and slow & osds_of_rules(ceph, {pool["crush_rule"] for pool in details}))


def _concerns(check: Any, pool_ids: Collection[int]) -> bool:
    """Return whether a check names a placement group of one of these pools, or may have left one out."""
    named = [int(match[1]) for line in check.get("detail", ()) if (match := _GROUP.match(line["message"]))]
    return not 0 < len(named) < _MAX_DETAILS or any(pool in pool_ids for pool in named)


def osds_of_rules(ceph: Session, rule_ids: Collection[int]) -> set[int]:
    """Return the OSDs on which these CRUSH rules can place data. In the CRUSH map, buckets have negative IDs."""
    crush = ceph.command("osd crush dump")
    children = {bucket["id"]: [item["id"] for item in bucket["items"]] for bucket in crush["buckets"]}
    steps = (step for rule in crush["rules"] if rule["rule_id"] in rule_ids for step in rule["steps"])
    items, osds = [step["item"] for step in steps if step["op"] == "take"], set()
    while items:
        if (item := items.pop()) >= 0:
            osds.add(item)
        items += children.get(item, ())
    return osds
