"""Asks libvirt whether its guests are confined. libvirt-python has no types, so connections and domains are ``Any``."""

from __future__ import annotations

import contextlib
from typing import Any, NamedTuple

import libvirt

from girginosvm.hypervisor.apparmor import confinement
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection


class ConfinedGuests(NamedTuple):
    """``unconfined`` has the names of the running domains without an enforced profile."""

    is_used_by_libvirt: bool
    unconfined: tuple[str, ...]


async def observe(libvirt_uri: str) -> ConfinedGuests:
    """Ask on a connection of its own. Raises HostError."""
    return await LibvirtConnection(libvirt_uri).call_separately("reading the profiles of guests", _observe)


def _observe(connection: Any) -> ConfinedGuests:
    if not confinement.is_used_by_libvirt(connection.getCapabilities()):
        return ConfinedGuests(is_used_by_libvirt=False, unconfined=())
    names = []
    for domain in connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE):
        with contextlib.suppress(libvirt.libvirtError):  # it has just ended
            _, is_enforced = domain.securityLabel()
            if not is_enforced and domain.isActive():
                names.append(str(domain.name()))
    return ConfinedGuests(is_used_by_libvirt=True, unconfined=tuple(sorted(names)))
