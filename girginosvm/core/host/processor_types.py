"""What a host offers to guests as their processor and machine type, and what a guest has got of it."""

from __future__ import annotations

from collections.abc import Set
from typing import Final

import msgspec

from girginosvm.core.headroom import Headroom

# The CPU model of a VM that gets the processor of its host, with all features.
HOST_MODEL: Final = "host"
# The features that each level of the x86-64 psABI adds, by libvirt's names. Level 3 also has f16c and abm, which QEMU
# gives to all models with AVX2, although libvirt does not list them for the older ones.
_LEVEL_FEATURES: Final = (
    frozenset({"lm"}),
    frozenset({"cx16", "lahf_lm", "pni", "popcnt", "sse4.1", "sse4.2", "ssse3"}),
    frozenset({"avx", "avx2", "bmi1", "bmi2", "fma", "movbe", "xsave"}),
    frozenset({"avx512bw", "avx512cd", "avx512dq", "avx512f", "avx512vl"}),
)


def x86_level(features: Set[str]) -> int:
    """Return the N of x86-64-vN for a processor with these features, or 0 if it has only 32 bits."""
    return next((level for level, added in enumerate(_LEVEL_FEATURES) if not added <= features), len(_LEVEL_FEATURES))


class CpuModel(msgspec.Struct, frozen=True, array_like=True):
    """A processor that QEMU knows by name. ``level`` is the N of x86-64-vN."""

    name: str
    level: int
    feature_count: int


class HostProcessor(msgspec.Struct, frozen=True, kw_only=True):
    """What the QEMU of a host can give to guests with ``acceleration`` (kvm or tcg).

    ``features`` are those of the model ``host``, ``models`` the named ones that work there. ``machine_types`` are the
    versions of q35, the newest first."""

    acceleration: str
    vendor: str
    features: tuple[str, ...]
    models: tuple[CpuModel, ...]
    machine_types: tuple[str, ...]


class GuestProcessor(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a guest was started with. It keeps that in a migration and in saved memory, until its QEMU ends.

    ``vendor`` and ``features`` (separated by blanks, for the model ``host`` only) are those of the host that started
    it. They are empty for a VM that is off, and for a guest that an earlier release has started."""

    model: str
    machine_type: str
    acceleration: str = ""
    vendor: str = ""
    features: str = ""
    headroom: Headroom | None = None  # None if it cannot grow

    def started_on(self, host: HostProcessor) -> GuestProcessor:
        """Return what a guest with this model and machine type gets when it starts on ``host``."""
        features = " ".join(host.features) if self.model == HOST_MODEL else ""
        return msgspec.structs.replace(self, acceleration=host.acceleration, vendor=host.vendor, features=features)
