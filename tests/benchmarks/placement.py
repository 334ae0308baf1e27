"""Apply creates among 300 nodes with 100,000 VMs, where placement examines every node. Only the state machine is
measured, without journal."""

from __future__ import annotations

import itertools
import time
from pathlib import Path

import apsw
import msgspec

from girginosvm.core import codec, ids
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.codec import Envelope
from girginosvm.core.errors import problem_from_body
from girginosvm.core.host.host_types import Acceleration, HostFacts
from girginosvm.core.log_entries import Entry
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.units import GIB, TIB
from girginosvm.features.administration.cluster.commands import InitCluster
from girginosvm.features.cluster.node.commands import ReportNode, SetFailureDomain
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.storage.pool.commands import ReportPool
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.state.state_machine import SqliteStateMachine
from tests.benchmarks.result_table import print_row

NODE_COUNT, VM_COUNT, CREATE_COUNT = 300, 100_000, 1000
ROOT = Actor(kind="local", id="local", name="root", role=Role.ADMIN)
_numbers = itertools.count(1)


def apply(
    state_machine: SqliteStateMachine, command: Command, node: str = "n000"
) -> tuple[dict[str, str], float, float]:
    """Apply a command. Returns its value, the wall time and the CPU time of the entry in ms."""
    index = next(_numbers)
    at_ms = 1_800_000_000_000 + index
    envelope = Envelope(
        ids.uuid7(at_ms, index.to_bytes(10)), ROOT, "", type(command).action.name, 1, msgspec.Raw(codec.encode(command))
    )
    entry = Entry(index, 1, at_ms, node, (codec.encode(envelope),))
    began, cpu_began = time.perf_counter(), time.process_time()
    applied = state_machine.apply(entry)
    wall_ms, cpu_ms = (time.perf_counter() - began) * 1000, (time.process_time() - cpu_began) * 1000
    outcome = codec.decode_outcome(applied.outcomes[0])
    if outcome.problem is not None:
        raise problem_from_body(outcome.problem)
    return msgspec.msgpack.decode(outcome.value), wall_ms, cpu_ms


def fill_cluster(state_machine: SqliteStateMachine, path: Path) -> tuple[str, str, str]:
    """Create 300 nodes in 30 racks with 100,000 VMs. Returns the ids of image, pool and network."""
    index = next(_numbers)
    migration = state_machine.schema_command(ids.uuid7(1_800_000_000_000, index.to_bytes(10)), "n000")
    state_machine.apply(Entry(index, 1, 1_800_000_000_000, "n000", (migration or b"",)))
    apply(state_machine, InitCluster(pool_path="/srv"))
    facts = HostFacts(
        hostname="h",
        cpus=128,
        cpu_model="bench",
        memory_bytes=2 * TIB,
        kernel="6",
        os="bench",
        libvirt="9",
        qemu="7",
        acceleration=Acceleration.KVM,
        acceleration_reason="",
        firmwares=("bios", "uefi"),
    )
    db = apsw.Connection(str(path))
    pool = str(db.execute("SELECT id FROM pool").fetchone()[0])  # type: ignore[index]
    for n in range(NODE_COUNT):
        node = f"n{n:03}"
        apply(state_machine, ReportNode(node=node, name=node, facts=facts), node)
        pool_space = {"capacity_bytes": 40 * TIB, "free_bytes": 40 * TIB, "allocated_bytes": 0, "filesystem": "f1"}
        apply(state_machine, ReportPool(pool=pool, node=node, **pool_space), node)  # type: ignore[arg-type]
        apply(state_machine, SetFailureDomain(node=node, domain=f"rack{n % 30}"))
    image, *_ = apply(
        state_machine,
        RecordImage(
            name="tiny",
            node="n000",
            source="upload",
            sha256="0" * 64,
            size_bytes=1,
            virtual_bytes=GIB,
            format="qcow2",
            state="ready",
        ),
    )
    network, *_ = apply(state_machine, AddNetwork(name="wide", bridge="br-wide", cidr="10.0.0.0/8"))
    _insert_vms(db, pool)
    db.close()
    return image["image"], pool, network["network"]


def _insert_vms(db: apsw.Connection, pool: str) -> None:
    """Insert the VMs as rows: 100,000 creates would take a hundred times as long as the rest."""
    columns = [row[1] for row in db.execute("PRAGMA table_info(vm)")]
    default_values = {
        "project": "default",
        "generation": 1,
        "power": "on",
        "doomed": "",
        "firmware": "bios",
        "memory_bytes": 4 * GIB,
        "vcpu": 2,
        "ssh_keys": "[]",
        "tags": "[]",
    }
    integer_columns = {"stop_by_ms", "reboots", "reboot_force", "adopted", "created_at_ms", "anti_affinity_soft"}
    with db:
        for n in range(VM_COUNT):
            own_values = {
                "id": ids.derive_uuid("018f0000-0000-7000-8000-000000000000", n),
                "created_index": n,
                "name": f"m{n}",
            }
            own_values |= {"node": f"n{n % NODE_COUNT:03}", "anti_affinity": f"g{n // 5}" if n % 10 < 5 else ""}
            row = tuple(
                (default_values | own_values).get(name, 0 if name in integer_columns else "") for name in columns
            )
            db.execute(f"INSERT INTO vm VALUES ({', '.join('?' * len(columns))})", row)
            disk = (own_values["id"], 0, pool, f"/srv/{own_values['id']}", "qcow2", 20 * GIB, "", "", 0)
            db.execute("INSERT INTO vm_disk VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", disk)


def _format_percentiles(values: list[float]) -> str:
    ordered = sorted(values)
    return f"p50 {ordered[len(ordered) // 2]:.1f}, p99 {ordered[len(ordered) * 99 // 100]:.1f} ms"


def measure(folder: Path) -> None:
    """Measure 1,000 creates, a quarter of them in anti-affinity groups, and the size of the stored placement
    reasons."""
    folder.mkdir()
    path = folder / "state.db"
    state_machine = SqliteStateMachine(path, REGISTRY, Logger(level="error"), incarnation="bench")
    image, pool, network = fill_cluster(state_machine, path)
    wall_times_ms, cpu_times_ms = [], []
    for n in range(CREATE_COUNT):
        create = CreateVm(
            name=f"new{n}",
            image=image,
            pool=pool,
            network=network,
            memory_mb=2048,
            disk_gb=20,
            anti_affinity=f"new{n // 80}" if n % 4 == 0 else "",
        )
        _, wall_ms, cpu_ms = apply(state_machine, create)
        wall_times_ms.append(wall_ms)
        cpu_times_ms.append(cpu_ms)
    size = apsw.Connection(str(path)).execute("SELECT avg(length(reasons)) FROM placement").fetchone()[0]  # type: ignore[index]
    state_machine.close()
    label = f"create applied, {NODE_COUNT} nodes, {VM_COUNT:,} VMs"
    print_row(label, _format_percentiles(wall_times_ms), "target: p99 below 20 ms")
    print_row("the same, CPU time", _format_percentiles(cpu_times_ms))
    print_row("stored reasons of one placement", f"{size / 1024:.1f} KiB")
