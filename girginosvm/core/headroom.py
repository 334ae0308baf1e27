"""Says how far the vCPUs and the memory of a guest can grow while it runs (``docs/adr/0073-growing-guests.md``)."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.parsing.units import GIB, MIB

_FACTOR: Final = 4
_MAX_VCPUS: Final = 240  # more than 255 need an IOMMU
_MEMORY_SLOTS: Final = 16
# Linux sets 64 MiB aside for bounce buffers if memory could appear above 4 GiB. A small guest would miss that.
_MIN_MEMORY_BYTES: Final = GIB
# QEMU does not start unless the processor can address all memory and devices, and some have only 39 bits.
_MAX_MEMORY_BYTES: Final = 256 * GIB
# The memory of such a guest ends above the address 64 GiB, from where Linux uses larger blocks.
_LARGE_BLOCKS_FROM_BYTES: Final = 62 * GIB


class Headroom(msgspec.Struct, frozen=True, kw_only=True):
    """The largest size of a guest. Each addition of memory takes a slot."""

    max_vcpu: int
    max_memory_bytes: int
    boot_memory_bytes: int
    free_slots: int

    def reachable_vcpu(self, present: int, wanted: int) -> int:
        """Return ``wanted`` if the guest can grow to that number, and otherwise ``present``."""
        return wanted if present < wanted <= self.max_vcpu else present

    def reachable_memory(self, present: int, wanted: int) -> int:
        """Return ``wanted`` if the guest can grow to these bytes, and otherwise ``present``.

        Linux ignores a memory module that does not consist of whole blocks.
        """
        block_bytes = 2 * GIB if self.boot_memory_bytes >= _LARGE_BLOCKS_FROM_BYTES else 128 * MIB
        fits = self.free_slots and present < wanted <= self.max_memory_bytes
        return wanted if fits and (wanted - present) % block_bytes == 0 else present


def headroom_for(vcpu: int, memory_bytes: int) -> Headroom:
    """Return the headroom of a guest that starts with this size."""
    has_slots = _MIN_MEMORY_BYTES <= memory_bytes < _MAX_MEMORY_BYTES
    return Headroom(
        max_vcpu=max(vcpu, min(_FACTOR * vcpu, _MAX_VCPUS)),
        max_memory_bytes=min(_FACTOR * memory_bytes, _MAX_MEMORY_BYTES) if has_slots else memory_bytes,
        boot_memory_bytes=memory_bytes,
        free_slots=_MEMORY_SLOTS if has_slots else 0,
    )
