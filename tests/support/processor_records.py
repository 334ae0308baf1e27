"""Processors of different generations and vendors, for tests of mixed clusters."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.core.host.processor_types import CpuModel, FeatureDifference, GuestProcessor, HostProcessor
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor import service
from girginosvm.features.cluster.processor.commands import ReportProcessor
from girginosvm.features.cluster.processor.nesting import nesting_of
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover, ReportTargetReady
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.hypervisor.fake.processors import PROCESSOR
from tests.support.feature_engine import Engine
from tests.support.node_records import create_vm

OLD = PROCESSOR
NEW = replace(
    OLD,
    features=(*OLD.features, "avx512bw", "avx512cd", "avx512dq", "avx512f", "avx512vl"),
    models=(*OLD.models, CpuModel("Skylake-Server", 4, 70)),
)
AMD = replace(OLD, vendor="AMD")
UPDATED = replace(OLD, machine_types=("pc-q35-10.0", *OLD.machine_types))
# One host with two releases of QEMU. The later one gives some features only to the machine types of the earlier one.
KEPT_FOR_OLD_TYPES = ("arch-capabilities", "gds-no", "mds-no")
EARLIER_QEMU = replace(OLD, features=(*OLD.features, *KEPT_FOR_OLD_TYPES))
LATER_QEMU = replace(
    UPDATED, differences=(FeatureDifference(machine_types=OLD.machine_types, added=KEPT_FOR_OLD_TYPES),)
)
WITH_NESTING = replace(OLD, features=(*OLD.features, "vmx", "vmx-ept"))


def report_processors(engine: Engine, **processors: HostProcessor) -> None:
    """Let nodes report their processors, by the id of the node."""
    for node, processor in processors.items():
        engine.run(ReportProcessor(node=node, processor=processor), node=node)


def report_running(engine: Engine, vm: str, processor: GuestProcessor | None = None) -> None:
    """Let the node of a VM report that it runs in its present generation."""
    row = get_vm(engine.reader, vm)
    report = ReportVm(vm=vm, node=row.node, state="running", observed_generation=row.generation, processor=processor)
    engine.run(report, node=row.node)


def boot(engine: Engine, vm: str) -> None:
    """Let the node of a VM report a new guest, which has the VM's settings and the processor of that node."""
    settings, host = service.get_settings(engine.reader, vm), host_processor(engine.reader, node_of(engine, vm))
    assert host is not None
    guest = GuestProcessor(model=settings.cpu_model, machine_type=settings.machine_type or host.machine_types[0])
    report_running(engine, vm, guest.started_on(host, nested=nesting_of(engine.reader, vm)))


def running_vm(engine: Engine, name: str, node: str, **fields: object) -> str:
    """Create a VM, boot it on this node and return its id."""
    vm = str(create_vm(engine, name, node=node, **fields)["vm"])
    boot(engine, vm)
    return vm


def node_of(engine: Engine, vm: str) -> str:
    """Return the id of a VM's node."""
    return get_vm(engine.reader, vm).node


def move(engine: Engine, vm: str, target: str = "") -> str:
    """Run all commands of a migration, and return its target."""
    row = get_vm(engine.reader, vm)
    target, ids = engine.run(MigrateVm(vm=vm, target=target))["node"], {"vm": vm, "generation": row.generation}
    engine.run(ReportTargetReady(node=target, port=49152, **ids), node=target)
    for command in (CompleteMigration, ReportLeftover):
        engine.run(command(node=row.node, **ids), node=row.node)
    report_running(engine, vm)
    return target
