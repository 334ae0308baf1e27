"""What drivers and features say about a domain whose QEMU does not answer, for example because of a dead disk."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedDomain
from girginosvm.core.texts.phrases import phrase

# A QEMU counts as hung when it has left a request unanswered for this time.
HUNG_AFTER_S: Final = 15
# The ``reason`` of such a domain.
NOT_RESPONDING: Final = "not responding"


def is_hung(domain: ObservedDomain | None) -> bool:
    """Return whether the domain's QEMU does not answer. Such a domain can only be powered off."""
    return domain is not None and domain.reason == NOT_RESPONDING


def not_responding(name: str) -> HostError:
    """Return the error for a VM whose QEMU does not answer."""
    return HostError("vm-not-responding", phrase("the QEMU process of VM {name} does not respond", name=name))
