"""What a host offers to guests as their processor and machine type, and what a guest has got of it."""

from __future__ import annotations

from collections.abc import Iterable, Set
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
# The features with which a guest can run VMs of its own: AMD-V and Intel's VT-x.
NESTING_FEATURES: Final = ("svm", "vmx")
# What AMD-V consists of (CPUID 8000_000A). The names of the parts of VT-x begin with ``vmx-``.
_PARTS_OF_SVM: Final = frozenset(
    {"avic", "decodeassists", "flushbyasid", "gmet", "lbrv", "npt", "nrip-save", "pause-filter", "pfthreshold"}
    | {"svm-lock", "svme-addr-chk", "tsc-scale", "v-vmsave-vmload", "vgif", "vmcb-clean", "vnmi", "x2avic"}
)


def has_nesting(model: str, nested: bool | None) -> bool:
    """Whether a guest gets nested virtualization. Without a choice the model ``host`` has it, and named ones do not."""
    return model in ("", HOST_MODEL) if nested is None else nested


def without_nesting(features: Iterable[str]) -> tuple[str, ...]:
    """Return the features that a guest keeps without nested virtualization."""
    hidden = _PARTS_OF_SVM.union(NESTING_FEATURES)
    return tuple(name for name in features if name not in hidden and not name.startswith("vmx-"))


def x86_level(features: Set[str]) -> int:
    """Return the N of x86-64-vN for a processor with these features, or 0 if it has only 32 bits."""
    return next((level for level, added in enumerate(_LEVEL_FEATURES) if not added <= features), len(_LEVEL_FEATURES))


class CpuModel(msgspec.Struct, frozen=True, array_like=True):
    """A processor that QEMU knows by name. ``level`` is the N of x86-64-vN."""

    name: str
    level: int
    feature_count: int


class FeatureDifference(msgspec.Struct, frozen=True, kw_only=True):
    """How the model ``host`` differs from the features of its host in guests of these machine types.

    A release of QEMU that changes the model keeps the former one for the machine types of earlier releases."""

    machine_types: tuple[str, ...]
    added: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()


class HostProcessor(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What the QEMU of a host can give to guests with ``acceleration`` (kvm or tcg).

    ``features`` are those of the model ``host``, ``models`` the named ones that work there. ``machine_types`` are the
    versions of q35, the newest first. ``differences`` names the machine types that get other features, and
    ``probe_error`` says why QEMU has not told those of a machine type. Both are reported from feature level 5 on."""

    acceleration: str
    vendor: str
    features: tuple[str, ...]
    models: tuple[CpuModel, ...]
    machine_types: tuple[str, ...]
    differences: tuple[FeatureDifference, ...] = ()
    probe_error: str = ""

    def features_for(self, machine_type: str) -> tuple[str, ...]:
        """Return the features of the model ``host`` in a guest of this machine type."""
        for difference in self.differences:
            if machine_type in difference.machine_types:
                return tuple(sorted({*self.features, *difference.added}.difference(difference.removed)))
        return self.features


class GuestProcessor(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a guest was started with. It keeps that in a migration and in saved memory, until its QEMU ends.

    ``vendor`` and ``features`` are what the host that started it gave to its machine type. The features are separated
    by blanks, and leave out those that a named model has anyway. Both are empty for a VM that is off, and for a guest
    that an earlier release has started."""

    model: str
    machine_type: str
    acceleration: str = ""
    vendor: str = ""
    features: str = ""
    headroom: Headroom | None = None  # None if it cannot grow

    def started_on(self, host: HostProcessor, *, nested: bool | None = None) -> GuestProcessor:
        """Return what a guest with this model and machine type gets when it starts on ``host``."""
        features = host.features_for(self.machine_type)
        if self.model != HOST_MODEL:
            features = tuple(name for name in features if name in NESTING_FEATURES)
        text = " ".join(features if has_nesting(self.model, nested) else without_nesting(features))
        return msgspec.structs.replace(self, acceleration=host.acceleration, vendor=host.vendor, features=text)

    def without(self, features: Iterable[str]) -> GuestProcessor:
        """Return this processor without some of its features."""
        left_out = set(features)
        kept = (name for name in self.features.split() if name not in left_out)
        return msgspec.structs.replace(self, features=" ".join(kept))
