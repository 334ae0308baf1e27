"""Runs girginosvm with guests that seem to work: ``python -m tests.support.pictures.busy_release raft|agent ...``.

A fake host gives each VM a constant load. Here the load of a VM varies with the time,
that of a host is the sum of its VMs, and all have run for days.
"""

from __future__ import annotations

import math
import random
import sys
import time
from collections.abc import Iterable
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import asdict, replace

from girginosvm.core.host.vm_types import Counters
from girginosvm.features.monitoring.metrics.requests import Load
from girginosvm.hypervisor.fake.vm_drivers import FakeUsage

HOST_CPUS: Final = 32
HOST_MEMORY_BYTES: Final = 128 << 30
_MIB: Final = 1 << 20
_DAY_S: Final = 86_400


class Guest(NamedTuple):
    name: str
    cpus: int
    memory_bytes: int


def guest_load(guest: Guest, time_s: float) -> Load:
    """Return the load of a guest, which depends only on its name and on the time."""
    traits = random.Random(guest.name)

    def vary(mean: float) -> float:
        waves = sum(math.sin(time_s / period_s + traits.uniform(0, 7)) for period_s in (97, 310, 830, 13_751))
        return mean * (1 + waves / 7 + random.Random(f"{mean} {time_s // 60}").uniform(-0.12, 0.12))

    memory_share = traits.uniform(0.45, 0.8) + math.sin(time_s / 900) / 50
    rates = (round(vary(traits.uniform(0.2, 1) * most_mib * _MIB)) for most_mib in (6, 3, 2, 5))
    use = (vary(traits.uniform(22, 55)), round(guest.memory_bytes * memory_share), *rates)
    return Load(*use, io_wait_percent=vary(2.5), steal_percent=vary(0.8))


def host_load(guests: Iterable[Guest], time_s: float) -> Load:
    """Return the load of a host on which these guests run."""
    loads = [(guest, guest_load(guest, time_s)) for guest in guests]
    return Load(
        1 + sum(load.cpu_percent * guest.cpus for guest, load in loads) / HOST_CPUS,
        (3 << 30) + sum(load.memory_bytes for _, load in loads),
        sum(load.read_bytes_s for _, load in loads),
        sum(load.written_bytes_s for _, load in loads),
        sum(load.received_bytes_s for _, load in loads),
        sum(load.sent_bytes_s for _, load in loads),
        io_wait_percent=sum((load.io_wait_percent or 0) * guest.cpus for guest, load in loads) / HOST_CPUS,
        steal_percent=0,
    )


def _advance(fresh: Counters, last: Counters, load: Load, seconds: float, uptime_s: int) -> Counters:
    changes = {
        "cpu_ns": last.cpu_ns + round(load.cpu_percent * fresh.cpus * 10**7 * seconds),
        "io_wait_ns": (last.io_wait_ns or 0) + round((load.io_wait_percent or 0) * fresh.cpus * 10**7 * seconds),
        "steal_ns": (last.steal_ns or 0) + round((load.steal_percent or 0) * fresh.cpus * 10**7 * seconds),
        "memory_used_bytes": load.memory_bytes,
        "read_bytes": last.read_bytes + round(load.read_bytes_s * seconds),
        "written_bytes": last.written_bytes + round(load.written_bytes_s * seconds),
        "received_bytes": last.received_bytes + round(load.received_bytes_s * seconds),
        "sent_bytes": last.sent_bytes + round(load.sent_bytes_s * seconds),
        "uptime_s": uptime_s,
    }
    return msgspec.convert(asdict(fresh) | changes, Counters)


def _vary_usage() -> None:
    read_constant = FakeUsage.read
    last: dict[str, tuple[float, Counters]] = {}

    async def read(usage: FakeUsage) -> dict[str, Counters]:
        counters, now_s = await read_constant(usage), time.time()
        counters[""] = replace(counters[""], cpus=HOST_CPUS, memory_bytes=HOST_MEMORY_BYTES)
        guests = {
            domain.id: Guest(domain.name.rpartition("-")[0], domain.vcpu, domain.memory_bytes)
            for domain in await usage._domains.observe()
            if domain.id in counters
        }
        for key, fresh in counters.items():
            if key and key not in guests:  # it has stopped meanwhile
                continue
            load = guest_load(guests[key], now_s) if key else host_load(guests.values(), now_s)
            then_s, earlier = last.get(key, (now_s, fresh))
            uptime_s = random.Random(guests[key].name).randrange(_DAY_S, 40 * _DAY_S) if key else 41 * _DAY_S
            counters[key] = _advance(fresh, earlier, load, now_s - then_s, uptime_s)
            last[key] = now_s, counters[key]
        return counters

    FakeUsage.read = read  # type: ignore[method-assign,assignment]


def main() -> int:
    _vary_usage()
    from girginosvm.__main__ import main as run_girginosvm

    return run_girginosvm()


if __name__ == "__main__":
    sys.exit(main())
