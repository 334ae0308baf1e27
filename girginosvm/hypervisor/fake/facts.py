"""The driver ``Facts`` of the fake host. The sections ``facts`` and ``capabilities`` override any field.

With ``kvm_is_retested`` in ``facts``, a host without KVM is not certain of that yet.
"""

from __future__ import annotations

import msgspec

from girginosvm.core.host.host_types import Acceleration, HostFacts, KvmProbe
from girginosvm.core.host.processor_types import HostProcessor
from girginosvm.core.host.tuning_types import HostCapabilities, NumaNode
from girginosvm.hypervisor.fake.processors import host_processor
from girginosvm.hypervisor.fake.state import FakeHostState

_FACTS = HostFacts(
    hostname="fake",
    cpus=8,
    cpu_model="Imaginary CPU",
    memory_bytes=32 << 30,
    kernel="6.1.0-fake",
    os="Fake Linux",
    libvirt="9.0.0",
    qemu="7.2.0",
    acceleration=Acceleration.TCG,
    acceleration_reason="This is a simulated host, on which no VM really runs.",
    firmwares=("bios", "uefi"),
    addresses=("192.0.2.10",),
)
_CAPABILITIES = HostCapabilities(
    numa_nodes=(NumaNode(number=0, cores=((0, 4), (1, 5), (2, 6), (3, 7)), memory_bytes=_FACTS.memory_bytes),),
    has_secure_boot=True,
    has_tpm=True,
    has_io_uring=True,
)


class FakeFacts:
    """A host of 8 processors and 32 GiB."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def observe(self) -> HostFacts:
        """Return the facts."""
        await self._state.apply_faults("facts.observe")
        return msgspec.convert({**msgspec.to_builtins(_FACTS), **self._state.section("facts")}, HostFacts)

    async def kvm(self, *, keeps_trying: bool = False) -> KvmProbe:
        """Return what the section ``facts`` says."""
        await self._state.apply_faults("facts.kvm")
        facts = self._state.section("facts")
        works, reason = facts.get("acceleration") == "kvm", facts.get("acceleration_reason", _FACTS.acceleration_reason)
        return KvmProbe(works, reason, is_certain=works or not facts.get("kvm_is_retested"))

    async def capabilities(self) -> HostCapabilities:
        """Return four cores with two threads each."""
        await self._state.apply_faults("facts.capabilities")
        fields = {**msgspec.to_builtins(_CAPABILITIES), **self._state.section("capabilities")}
        return msgspec.convert(fields, HostCapabilities)

    async def processor(self) -> HostProcessor:
        """Return a processor of the level x86-64-v3."""
        await self._state.apply_faults("facts.processor")
        return host_processor(self._state)

    def name_servers(self) -> tuple[str, ...]:
        """Return the name servers of a host with IPv4 and IPv6."""
        return ("192.0.2.53", "2001:db8::53")
