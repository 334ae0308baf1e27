"""Asks libvirt which processors and machine types this host can give to guests (formatdomaincaps.html).

The functions that take a connection run in one of its threads.
"""

from __future__ import annotations

import contextlib
import re
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt

from girginosvm.core.host.host_types import Acceleration
from girginosvm.core.host.processor_types import CpuModel, HostProcessor, x86_level
from girginosvm.hypervisor.libvirt.processor_xml import ORIGIN_KEY, ORIGIN_URI, origin_text, parse_processor

_ARCH: Final = "x86_64"
# Features that prevent a migration, such as invtsc, are not given to guests.
_ALL_FEATURES: Final = libvirt.VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES | libvirt.VIR_CONNECT_BASELINE_CPU_MIGRATABLE


class ProcessorReader:
    """Remembers the features of named models, since each of them costs a call."""

    def __init__(self) -> None:
        self._models: dict[tuple[int, str], CpuModel] = {}

    def read(self, connection: Any, acceleration: Acceleration) -> HostProcessor:
        """Return what guests can get with this acceleration. Models of 32 bits are left out."""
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
    """Write into a domain that its guest has the processor of this host: before it starts, or afterwards if an earlier
    release has started it."""
    if connection.getType() != "QEMU":
        return
    root, is_active = ET.fromstring(domain.XMLDesc(0)), bool(domain.isActive())
    guest = parse_processor(root, has_guest=is_active)
    if guest.acceleration:
        return
    acceleration = Acceleration.KVM if root.get("type") == "kvm" else Acceleration.TCG
    # The VM starts even if libvirt cannot describe the host. The node's own report then shows the error.
    with contextlib.suppress(libvirt.libvirtError):
        guest = guest.started_on(
            _host_processor(connection, _domain_capabilities(connection, acceleration), acceleration)
        )
    text = origin_text(guest)
    domain.setMetadata(
        libvirt.VIR_DOMAIN_METADATA_ELEMENT, text, ORIGIN_KEY, ORIGIN_URI, libvirt.VIR_DOMAIN_AFFECT_CURRENT
    )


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


def _named_model(connection: Any, name: str) -> CpuModel:
    cpu = ET.Element("cpu")
    ET.SubElement(cpu, "arch").text = _ARCH
    ET.SubElement(cpu, "model").text = name
    features = _features(connection.baselineCPU([ET.tostring(cpu, encoding="unicode")], _ALL_FEATURES))
    return CpuModel(name, x86_level(features), len(features))


def _features(cpu: str) -> frozenset[str]:
    features = ET.fromstring(cpu).iterfind("feature")
    return frozenset(feature.attrib["name"] for feature in features if feature.get("policy", "require") == "require")
