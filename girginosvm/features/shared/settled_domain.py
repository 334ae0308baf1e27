"""Reads the domain of one VM, for a decision that depends on its devices."""

from __future__ import annotations

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.hung_domains import is_hung, not_responding
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext


async def settled_domain(context: NodeContext, vm: str) -> ObservedDomain | None:
    """Return the domain of a VM, or None if the host has none.

    Raises HostError while its devices are unknown, or may still be changed by a request that QEMU has not answered.
    """
    domain = next(iter(await context.host.domains.observe((vm,))), None)
    if domain is not None and is_hung(domain):
        raise not_responding(domain.name)
    if domain is not None and domain.power is PowerState.UNKNOWN:
        raise HostError(
            "libvirt-timeout",
            phrase("libvirt does not describe {domain}: {reason}", domain=domain.name, reason=domain.reason),
        )
    return domain
