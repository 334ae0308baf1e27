"""Decides whether the processor and the QEMU of a host suit a VM, and says what they lack. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.host.processor_types import HOST_MODEL, GuestProcessor, HostProcessor
from girginosvm.features.cluster.node.messages import PlacementMessage

_MAX_NAMED_FEATURES: Final = 12


class ProcessorSettings(msgspec.Struct, frozen=True, kw_only=True):
    """What a VM gets at its next start. An empty value is not recorded yet: the VM keeps what its domain has."""

    cpu_model: str = ""
    machine_type: str = ""

    def differ_from(self, guest: GuestProcessor) -> bool:
        """Whether a running guest has to be started again to get these settings."""
        return self.cpu_model not in ("", guest.model) or self.machine_type not in ("", guest.machine_type)


def missing_settings(host: HostProcessor | None, settings: ProcessorSettings) -> ProcessorSettings:
    """Return those of the settings that a host does not offer. A host that has not reported lacks nothing."""
    if host is None:
        return ProcessorSettings()
    has_model = settings.cpu_model in (HOST_MODEL, *(model.name for model in host.models))
    return ProcessorSettings(
        cpu_model="" if has_model else settings.cpu_model,
        machine_type="" if settings.machine_type in host.machine_types else settings.machine_type,
    )


def lacks_to_start(host: HostProcessor, settings: ProcessorSettings) -> PlacementMessage | None:
    """Return why a VM with these settings cannot boot on a host, or None if it can."""
    missing = missing_settings(host, settings)
    if missing.cpu_model:
        return PlacementMessage("cpu-model", {"model": missing.cpu_model})
    return PlacementMessage("machine-type", {"type": missing.machine_type}) if missing.machine_type else None


def lacks_to_continue(host: HostProcessor, guest: GuestProcessor) -> PlacementMessage | None:
    """Return why a guest that has booted elsewhere cannot continue on a host, or None if it can.

    The vendor counts with a named model, too: under KVM a guest sees the real vendor, and chooses its code by it.
    """
    if guest.acceleration not in ("", host.acceleration):
        return PlacementMessage("cpu-acceleration", {"has": host.acceleration, "needs": guest.acceleration})
    if guest.vendor and host.vendor and guest.vendor != host.vendor:
        return PlacementMessage("cpu-vendor", {"has": host.vendor, "needs": guest.vendor})
    if missing := missing_features(host, guest):
        return PlacementMessage("cpu-features", {"features": name_features(missing)})
    return lacks_to_start(host, ProcessorSettings(cpu_model=guest.model, machine_type=guest.machine_type))


def missing_features(host: HostProcessor, guest: GuestProcessor) -> set[str]:
    """Return the features of a guest that a host does not give to the guest's machine type."""
    return set(guest.features.split()).difference(host.features_for(guest.machine_type)) if host.features else set()


def really_given(guest: GuestProcessor, own: HostProcessor | None) -> GuestProcessor:
    """Return a guest without the features that its own host withholds from its machine type.

    Releases up to 0.4.0 have recorded the features of the host, whatever the machine type of the guest."""
    return guest.without(set(own.features).difference(own.features_for(guest.machine_type))) if own else guest


def lost_features(before: HostProcessor, after: HostProcessor) -> set[str]:
    """Return the features that a host no longer gives to a machine type that it still offers."""
    kept = [kind for kind in before.machine_types if kind in after.machine_types] or [""]
    lost = (set(before.features_for(kind)).difference(after.features_for(kind)) for kind in kept)
    return set[str]().union(*lost).difference(after.features)


def name_features(features: Iterable[str]) -> str:
    """Return the first of these features for a message, and the number of the others: ``avx2, fma (+3)``."""
    names = sorted(features)
    more = len(names) - _MAX_NAMED_FEATURES
    return ", ".join(names[:_MAX_NAMED_FEATURES]) + (f" (+{more})" if more > 0 else "")
