"""Reads the NUMA nodes of this host from sysfs (cputopology in the kernel's documentation), and tries io_uring."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.tuning_types import NumaNode
from girginosvm.hypervisor.process import run

SYSTEM: Final = Path("/sys/devices/system")
_IO_URING_SWITCH: Final = Path("/proc/sys/kernel/io_uring_disabled")


def read_numa_nodes(system: Path = SYSTEM) -> tuple[NumaNode, ...]:
    """Return those with processors that are online, by number."""
    online = parse_cpu_list(_read(system / "cpu/online"))
    nodes = []
    for directory in system.glob("node/node[0-9]*"):
        cpus = online & parse_cpu_list(_read(directory / "cpulist"))
        siblings = {cpu: parse_cpu_list(_read(system / f"cpu/cpu{cpu}/topology/thread_siblings_list")) for cpu in cpus}
        cores = {tuple(sorted(cpus & threads | {cpu})) for cpu, threads in siblings.items()}
        memory = re.search(r"MemTotal:\s*(\d+) kB", _read(directory / "meminfo"))
        if cores and memory:
            node = NumaNode(
                number=int(directory.name.removeprefix("node")),
                cores=tuple(sorted(cores)),
                memory_bytes=int(memory[1]) << 10,
                huge_pages=int(_read(directory / "hugepages/hugepages-1048576kB/nr_hugepages") or 0),
            )
            nodes.append(node)
    return tuple(sorted(nodes, key=lambda node: node.number))


def parse_cpu_list(text: str) -> frozenset[int]:
    """Parse ``0-3,8``."""
    ranges = (part.partition("-") for part in text.split(",") if part)
    return frozenset(cpu for first, _, last in ranges for cpu in range(int(first), int(last or first) + 1))


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="ascii").strip()
    except OSError:
        return ""


async def probe_io_uring() -> bool:
    """Whether QEMU can read a file with it. The kernel may allow it for root only, which QEMU is not; newer releases of
    QEMU then continue without it, with a warning."""
    program = shutil.which("qemu-img")
    if program is None or _read(_IO_URING_SWITCH) not in ("", "0"):
        return False
    try:
        result = await run(program, "bench", "-i", "io_uring", "-c", "1", "-f", "raw", program)
    except HostError:
        return False
    return not result.code and not result.err
