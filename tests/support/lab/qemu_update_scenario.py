"""Runs in a ``KvmHost``: reads the processor before and after an update of QEMU. Prints what it finds as JSON.

The arguments are the command that updates QEMU.
"""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from girginosvm.core.host.host_types import DomainSpec
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.host.tuning_types import GuestLayout, IoOptions, Pinning, Tuning
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.domain_xml import domain_xml
from girginosvm.hypervisor.libvirt.facts import LibvirtFacts
from girginosvm.hypervisor.libvirt.processors import host_vendor
from girginosvm.hypervisor.process import run_checked
from tests.support.lab.kvm_scenario import Guest, guest_spec


async def recorded_processor(guest: Guest) -> GuestProcessor | None:
    (domain,) = await guest.domains.observe()
    return domain.processor


def command_line_with_threads(connection: Any, spec: DomainSpec) -> str:
    """Return how libvirt would start a guest that has two threads on one core."""
    tuning = Tuning(Pinning(numa_node=0, cpus=(0, 0), layout=GuestLayout(threads=2)), IoOptions())
    spec = replace(spec, vcpu=2, nics=(), tuning=tuning)
    return str(connection.domainXMLToNative("qemu-argv", domain_xml(spec, vendor=host_vendor(connection, spec))))


async def main(update: list[str]) -> dict[str, Any]:
    connection = LibvirtConnection("qemu:///system")
    facts, guest = LibvirtFacts(connection, Path("/var/vms"), kvm_timeout_s=300), Guest(connection, guest_spec())
    found: dict[str, Any] = {"old_host": await facts.processor()}
    found["with_threads"] = await connection.call("asking", lambda each: command_line_with_threads(each, guest.spec))
    await guest.start()
    found["old_guest"] = await recorded_processor(guest)
    await guest.domains.power_off(guest.spec.id, generation=1)
    await run_checked(*update, timeout_s=600)
    await run_checked("virsh", "capabilities", timeout_s=600)  # libvirt examines the new QEMU
    found["new_host"] = host = await facts.processor()
    await guest.start()  # its definition keeps the machine type of the old QEMU
    found["new_guest"] = await recorded_processor(guest)
    names = set(host.features).symmetric_difference(found["old_host"].features)
    names &= set(found["old_guest"].features.split())
    found["really_has"] = {name: await guest.has_cpu_feature(name) for name in sorted(names | {"svm"})}
    await facts.close()
    await connection.close()
    return found


if __name__ == "__main__":
    print(json.dumps(msgspec.to_builtins(asyncio.run(main(sys.argv[1:])))))
