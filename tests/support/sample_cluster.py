"""The database with which most browser tests begin: nodes, users and VMs in several states, made by real commands.

VM number n is on node n % nodes + 1. Its name and state follow from its number, too; VM 3 has markup as its name.
"""

from __future__ import annotations

import contextlib
import functools
import socket
import tempfile
from pathlib import Path
from typing import Any

import msgspec
from argon2 import PasswordHasher

from girginosvm import __version__
from girginosvm.core.host.host_types import Acceleration
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.administration.cluster.commands import InitCluster, RaiseFeatureLevel
from girginosvm.features.administration.join.commands import JoinVm
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.cluster.node.commands import ReportNode, ReportRelease, SetFailureDomain
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.image.commands import RecordImage, ReportImage
from girginosvm.features.vm.vm.desired_state import ImportedDisk, ImportedNic
from tests.support.feature_engine import FACTS, Engine
from tests.support.node_records import add_pool
from tests.support.panel_sessions import PASSWORD
from tests.support.replica_records import report_vm
from tests.support.staged_raft import LiveEngine

MARKUP = '"><img src=x onerror=document.title=1>'
IMAGE = "00000000-0000-4000-8000-0000000000aa"
DISK_FULL = {"problem_code": "disk-full", "problem": "pool default on n1 has 2 GiB free, the disk needs 8 GiB more"}
_KVM_REASON = encode_message(message("acceleration.kvm", ms=212))
_NAMES = ("shop-web", "shop-db", "billing", "mail", "build", "crm", "intranet", "vpn")
# The reports for the numbers whose VMs do not run, by the remainder of 16: stopped, starting, paused and failed.
_REPORTS: dict[int, dict[str, Any]] = {
    9: {"state": "stopped", "reason": "shutdown"},
    12: {"state": "stopped", "reason": "destroyed"},
    14: {"state": "paused", "reason": "ioerror"},
    15: {"state": "stopped", **DISK_FULL},
}
RUNNING: dict[str, Any] = {"state": "running", "reason": "booted", "acceleration": "kvm", "agent": True}


def node_id(name: str) -> str:
    """Return the member ID of a node such as n2."""
    return f"{int(name[1:]):08}-2222-7333-8444-555555555555"


@functools.cache
def _reserve_port(name: str) -> socket.socket:
    reserved = socket.socket()
    reserved.bind(("127.0.0.1", 0))
    return reserved


def raft_port(name: str) -> int:
    """Return the Raft port of a node. This process holds the port and accepts no connection there."""
    return int(_reserve_port(name).getsockname()[1])


def node_address(name: str) -> str:
    return f"127.0.0.1:{raft_port(name)}"


def report_node(engine: Engine, name: str, *, memory_gb: int = 256, **changes: Any) -> None:
    """Let a node report its host. ``changes`` are fields of ``HostFacts``."""
    facts = msgspec.structs.replace(
        FACTS,
        hostname=f"{name}.example",
        cpus=32,
        memory_bytes=memory_gb * GIB,
        firmwares=("bios", "uefi"),
        **{"acceleration": Acceleration.KVM, "acceleration_reason": _KVM_REASON} | changes,
    )
    engine.run(ReportNode(node=node_id(name), name=name, facts=facts, reserve_bytes=8 * GIB), node=node_id(name))


def add_vm(engine: Engine, number: int, node: str, **changes: Any) -> str:
    """Add a VM as one that its node has brought along, which leaves ID and name to the test. Returns the ID."""
    vm = f"vm-{number:05}"
    path, mac = f"/var/lib/girginosvm/storage/{vm}-0.qcow2", f"52:54:00:00:{number >> 8:02x}:{number & 255:02x}"
    fields: dict[str, Any] = {
        "name": MARKUP if number == 3 else f"{_NAMES[number % 8]}-{number:05}",
        "power": "off" if number % 16 == 9 else "on",
        "adopted": False,
        "vcpu": 1 + number % 8,
        "memory_bytes": (1 + number % 16) * GIB,
        "disks": (ImportedDisk("default", path, "qcow2", (10 + number % 90) * GIB, "", "", full_copy=True),),
        "nics": (ImportedNic("default", mac, f"10.0.{number % 250}.{7 + number // 250}", f"gvm{number}", ""),),
        "tags": (("prod", "web"), ("test",), ())[number % 3],
        "notes": MARKUP,
        "external_id": f"bill-{number}",
    }
    same = {"project": "default", "generation": 1, "firmware": "bios", "image": IMAGE, "image_name": "almalinux-10"}
    command = JoinVm(node=node_id(node), id=vm, created_at_ms=engine.now_ms, **same | fields | changes)
    engine.run(command, node=node_id(node))
    report_vm(engine, vm, **_REPORTS.get(number % 16, RUNNING))
    return vm


def _raise_level(engine: Engine) -> None:
    first, level = node_id("n1"), REGISTRY.level
    engine.run(ReportRelease(node=first, release=__version__, level=level), node=first)
    steps = engine.machine.pending_schema_steps(level)
    engine.run(RaiseFeatureLevel(level=level, voters=(first,), reached=(first,), steps=steps), node=first)


def _add_nodes(engine: Engine, names: list[str], scale: int) -> None:
    """More than three nodes are in racks, except the last one."""
    for number, name in enumerate(names, 1):
        node, address = node_id(name), node_address(name)
        engine.run(ReportMember(member=node, name=name, address=address, api=address), node=node)
        report_node(engine, name, memory_gb=256 * scale)
        engine.run(ReportRelease(node=node, release=__version__, level=REGISTRY.level), node=node)
        add_pool(engine, node, free_gb=2048 * scale)
        if len(names) > max(3, number):
            engine.run(SetFailureDomain(node=node, domain=f"rack{number // 4 + 1}"))
    engine.run(ReportVoters(voters=tuple(map(node_id, names[:3]))), node=node_id("n1"))


def _add_image(engine: Engine, names: list[str]) -> None:
    file: dict[str, Any] = {
        "source": "upload",
        "sha256": "0" * 64,
        "size_bytes": GIB,
        "virtual_bytes": 10 * GIB,
        "format": "qcow2",
    }
    first = node_id("n1")
    engine.run(RecordImage(id=IMAGE, name="almalinux-10", node=first, state="ready", **file), node=first)
    for node in map(node_id, names):
        engine.run(ReportImage(image=IMAGE, node=node, state="ready", virtual_bytes=10 * GIB), node=node)


def add_user(engine: Engine, name: str, role: Any, *, must_change: bool = False) -> None:
    """Add NAME@example.org. Its hash is cheap to check: the usual one costs as much as the rest of a test's start."""
    hashed = PasswordHasher(time_cost=1, memory_cost=8, parallelism=1).hash(PASSWORD)
    engine.run(CreateUser(email=f"{name}@example.org", password=hashed, role=role, must_change=must_change))


def size_of_hosts(vm_count: int, node_count: int) -> int:
    """Return the factor for the memory and the pool of each host, so that its VMs fit."""
    return 1 + vm_count // node_count // 16


@functools.cache
def sample_database(vm_count: int, node_count: int, *, has_image: bool = True) -> bytes:
    """Return the content of the database file."""
    names = [f"n{number}" for number in range(1, node_count + 1)]
    with tempfile.TemporaryDirectory() as directory, contextlib.closing(LiveEngine(Path(directory, "db"))) as engine:
        _raise_level(engine)
        engine.run(InitCluster(pool_path="/var/lib/girginosvm/storage", nat_cidr="10.0.0.0/16", nat_gateway="10.0.0.1"))
        _add_nodes(engine, names, size_of_hosts(vm_count, node_count))
        if has_image:
            _add_image(engine, names)
        for role in ("admin", "viewer"):
            add_user(engine, role, role)
        for number in range(vm_count):
            add_vm(engine, number, names[number % node_count])
        engine.machine.checkpoint()
        return engine.path.read_bytes()
