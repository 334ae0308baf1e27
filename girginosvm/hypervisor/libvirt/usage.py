"""The driver ``Usage`` of a real host."""

from __future__ import annotations

import time
from typing import Any, Final

import libvirt

from girginosvm.core.host.selftest_names import TRIAL_VMS
from girginosvm.core.host.vm_types import Counters
from girginosvm.core.system.storage_threads import is_any_stalled
from girginosvm.hypervisor.guest_uptime import uptime_s
from girginosvm.hypervisor.host_counters import read_host_counters
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection, first_answer
from girginosvm.hypervisor.libvirt.hung_qemu import stalled_pool
from girginosvm.hypervisor.libvirt.managed_domains import is_warm_standby

_GROUPS: Final = (
    libvirt.VIR_DOMAIN_STATS_CPU_TOTAL
    | libvirt.VIR_DOMAIN_STATS_BALLOON
    | libvirt.VIR_DOMAIN_STATS_VCPU
    | libvirt.VIR_DOMAIN_STATS_INTERFACE
    | libvirt.VIR_DOMAIN_STATS_BLOCK
)
_FLAGS: Final = libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_ACTIVE | libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT
# A guest that is not asked for its memory reports it once, when it boots.
_MAX_REPORT_AGE_S: Final = 120


class LibvirtUsage:
    """The interface ``Usage``."""

    def __init__(self, connection: LibvirtConnection) -> None:
        self._connection = connection

    async def read(self) -> dict[str, Counters]:
        """See ``Usage``. Each attempt has its own connection, since the first to ask a hung QEMU never returns."""
        return await first_answer(lambda: self._connection.call_separately("reading the load of the VMs", _read))


def _read(connection: Any) -> dict[str, Counters]:
    """A VM that libvirt is busy with has no counters of its disks, and is left out."""
    return {"": read_host_counters()} | {
        domain.UUIDString(): _counters(values, uptime_s(domain))
        for domain, values in _statistics(connection)
        if domain.UUIDString() not in TRIAL_VMS and not is_warm_standby(domain)
        if "block.0.rd.bytes" in values or not values.get("block.count")
    }


def _statistics(connection: Any) -> Any:
    """QEMU asks its storage for sizes, so each guest in a stalled pool would keep a thread of libvirt."""
    if not is_any_stalled():
        return connection.getAllDomainStats(_GROUPS, _FLAGS)
    guests = connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE)
    others = [domain for domain in guests if not stalled_pool(domain)]
    return connection.domainListGetStats(others, _GROUPS, _FLAGS) if others else []


def _counters(values: dict[str, Any], uptime: int | None) -> Counters:
    def total(kind: str, name: str) -> int:
        return sum(values.get(f"{kind}.{number}.{name}", 0) for number in range(values.get(f"{kind}.count", 0)))

    size_kib = values.get("balloon.maximum", 0)
    # As the guest reports it, without its caches. Otherwise what QEMU has touched.
    used_kib = size_kib - values["balloon.usable"] if values.get("balloon.usable") else values.get("balloon.rss", 0)
    used_bytes = min(size_kib, max(0, used_kib)) << 10
    is_reported = (
        values.get("balloon.usable") and time.time() - values.get("balloon.last-update", 0) < _MAX_REPORT_AGE_S
    )
    delays_ns = [value for name, value in values.items() if name.startswith("vcpu.") and name.endswith(".delay")]
    return Counters(
        cpus=values.get("vcpu.current", 1),
        cpu_ns=values.get("cpu.time", 0),
        memory_used_bytes=used_bytes,
        memory_bytes=size_kib << 10,
        read_bytes=total("block", "rd.bytes"),
        written_bytes=total("block", "wr.bytes"),
        received_bytes=total("net", "rx.bytes"),
        sent_bytes=total("net", "tx.bytes"),
        io_wait_ns=sum(total("block", f"{kind}.times") for kind in ("rd", "wr", "fl")),
        steal_ns=sum(delays_ns) if delays_ns else None,
        memory_needed_bytes=used_bytes if is_reported else None,
        uptime_s=uptime,
        resident_bytes=values.get("balloon.rss", 0) << 10,
        interfaces=tuple(
            (values[f"net.{number}.name"], values[f"net.{number}.rx.bytes"], values[f"net.{number}.tx.bytes"])
            for number in range(values.get("net.count", 0))
            if f"net.{number}.rx.bytes" in values and f"net.{number}.tx.bytes" in values
        ),
    )
