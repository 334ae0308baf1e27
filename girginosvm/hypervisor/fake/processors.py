"""The processor of the fake host, and libvirt's checks of it.

The section ``processor`` overrides any field. Its ``differences`` give machine types their own features, as QEMU does.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, DomainSpec, ObservedDomain
from girginosvm.core.host.processor_types import HOST_MODEL, CpuModel, GuestProcessor, HostProcessor
from girginosvm.hypervisor.fake.state import FakeHostState

_FEATURES: Final = "aes avx avx2 bmi1 bmi2 cx16 fma lahf_lm lm movbe pni popcnt sse4.1 sse4.2 ssse3 xsave"
PROCESSOR: Final = HostProcessor(
    acceleration="tcg",
    vendor="Intel",
    features=tuple(_FEATURES.split()),
    models=(CpuModel("Haswell-noTSX", 3, 48), CpuModel("Westmere", 2, 33), CpuModel("qemu64", 1, 26)),
    machine_types=("pc-q35-7.2", "pc-q35-7.1"),
)


def host_processor(state: FakeHostState) -> HostProcessor:
    """Return what this fake host offers to guests. Vendor and acceleration agree with the section ``facts``."""
    facts = state.section("facts")
    from_facts = {
        "vendor": "AMD" if "AMD" in facts.get("cpu_model", "") else PROCESSOR.vendor,
        "acceleration": facts.get("acceleration", PROCESSOR.acceleration),
    }
    return msgspec.convert(msgspec.to_builtins(PROCESSOR) | from_facts | state.section("processor"), HostProcessor)


def defined_processor(state: FakeHostState, spec: DomainSpec, before: GuestProcessor | None) -> GuestProcessor:
    """Return the processor of a new definition. ``before`` is that of the definition which it replaces."""
    host = host_processor(state)
    before = before or GuestProcessor(model=HOST_MODEL, machine_type=host.machine_types[0])
    defined = GuestProcessor(
        model=spec.cpu_model or before.model,
        machine_type=spec.machine_type or before.machine_type,
        headroom=spec.headroom,
    )
    if defined.machine_type not in host.machine_types:
        raise HostError("libvirt-refused", f"the emulator does not support machine type '{defined.machine_type}'")
    return defined


def require_acceleration(state: FakeHostState, acceleration: Acceleration | None) -> None:
    """Raise HostError for a domain that needs KVM on a host without it. A test that was only slow stops nothing."""
    facts = state.section("facts") if acceleration is Acceleration.KVM else None
    if facts is not None and facts.get("acceleration") != "kvm" and not facts.get("kvm_is_retested"):
        raise HostError("libvirt-refused", "the emulator does not support virt type 'kvm'")


def grown_guest(guest: ObservedDomain, spec: DomainSpec) -> ObservedDomain:
    """Return a guest with as much of the size in ``spec`` as its headroom allows."""
    if guest.processor is None or (headroom := guest.processor.headroom) is None:
        return guest
    vcpu = headroom.reachable_vcpu(guest.vcpu, spec.vcpu)
    memory_bytes = headroom.reachable_memory(guest.memory_bytes, spec.memory_bytes)
    left = msgspec.structs.replace(headroom, free_slots=headroom.free_slots - (memory_bytes > guest.memory_bytes))
    processor = msgspec.structs.replace(guest.processor, headroom=left)
    return msgspec.structs.replace(guest, vcpu=vcpu, memory_bytes=memory_bytes, processor=processor)


def require_runnable(state: FakeHostState, guest: GuestProcessor | None) -> None:
    """Raise HostError if libvirt would not run this guest. It cannot tell that for the model ``host``."""
    host = host_processor(state)
    if guest and guest.model not in (HOST_MODEL, *(model.name for model in host.models)):
        raise HostError("libvirt-refused", f"the CPU {guest.model} is incompatible with host CPU")
    if guest and guest.machine_type not in host.machine_types:
        raise HostError("libvirt-refused", f"the emulator does not support machine type '{guest.machine_type}'")


def started_processor(state: FakeHostState, defined: ObservedDomain) -> GuestProcessor | None:
    """Return the processor of a guest that starts here. Raises HostError as ``require_runnable`` does."""
    require_runnable(state, defined.processor)
    return defined.processor and defined.processor.started_on(host_processor(state), nested=defined.nested)
