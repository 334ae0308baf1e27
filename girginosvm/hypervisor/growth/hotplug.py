"""Plugs vCPUs and memory into a running domain. This runs in a thread of the connection to libvirt."""

from __future__ import annotations

from typing import Any
from xml.etree import ElementTree as ET

import libvirt

from girginosvm.core.host.host_types import DomainSpec
from girginosvm.hypervisor.growth.size_xml import (
    first_free_slot,
    memory_module_xml,
    parse_headroom,
    parse_memory,
    parse_vcpu,
)
from girginosvm.hypervisor.libvirt.managed_domains import find_running, require_managed


def grow_guest(connection: Any, spec: DomainSpec) -> None:
    """Add what the guest lacks of the size in ``spec``, as far as its headroom allows."""
    domain = find_running(connection, spec.id)
    if domain is None:
        return
    require_managed(domain, spec.generation)
    root = ET.fromstring(domain.XMLDesc(0))
    headroom, vcpu, memory_bytes = parse_headroom(root), parse_vcpu(root), parse_memory(root)
    if headroom is None:
        return
    if added_bytes := headroom.reachable_memory(memory_bytes, spec.memory_bytes) - memory_bytes:
        module = memory_module_xml(added_bytes, slot=first_free_slot(root))
        domain.attachDeviceFlags(module, libvirt.VIR_DOMAIN_AFFECT_LIVE)
    if headroom.reachable_vcpu(vcpu, spec.vcpu) > vcpu:
        domain.setVcpusFlags(spec.vcpu, libvirt.VIR_DOMAIN_AFFECT_LIVE)
