"""What other features use of processors: the settings of a VM, and the nodes that suit it.

The tables exist from feature level 3 on. Before that, all checks pass. A node that has reported nothing, as just after
its join, may start any VM, but gets no running guest.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final

import msgspec

from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.host.processor_types import HOST_MODEL, GuestProcessor
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.processors import host_processor, host_processors
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings, lacks_to_continue, lacks_to_start
from girginosvm.features.cluster.processor.nesting import nesting_of
from girginosvm.features.shared.vm_view import VmView
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

LEVEL: Final = 3
DEFAULT_MODEL: Final = "default"
LATEST_MACHINE_TYPE: Final = "latest"
# The name of a CPU model or of a machine type.
QemuName = Annotated[str, msgspec.Meta(min_length=1, max_length=63)]


def decode_guest(text: str) -> GuestProcessor | None:
    """Return the processor in a column, or None if the column is empty."""
    return msgspec.json.decode(text, type=GuestProcessor) if text else None


def encode_guest(guest: GuestProcessor | None) -> str:
    """Return a processor as the text of a column."""
    return msgspec.json.encode(guest).decode() if guest else ""


@since(level=LEVEL, before=lambda db: False)
def knows_processors(db: Reader | Tx) -> bool:
    """Whether the cluster takes reports about the processors of nodes and guests."""
    return True


@since(level=5, before=lambda db: False)
def knows_machine_features(db: Reader | Tx) -> bool:
    """Whether the cluster compares the features of each machine type, or only those of the hosts."""
    return True


def default_model(db: Reader | Tx) -> str:
    """Return the CPU model of new VMs."""
    row = db.one("SELECT cpu_model FROM processor_default WHERE one = 1")
    return str(row["cpu_model"]) if row else HOST_MODEL


def find_model(db: Reader | Tx, name: str) -> str:
    """Return a CPU model as QEMU spells it. Raises Invalid ``cpu-model-unknown`` if no node offers it."""
    if name.lower() == DEFAULT_MODEL:
        return default_model(db)
    if name.lower() == HOST_MODEL:
        return HOST_MODEL
    for host in host_processors(db).values():
        for model in host.models:
            if model.name.lower() == name.lower():
                return model.name
    detail = phrase("no node offers the CPU model {name}", name=name)
    hint = phrase("girginosvm node list --cpu-models shows the models and their nodes")
    raise Invalid("cpu-model-unknown", detail, hint=hint, errors=(field_error("/cpu_model", detail),))


def find_machine_type(tx: Tx, name: str, node_ids: Iterable[str]) -> str:
    """Return a machine type as QEMU spells it. ``latest`` is the newest one that all of these nodes have. Raises
    Invalid ``machine-type-unknown``."""
    hosts = host_processors(tx)
    if name.lower() == LATEST_MACHINE_TYPE:
        offers = [hosts[node].machine_types for node in node_ids if node in hosts]
        matches = [kind for offer in offers for kind in offer if all(kind in other for other in offers)]
        detail = phrase("the nodes of the VM have reported no common machine type")
    else:
        matches = [kind for host in hosts.values() for kind in host.machine_types if kind.lower() == name.lower()]
        detail = phrase("no node offers the machine type {name}", name=name)
    if not matches:
        hint = phrase("girginosvm node show --cpu NODE shows the machine types of a node")
        raise Invalid("machine-type-unknown", detail, hint=hint, errors=(field_error("/machine_type", detail),))
    return matches[0]


def _row(db: Reader | Tx, vm: str) -> Row | None:
    return db.one("SELECT * FROM vm_processor WHERE vm = ?", (vm,))


def to_settings(row: Row | None) -> ProcessorSettings:
    """Return the settings in a row of ``vm_processor``."""
    if row is None:
        return ProcessorSettings()
    return ProcessorSettings(cpu_model=row["cpu_model"], machine_type=row["machine_type"])


def get_settings(db: Reader | Tx, vm: str) -> ProcessorSettings:
    """Return the CPU model and the machine type that a VM gets at its next start."""
    return to_settings(_row(db, vm))


@since(level=LEVEL)
def store_settings(tx: Tx, vm: str, settings: ProcessorSettings) -> None:
    """Set the CPU model and the machine type that a VM gets at its next start."""
    tx.execute(
        "INSERT INTO vm_processor VALUES (?, ?, ?, '') "
        "ON CONFLICT DO UPDATE SET cpu_model = excluded.cpu_model, machine_type = excluded.machine_type",
        (vm, settings.cpu_model, settings.machine_type),
    )


def record_observed(tx: Tx, vm: str, observed: GuestProcessor) -> None:
    """Store the processor that a VM has on its node. Settings that are still empty are taken from that processor."""
    before = get_settings(tx, vm)
    tx.execute(
        "INSERT OR REPLACE INTO vm_processor VALUES (?, ?, ?, ?)",
        (vm, before.cpu_model or observed.model, before.machine_type or observed.machine_type, encode_guest(observed)),
    )


def guest_processor(db: Reader | Tx, vm: VmView) -> GuestProcessor | None:
    """Return the processor that a VM's guest depends on, or would if it started now, or None if nothing is known.

    A guest whose origin is not known is taken to have started on its present node.
    """
    row = _row(db, vm.id)
    has_guest = db.one("SELECT 1 FROM vm_found WHERE vm = ? AND state IN ('running', 'paused')", (vm.id,))
    guest = decode_guest(row["observed"]) if row and has_guest else None
    if guest is not None and guest.acceleration:
        return guest
    settings, host = to_settings(row), host_processor(db, vm.node)
    nested = None if guest else nesting_of(db, vm.id)  # the release that has started such a guest had no choice
    guest = guest or GuestProcessor(model=settings.cpu_model or HOST_MODEL, machine_type=settings.machine_type)
    return guest.started_on(host, nested=nested) if host else None


def unsuitable_nodes(
    db: Reader | Tx, settings: ProcessorSettings, guest: GuestProcessor | None = None
) -> dict[str, tuple[str, PlacementMessage]]:
    """Return the nodes on which a VM cannot start, or ``guest`` cannot continue, with error code and reason."""
    if guest is None and settings in (ProcessorSettings(), ProcessorSettings(cpu_model=HOST_MODEL)):
        return {}  # most new VMs; their placement need not read the processors of all nodes
    reasons = {
        node: (guest and lacks_to_continue(host, guest)) or lacks_to_start(host, settings)
        for node, host in host_processors(db).items()
    }
    for node in db.column("SELECT id FROM node ORDER BY id") if guest else ():
        reasons.setdefault(node, PlacementMessage("cpu-unknown"))
    return {node: ("cpu-incompatible", reason) for node, reason in reasons.items() if reason}


def require_startable(tx: Tx, settings: ProcessorSettings, node_ids: Iterable[str]) -> None:
    """Raise Conflict ``cpu-incompatible`` if a VM with these settings cannot start on one of these nodes."""
    unsuitable = unsuitable_nodes(tx, settings)
    for node in node_ids:
        if node in unsuitable:
            name = nodes.node_name(tx, node)
            hint = phrase("girginosvm node show --cpu {name} shows what the node offers", name=name)
            raise Conflict(
                "cpu-incompatible",
                phrase("node {name} {reason}", name=name, reason=unsuitable[node][1].message),
                hint=hint,
            )
