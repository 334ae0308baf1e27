"""Asks libvirt which processors and machine types this host can give to guests (formatdomaincaps.html).

The functions that take a connection run in one of its threads.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt
import msgspec

from girginosvm.core.host.host_types import Acceleration, DomainSpec
from girginosvm.core.host.processor_types import (
    HOST_MODEL,
    CpuModel,
    FeatureDifference,
    GuestProcessor,
    HostProcessor,
    x86_level,
)
from girginosvm.hypervisor.libvirt.kvm_probe import qemu_binary
from girginosvm.hypervisor.libvirt.machine_features import MACHINE_FEATURES
from girginosvm.hypervisor.libvirt.processor_xml import (
    ORIGIN_KEY,
    ORIGIN_URI,
    origin_text,
    parse_nested,
    parse_processor,
)

_ARCH: Final = "x86_64"
# Features that prevent a migration, such as invtsc, are not given to guests.
_ALL_FEATURES: Final = libvirt.VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES | libvirt.VIR_CONNECT_BASELINE_CPU_MIGRATABLE
# libvirt's name for each feature that QEMU has named, by libvirt's version; empty if libvirt does not know it.
_LIBVIRT_NAMES: Final[dict[tuple[int, str], str]] = {}


class ProcessorReader:
    """Remembers the features of named models, since each of them costs a call."""

    def __init__(self) -> None:
        self._models: dict[tuple[int, str], CpuModel] = {}

    def read(self, connection: Any, acceleration: Acceleration) -> HostProcessor:
        """Return what guests can get with this acceleration, without the differences of machine types.

        Models of 32 bits are left out."""
        capabilities, version = _domain_capabilities(connection, acceleration), connection.getLibVersion()
        names = sorted(
            model.text or "" for model in capabilities.iterfind("cpu/mode[@name='custom']/model[@usable='yes']")
        )
        for name in names:
            if (version, name) not in self._models:
                self._models[version, name] = _named_model(connection, name)
        return _host_processor(
            connection,
            capabilities,
            acceleration,
            models=tuple(model for name in names if (model := self._models[version, name]).level),
            machine_types=machine_types(connection.getCapabilities()),
        )


def record_origin(connection: Any, domain: Any) -> None:
    """Write into a domain that its guest has the processor that this host gives to its machine type: before it starts,
    or afterwards if an earlier release has started it."""
    if connection.getType() != "QEMU":
        return
    root, is_active = ET.fromstring(domain.XMLDesc(0)), bool(domain.isActive())
    guest = parse_processor(root, has_guest=is_active)
    if guest.acceleration:
        return
    acceleration = Acceleration.KVM if root.get("type") == "kvm" else Acceleration.TCG
    # The VM starts even if libvirt cannot describe the host. The node's own report then shows the error.
    with contextlib.suppress(libvirt.libvirtError):
        guest = guest.started_on(_host_for(connection, guest, acceleration), nested=parse_nested(root))
    text = origin_text(guest)
    domain.setMetadata(
        libvirt.VIR_DOMAIN_METADATA_ELEMENT, text, ORIGIN_KEY, ORIGIN_URI, libvirt.VIR_DOMAIN_AFFECT_CURRENT
    )


def _host_for(connection: Any, guest: GuestProcessor, acceleration: Acceleration) -> HostProcessor:
    """Return the processor of this host, with the difference of the guest's machine type if the guest depends on it."""
    host = _host_processor(connection, _domain_capabilities(connection, acceleration), acceleration)
    if guest.model != HOST_MODEL or acceleration is not Acceleration.KVM:
        return host
    probe = MACHINE_FEATURES.add_differences(host, qemu_binary(), (guest.machine_type,), repeats_failed=False)
    return with_libvirt_names(connection, asyncio.run(probe))


def with_libvirt_names(connection: Any, host: HostProcessor) -> HostProcessor:
    """Return ``host`` with the differences of its machine types in libvirt's names.

    A feature that libvirt does not know is left out, as it is from the features of the host."""

    def translate(names: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(sorted(filter(None, (_libvirt_name(connection, name) for name in names))))

    differences = (
        FeatureDifference(machine_types=old.machine_types, added=translate(old.added), removed=translate(old.removed))
        for old in host.differences
    )
    return msgspec.structs.replace(host, differences=tuple(new for new in differences if new.added or new.removed))


def _libvirt_name(connection: Any, name: str) -> str:
    """libvirt writes some of QEMU's names with underscores."""
    key = (connection.getLibVersion(), name)
    if key not in _LIBVIRT_NAMES:
        spellings = dict.fromkeys((name, name.replace("-", "_")))
        _LIBVIRT_NAMES[key] = next((spelling for spelling in spellings if _is_feature(connection, spelling)), "")
    return _LIBVIRT_NAMES[key]


def _is_feature(connection: Any, name: str) -> bool:
    cpu = _cpu_of_model("qemu64")
    ET.SubElement(cpu, "feature", name=name)
    try:
        connection.baselineCPU([ET.tostring(cpu, encoding="unicode")], 0)
    except libvirt.libvirtError as error:
        if name not in str(error):  # libvirt has failed for another reason
            raise
        return False
    return True


def host_vendor(connection: Any, spec: DomainSpec) -> str:
    """Return the vendor of the host's processor, such as AMD. Only a VM with dedicated cores needs and gets it."""
    if spec.tuning is None:
        return ""
    return ET.fromstring(connection.getCapabilities()).findtext("host/cpu/vendor", "")


def machine_types(capabilities: str) -> tuple[str, ...]:
    """Return the versions of q35 in the capabilities of a host, the newest first."""
    machines = ET.fromstring(capabilities).iterfind(f"guest/arch[@name='{_ARCH}']//machine")
    names = {machine.text for machine in machines if machine.text and machine.text.startswith("pc-q35-")}
    return tuple(sorted(names, key=lambda name: ([int(part) for part in re.findall(r"\d+", name)], name), reverse=True))


def _domain_type(acceleration: Acceleration) -> str:
    return "kvm" if acceleration is Acceleration.KVM else "qemu"


def _domain_capabilities(connection: Any, acceleration: Acceleration) -> ET.Element:
    return ET.fromstring(connection.getDomainCapabilities(None, _ARCH, "q35", _domain_type(acceleration)))


def _host_processor(
    connection: Any,
    capabilities: ET.Element,
    acceleration: Acceleration,
    *,
    models: tuple[CpuModel, ...] = (),
    machine_types: tuple[str, ...] = (),
) -> HostProcessor:
    """libvirt describes the host as a named model with differences. Only the whole list can be compared."""
    cpu = ET.Element("cpu")
    cpu.extend(capabilities.iterfind("cpu/mode[@name='host-model']/*"))
    features: frozenset[str] = frozenset()
    if cpu.find("model") is not None:  # libvirt may be unable to describe the host
        text = ET.tostring(cpu, encoding="unicode")
        kind = _domain_type(acceleration)
        features = _features(connection.baselineHypervisorCPU(None, _ARCH, "q35", kind, [text], _ALL_FEATURES))
    return HostProcessor(
        acceleration=acceleration.value,
        vendor=cpu.findtext("vendor", ""),
        features=tuple(sorted(features)),
        models=models,
        machine_types=machine_types,
    )


def _cpu_of_model(name: str) -> ET.Element:
    cpu = ET.Element("cpu")
    ET.SubElement(cpu, "arch").text = _ARCH
    ET.SubElement(cpu, "model").text = name
    return cpu


def _named_model(connection: Any, name: str) -> CpuModel:
    cpu = _cpu_of_model(name)
    features = _features(connection.baselineCPU([ET.tostring(cpu, encoding="unicode")], _ALL_FEATURES))
    return CpuModel(name, x86_level(features), len(features))


def _features(cpu: str) -> frozenset[str]:
    features = ET.fromstring(cpu).iterfind("feature")
    return frozenset(feature.attrib["name"] for feature in features if feature.get("policy", "require") == "require")
