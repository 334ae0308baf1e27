"""What ``doctor`` finds out about AppArmor."""

from __future__ import annotations

import contextlib
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.settings import Settings
from girginosvm.features.monitoring.diagnostics.facts import AppArmor
from girginosvm.hypervisor.apparmor import confinement, denials

_RECENT_S: Final = 3600


async def apparmor_facts(config: Settings, now_ms: int) -> AppArmor | None:
    """None if this node has no guests of its own host, or if the host has neither AppArmor nor our rules for it."""
    if config.witness or config.fake_host or config.root != "/":
        return None
    missing = confinement.missing_rule_files()
    if not confinement.is_enabled():
        return None if missing else AppArmor(is_enabled=False)
    from girginosvm.hypervisor.apparmor import guests  # it loads libvirt

    try:
        found = await guests.observe(config.libvirt_uri)
    except HostError:  # libvirt's own check reports the reason
        return None
    denied: tuple[str, ...] = ()
    with contextlib.suppress(HostError):  # `doctor logs` reports a journal that cannot be read
        recent = await denials.read_since(now_ms / 1000 - _RECENT_S)
        denied = tuple(denial.text for denial in recent if denial.enforced and denial.concerns_vms)
    return AppArmor(
        is_used_by_libvirt=found.is_used_by_libvirt, missing_rules=missing, unconfined=found.unconfined, denied=denied
    )
