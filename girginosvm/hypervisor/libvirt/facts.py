"""The driver ``Facts``: processors, memory, versions, firmware, addresses and hardware acceleration of this host."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import socket
from pathlib import Path
from typing import Any, Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, HostFacts, KvmProbe
from girginosvm.core.host.network_types import LINK_GATEWAY
from girginosvm.core.host.processor_types import HostProcessor
from girginosvm.core.host.tuning_types import HostCapabilities
from girginosvm.core.settings import KVM_TEST_TIMEOUT_S
from girginosvm.hypervisor import file_ownership
from girginosvm.hypervisor.firmware.descriptors import DESCRIPTOR_DIRECTORIES, efi_descriptors
from girginosvm.hypervisor.libvirt.capabilities import probe_io_uring, read_numa_nodes
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.kvm_probe import KvmWatch, qemu_binary
from girginosvm.hypervisor.libvirt.machine_features import MACHINE_FEATURES
from girginosvm.hypervisor.libvirt.processors import ProcessorReader, with_libvirt_names
from girginosvm.hypervisor.net.name_servers import name_servers
from girginosvm.hypervisor.process import run

_LISTING_BYTES: Final = 16 << 20
_NOT_REPORTED: Final = re.compile(rf"127\.|::1$|fe[89ab].:|{re.escape(LINK_GATEWAY)}$")


class LibvirtFacts:
    """The interface ``Facts``. The test of KVM keeps its file in ``probe_dir``."""

    def __init__(
        self,
        connection: LibvirtConnection,
        probe_dir: Path,
        *,
        node_name: str = "",
        kvm_timeout_s: float = KVM_TEST_TIMEOUT_S,
    ) -> None:
        self._connection = connection
        self._node_name = node_name
        self._kvm = KvmWatch(probe_dir, timeout_s=kvm_timeout_s)
        self._has_io_uring: bool | None = None
        self._processors = ProcessorReader()

    async def observe(self) -> HostFacts:
        """Return the current facts. The version of libvirt is empty while it does not answer."""
        probe = await self._kvm.result()
        try:
            libvirt = _format_version(await self._connection.call("asking for the version", _version_and_qemu_user))
        except HostError:
            libvirt = ""
        return HostFacts(
            hostname=self._node_name or socket.gethostname(),
            cpus=len(os.sched_getaffinity(0)),
            cpu_model=cpu_model(_read_text("/proc/cpuinfo")),
            memory_bytes=os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"),
            kernel=os.uname().release,
            os=os_name(_read_text("/etc/os-release")),
            libvirt=libvirt,
            qemu=await _qemu_version(qemu_binary()),
            acceleration=_acceleration(probe),
            acceleration_reason=probe.reason,
            firmwares=("bios", "uefi") if efi_descriptors(DESCRIPTOR_DIRECTORIES) else ("bios",),
            addresses=await _addresses(),
        )

    async def kvm(self, *, keeps_trying: bool = False) -> KvmProbe:
        """See ``Facts``."""
        return await self._kvm.result(keeps_trying=keeps_trying)

    async def capabilities(self) -> HostCapabilities:
        """See ``Facts``."""
        if self._has_io_uring is None:
            self._has_io_uring = await probe_io_uring()
        return HostCapabilities(
            numa_nodes=await asyncio.to_thread(read_numa_nodes),
            has_secure_boot=bool(efi_descriptors(DESCRIPTOR_DIRECTORIES, secure_boot=True)),
            has_tpm=all(map(shutil.which, ("swtpm", "swtpm_setup"))),
            has_io_uring=self._has_io_uring,
        )

    async def processor(self) -> HostProcessor:
        """See ``Facts``."""
        acceleration = _acceleration(await self._kvm.result())
        general = await self._connection.call(
            "asking for the processor", lambda connection: self._processors.read(connection, acceleration)
        )
        host = await MACHINE_FEATURES.add_differences(
            general, qemu_binary(), general.machine_types, repeats_failed=True
        )
        return await self._connection.call(
            "naming CPU features", lambda connection: with_libvirt_names(connection, host)
        )

    def name_servers(self) -> tuple[str, ...]:
        """Return the host's name servers that guests can reach."""
        return name_servers()

    async def close(self) -> None:
        """End the tests of KVM."""
        await self._kvm.close()


def _acceleration(probe: KvmProbe) -> Acceleration:
    return Acceleration.KVM if probe.works else Acceleration.TCG


def _version_and_qemu_user(connection: Any) -> int:
    """Return libvirt's version. This is the first call, so it also detects QEMU's user, before files need it."""
    if connection.getType() == "QEMU":
        file_ownership.detect_qemu_user(connection.getCapabilities())
    return int(connection.getLibVersion())


def _format_version(number: int) -> str:
    return f"{number // 1_000_000}.{number // 1000 % 1000}.{number % 1000}"


def _read_text(path: str) -> str:
    try:
        return Path(path).read_text(encoding="utf-8")
    except OSError:
        return ""


def cpu_model(cpuinfo: str) -> str:
    """Return ``model name`` of the first processor in /proc/cpuinfo."""
    match = re.search(r"^model name\s*:\s*(.+)$", cpuinfo, re.MULTILINE)
    return match[1].strip() if match else ""


def os_name(release: str) -> str:
    """Return ``PRETTY_NAME`` of os-release(5)."""
    match = re.search(r'^PRETTY_NAME="?([^"\n]*)"?$', release, re.MULTILINE)
    return match[1] if match else ""


async def _qemu_version(binary: str) -> str:
    if not binary:
        return ""
    match = re.search(r"version ([0-9.]+)", (await run(binary, "--version")).out)
    return match[1] if match else ""


async def _addresses() -> tuple[str, ...]:
    """Return the addresses at which other hosts can reach this one (ip-address(8)).

    The global IPv4 addresses come first, in the order of the interfaces. Loopback and link-local addresses of IPv6 are
    left out, and so is the gateway that every node has.
    """
    try:
        links = json.loads((await run("ip", "-j", "address", "show", max_bytes=_LISTING_BYTES)).out or "[]")
    except HostError, ValueError:
        return ()
    found = [address for link in links for address in link.get("addr_info", ()) if "local" in address]
    found.sort(key=lambda address: (":" in address["local"], address.get("scope") != "global"))
    texts = (address["local"] for address in found)
    return tuple(dict.fromkeys(text for text in texts if not _NOT_REPORTED.match(text)))
