"""Checks that only this node's VMs use their storage. Pure."""

from __future__ import annotations

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_guest_storage(facts: Facts) -> list[Check]:
    """No other node uses the directory of a pool, and the host does not read the disks of guests."""
    storage = facts.guest_storage
    if storage is None:
        return []
    results = [
        check_result("pool", "warn", "pool.shared", "pool.shared", path=path, names=", ".join(others))
        for path, others in storage.shared_directories
    ]
    if storage.lacks_rule:
        results.append(check_result("pool", "warn", "pool.no-rule", "pool.no-rule"))
    if storage.holders:
        devices = ", ".join(dict.fromkeys(holder for holder, _ in storage.holders))
        holder, disk = storage.holders[0]
        results.append(check_result("pool", "warn", "pool.held", "pool.held", names=devices, name=holder, disk=disk))
    return results
