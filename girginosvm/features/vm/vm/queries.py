"""Queries for VMs, managed and unmanaged ones in one list."""

from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import Query, StreamingRequest, action
from girginosvm.core.errors import Conflict, ErrorInfo, NotFound
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.vm_types import VmOnHost
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import IS_NAMED_BY_OTHERS, IS_OF_CUSTOMER, meant_by_name
from girginosvm.features.access.customer.vm_external_ids import find_by_external_id
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.messages import PlacementMessage, shown_text, without_cordon_note
from girginosvm.features.cluster.operation.queries import recent_operations
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.nesting import nesting_among
from girginosvm.features.cluster.processor.pinning_service import find_pinning
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.protection.wish_status import describe_protection
from girginosvm.features.shared import selector
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.storage.shared_pool.service import waiting_among
from girginosvm.features.vm.start_order.records import StartWait, links_of, shown_waits
from girginosvm.features.vm.vm import records
from girginosvm.features.vm.vm.desired_state import REQUEST_TIMEOUT_MS, decode_running_guest
from girginosvm.features.vm.vm.options import VmOptions, get_options, platform_of
from girginosvm.features.vm.vm.records import has_delete_protection
from girginosvm.features.vm.vm.responses import Disk, Nic, Pending, Placement, PlacementReason, Vm, VmDetail, Vms
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.suspensions import describe_suspension
from girginosvm.features.vm.vm_list.host_fields import host_fields
from girginosvm.features.vm.vm_list.search import WORD_LISTS, find_candidates, within_scope
from girginosvm.features.vm.vm_list.selection import SelectingList
from girginosvm.features.vm.vm_list.source import (
    ALL_VMS,
    CHOSEN_VMS,
    PUBLIC_STATE,
    UNMANAGED_VMS,
    json_list,
    with_given_states,
)
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record, to_record

_SHORT_ID_LENGTH: Final = 8
COLUMNS: Final = {
    name: name
    for name in (
        "id",
        "name",
        "project",
        "customer",
        "suspended",
        "state",
        "desired",
        "vcpu",
        "addresses",
        "macs",
        "network",
        "tags",
        "external_id",
        "image",
        "firmware",
        "plan",
        "acceleration",
        "agent",
        "ours",
        "restart_needed",
    )
} | {
    "node": "node_name",
    "memory_mb": f"memory_bytes / {MIB}",
    "disk_gb": f"disk_bytes / {GIB}",
    "created_at": "created_at_ms",
    "state_reason": "reason",
    "delete_protection": "EXISTS (SELECT 1 FROM vm_delete_protection p WHERE p.vm = id)",
}


class _ListedVm(Record, frozen=True, kw_only=True, rename={"deletion": "doomed", "observed_state": "found_state"}):
    """A row of ``ALL_VMS`` or ``UNMANAGED_VMS``. Addresses, networks and tags are separated by blanks."""

    id: str
    name: str
    project: str
    state: str
    reason: str
    desired: str
    node: str
    node_name: str | None
    vcpu: int
    memory_bytes: int
    disk_bytes: int
    addresses: str
    macs: str
    network: str
    tags: str
    external_id: str
    image: str
    firmware: str
    plan: str
    acceleration: str
    agent: bool
    observed_state: str | None
    deletion: str
    stop_mode: str
    stop_by_ms: int
    reboot_force: bool
    reboots: bool  # a requested reboot has not happened yet
    asked_at_ms: int | None
    due: bool  # the node has not reached the newest generation yet
    ours: bool
    generation: int
    problem_code: str
    problem: str
    created_at_ms: int | None
    restart_needed: bool
    customer: str
    suspended: bool


class _NamedDisk(records.Disk, frozen=True, kw_only=True):
    pool_name: str | None
    image_name: str | None


class _NamedNic(records.Nic, frozen=True, kw_only=True):
    network_name: str | None
    on_bridge: str


class _Overlay(msgspec.Struct, frozen=True):
    """What changes the view of VMs beyond their own rows: nodes whose data is old, errors of VMs that run on a
    second node, VMs of which this node's host says something else than the database, and VMs that wait for others
    or for their storage, and which VMs have nested virtualization. All but the first are by VM id."""

    stale_nodes: frozenset[str]
    duplicates: dict[str, ErrorInfo]
    on_host: dict[str, VmOnHost]
    waits: dict[str, StartWait]
    storage_waits: frozenset[str]
    nested: dict[str, bool]


def _overlay(reader: Reader, stale_nodes: frozenset[str], vms: list[str]) -> _Overlay:
    rows = reader.all(
        "SELECT f.id, node.name, f.node FROM vm_foreign f CROSS JOIN vm ON vm.id = f.id AND vm.node <> f.node "
        "LEFT JOIN node ON node.id = f.node WHERE f.state IN ('running', 'paused') "
        "AND f.id IN (SELECT value FROM json_each(?)) ORDER BY f.node, f.id",
        (json_list(vms),),
    )
    duplicates = {
        row["id"]: ErrorInfo(
            code="runs-twice",
            detail=f"the VM is also running on {row['name'] or row['node']}: check both hosts now and stop the "
            "wrong copy, before the VM's data is damaged",
        )
        for row in rows
    }
    waits = shown_waits(reader, vms, stale_nodes)
    nested = nesting_among(reader, vms)
    return _Overlay(stale_nodes, duplicates, reader.viewpoint.host.changed, waits, waiting_among(reader, vms), nested)


def _restart_fields(reader: Reader, row: _ListedVm) -> dict[str, Any]:
    """The fields of a ``Vm`` that say what its guest has until it is restarted."""
    stored = reader.one("SELECT * FROM vm_restart WHERE vm = ?", (row.id,)) if row.restart_needed else None
    guest = decode_running_guest(stored.get("guest", "")) if stored else None
    if guest is None:
        return {"restart_needed": row.restart_needed}
    return {
        "restart_needed": True,
        "restart_changes": list(guest.changes),
        "running_vcpu": None if guest.vcpu == row.vcpu else guest.vcpu,
        "running_memory_mb": None if guest.memory_bytes == row.memory_bytes else guest.memory_bytes // MIB,
    }


def _vm_fields(reader: Reader, row: _ListedVm, overlay: _Overlay) -> dict[str, Any]:
    """The fields of a ``Vm`` from a row of ``ALL_VMS`` or ``UNMANAGED_VMS``."""
    return {
        "id": row.id,
        "name": row.name,
        "project": row.project,
        "customer": row.customer,
        "suspended": row.suspended,
        "state": row.state,
        "state_reason": row.reason,
        "desired": row.desired,
        "pending": _pending(row, overlay),
        "start_wait": overlay.waits.get(row.id, msgspec.UNSET),
        "waits_for_storage": (row.id in overlay.storage_waits and row.node not in overlay.stale_nodes) or msgspec.UNSET,
        "heard": row.node not in overlay.stale_nodes,
        "node": row.node_name or row.node,
        "vcpu": row.vcpu,
        "memory_mb": row.memory_bytes // MIB,
        **_restart_fields(reader, row),
        "disk_gb": row.disk_bytes // GIB,
        "addresses": row.addresses.split(),
        "macs": row.macs.split(),
        "network": row.network.partition(" ")[0],
        "tags": row.tags.split(),
        "external_id": row.external_id,
        "image": row.image,
        "firmware": row.firmware,
        "plan": row.plan,
        "nested": overlay.nested.get(row.id),
        "acceleration": row.acceleration,
        "agent": row.agent,
        "ours": row.ours,
        "generation": row.generation,
        "problem": overlay.duplicates.get(row.id)
        or (ErrorInfo(row.problem_code, row.problem) if row.problem_code else None),
        "created_at": rfc3339(row.created_at_ms) if row.created_at_ms is not None else None,
    } | host_fields(overlay.on_host.get(row.id))


def _pending(row: _ListedVm, overlay: _Overlay) -> Pending | None:
    """Return the request that the VM's node has not carried out yet, or None."""
    request = _request(row) if row.due else None
    if request is None:
        return None
    since_ms, is_waiting = row.asked_at_ms, row.node in overlay.stale_nodes
    can_expire = is_waiting and (request in ("reboot", "reset") or (request == "shutdown" and not row.stop_by_ms))
    return Pending(
        request=request,
        since=rfc3339(since_ms) if since_ms is not None else None,
        waits_for=(row.node_name or row.node) if is_waiting else "",
        expires_at=rfc3339(since_ms + REQUEST_TIMEOUT_MS) if can_expire and since_ms is not None else None,
    )


def _request(row: _ListedVm) -> Any:
    """Return the kind of the pending request, or None if the guest is in the desired state already."""
    has_guest = row.observed_state in ("running", "paused")
    if row.deletion:
        return "destroy"
    if row.observed_state is None:
        return "create"
    if row.desired == "off":
        return ("power-off" if row.stop_mode == "force" else "shutdown") if has_guest else None
    if not has_guest or row.observed_state == "paused":
        return "start"
    return ("reset" if row.reboot_force else "reboot") if row.reboots else None


def find_id(reader: Reader, text: str) -> str | None:
    """Find a VM by id, ``project/name``, name or ``external:ID``. Raises Conflict ``vm-ambiguous`` when several VMs
    fit, because the wrong VM could be deleted.

    Tenants and teams choose the names of their VMs. So a bare name prefers the operator's VM (``meant_by_name``),
    except for a user who sees only single projects.
    """
    if reader.one("SELECT 1 FROM vm WHERE id = ?", (text,)):
        return text
    if text.startswith("external:"):
        return find_by_external_id(reader, text.removeprefix("external:"))
    project, slash, name = text.rpartition("/")
    where = "project = ? AND name = ?" if slash else "name = ?"
    where += f" AND {IS_OF_CUSTOMER}" if reader.role is Role.BILLING else ""  # it sees no other VMs
    is_own = "false" if reader.row_filter else f"NOT {IS_NAMED_BY_OTHERS}"
    sql = f"""SELECT id, project, {is_own} AS is_own, {IS_OF_CUSTOMER} AS is_sold FROM vm WHERE {where}
      ORDER BY is_own DESC, is_sold, project, id LIMIT 10"""
    rows = meant_by_name(reader.all(sql, (project, name) if slash else (name,)))
    if len(rows) > 1:
        names = ", ".join(sorted(f"{row['project']}/{name}" for row in rows))
        raise Conflict(
            "vm-ambiguous",
            phrase("several projects have a VM named {name}: {names}", name=name, names=names),
            hint=phrase(
                "add the project, as in {project}/{name}, or use the ID", project=rows[0]["project"], name=name
            ),
        )
    if rows and not (slash or rows[0]["is_own"] or reader.role is Role.BILLING):
        _refuse_name_like_id(reader, name, rows[0]["id"], rows[0]["project"])
    return rows[0]["id"] if rows else None


def _refuse_name_like_id(reader: Reader, name: str, vm: str, project: str) -> None:
    """Raise Conflict if the ID of another VM begins with a VM's name. A short name does so by chance, as ``db01``."""
    sql = "SELECT id FROM vm WHERE id BETWEEN ?1 AND ?1 || 'g' AND id <> ?2 ORDER BY id LIMIT 1"
    if len(name) >= _SHORT_ID_LENGTH and (other := reader.value(sql, (name, vm))):
        raise Conflict(
            "vm-ambiguous",
            phrase("{name} is the name of one VM, and the beginning of the ID {id} of another", name=name, id=other),
            hint=phrase("add the project, as in {project}/{name}, or use the ID", project=project, name=name),
        )


def states_on(reader: Reader, node: str) -> list[dict[str, str]]:
    """Return ID, name, project, public state and desired state of each VM of a node that responds."""
    return reader.all(
        f"SELECT vm.id, vm.name, vm.project, {PUBLIC_STATE} AS state, vm.power AS desired FROM vm "
        "LEFT JOIN vm_found found ON found.vm = vm.id WHERE vm.node = ? ORDER BY vm.name, vm.id",
        ("[]", node),
    )


def node_id_of(reader: Reader, vm: str) -> str:
    """The id of a VM's node. Raises NotFound ``vm-missing``."""
    return get_vm(reader, vm).node


@action(
    "GET /v1/vms",
    cli="vm list",
    permission="vm.read",
    summary="List VMs",
    response=Vms,
    examples=("girginosvm vm list --tag db --project shop", "girginosvm vm list --tag db --node h1 --match any"),
)
class ListVms(SelectingList, frozen=True, kw_only=True):
    """`--foreign` also shows unmanaged VMs: libvirt VMs on the nodes that girginosvm does not manage."""

    foreign: Annotated[bool, field("Include unmanaged VMs.")] = False
    customer: Annotated[str, field("Only the VMs of this customer.", resource="customer", max_length=127)] = ""

    def fetch(self, reader: Reader) -> Vms:
        stale_nodes = nodes.stale_nodes(reader)
        states = {vm.id: vm.state for vm in reader.viewpoint.host.changed.values() if vm.is_managed}
        chosen = self.selector(reader)
        among = selector.condition(chosen) if chosen else None
        sql, params = self._rows_to_choose_from(reader, sorted(stale_nodes), list(states), among)
        params = (json_list(sorted(stale_nodes)), *params)
        if states:  # so that filter and order go by them, too
            sql, params = with_given_states(sql), (msgspec.json.encode(states).decode(), *params)
        rows, cursor = fetch_page(
            reader,
            sql,
            COLUMNS,
            self,
            indexed_fields=frozenset({"name"}),
            word_list_fields=WORD_LISTS,
            numbered_fields=frozenset({"addresses"}),
            sql_params=params,
        )
        overlay = _overlay(reader, stale_nodes, [row["id"] for row in rows])
        listed = (to_record(_ListedVm, row) for row in rows)
        items = [Vm(**_vm_fields(reader, row, overlay), networks=row.network.split()) for row in listed]
        if chosen is None:
            return Vms(items, cursor, reader.applied_index)
        words, count = selector.describe(reader, chosen), self._count(reader, selector.condition(chosen))
        return Vms(items, cursor, reader.applied_index, words.text, words, count)

    def _count(self, reader: Reader, among: selector.Condition) -> int:
        if self.customer or reader.role is Role.BILLING:
            of_customer = "SELECT name FROM project WHERE customer <> '' AND ? IN ('', customer)"
            among = among.also(f"vm.project IN ({of_customer})", self.customer)
        return selector.count_vms(reader, among)

    def _rows_to_choose_from(
        self, reader: Reader, stale_nodes: list[str], changed: list[str], among: selector.Condition | None
    ) -> tuple[str, tuple[str | int, ...]]:
        """Return the SQL for the VMs that can be on the page, and its parameters after the first.

        Below feature level 3 there are neither indexes nor customers, so these are all VMs, or none. The index
        has another state of the ``changed`` VMs than their host, so each of them may be on the page, or drop out of it.
        """
        only_of_customers = bool(self.customer) or reader.role is Role.BILLING
        unmanaged = (
            f" UNION ALL {UNMANAGED_VMS}"
            if self.foreign and not (only_of_customers or reader.row_filter or among)
            else ""
        )
        if not reader.has_table("vm_list"):
            if among and not only_of_customers:
                return f"{ALL_VMS} WHERE {among.sql}", among.values
            return f"{ALL_VMS} WHERE false" if only_of_customers else ALL_VMS + unmanaged, ()
        scope: dict[str, Any] = {"customer": self.customer, "only_of_customers": only_of_customers, "among": among}
        vms = find_candidates(
            reader, msgspec.structs.replace(self, limit=self.limit + len(changed)), stale_nodes, **scope
        )
        if changed:
            vms = sorted({*vms, *within_scope(reader, changed, **scope)})
        return CHOSEN_VMS + unmanaged, (json_list(vms),)


@action("GET /v1/vms/{vm}", cli="vm show", permission="vm.read", summary="Show a VM", response=VmDetail)
class ShowVm(Query, frozen=True, kw_only=True):
    """Configuration, current state, disks, network interfaces and the latest operations of a VM."""

    etag_rows = (
        ("vm", "id"),
        ("vm_found", "vm"),
        ("vm_disk", "vm"),
        ("vm_excluded_disk", "vm"),
        ("vm_nic", "vm"),
        ("placement", "vm"),
        ("operation", "subject_id"),
    )
    vm: VmRef

    def fetch(self, reader: Reader) -> VmDetail:
        overlay = _overlay(reader, nodes.stale_nodes(reader), [self.vm])
        row = reader.load_one(
            _ListedVm, f"{ALL_VMS} WHERE vm.id = ?", (json_list(sorted(overlay.stale_nodes)), self.vm)
        )
        if row is None:
            raise NotFound("vm-missing", phrase("there is no VM {vm}", vm=self.vm))
        details = get_vm(reader, self.vm)
        options, processor = get_options(reader, self.vm), processors.get_settings(reader, self.vm)
        return VmDetail(
            **_vm_fields(reader, row, overlay),
            disks=_disks(reader, self.vm),
            nics=_nics(reader, self.vm, options),
            limits=options.limits,
            iso=options.iso and images.get_image(reader, options.iso).name,
            boot="iso" if options.boots_iso else "disk",
            boot_disks=",".join(map(str, options.boot_disks)),
            disk_serials=tuple(f"{disk}={serial}" for disk, serial in options.disk_serials),
            smbios_uuid=options.smbios_uuid,
            secure_boot=options.secure_boot,
            tpm=options.tpm,
            second_iso=options.second_iso and images.get_image(reader, options.second_iso).name,
            **platform_of(options),
            cpu_model=processor.cpu_model,
            machine_type=processor.machine_type,
            pinning=find_pinning(reader, self.vm, row.node),
            adopted=details.adopted,
            snapshots=len(reader.column("SELECT name FROM snapshot WHERE vm = ? ORDER BY name", (self.vm,))),
            ssh_keys=msgspec.json.decode(details.ssh_keys),
            notes=details.notes,
            anti_affinity=details.anti_affinity,
            anti_affinity_soft=details.anti_affinity_soft,
            delete_protection=has_delete_protection(reader, self.vm),
            protect=wishes.is_wanted(reader, self.vm),
            protection=describe_protection(reader, details, is_on=details.power == "on"),
            encryption=clear_text.describe_vm(reader, self.vm, row.node),
            start_after=[link.awaited_name for link in links_of(reader, self.vm)],
            suspension=describe_suspension(reader, self.vm),
            placement=_placement(reader, self.vm),
            operations=recent_operations(reader, self.vm),
        )


def _disks(reader: Reader, vm: str) -> list[Disk]:
    rows = reader.load(
        _NamedDisk,
        "SELECT vm_disk.*, pool.name AS pool_name, image.name AS image_name FROM vm_disk "
        "LEFT JOIN pool ON pool.id = vm_disk.pool LEFT JOIN image ON image.id = vm_disk.image "
        "WHERE vm = ? ORDER BY n",
        (vm,),
    )
    excluded = records.excluded_disks(reader, vm)
    return [
        Disk(
            row.n,
            row.path,
            row.pool_name or "",
            row.size_bytes // GIB,
            row.format,
            row.image_name or "",
            row.full_copy,
            row.n not in excluded,
        )
        for row in rows
    ]


def _nics(reader: Reader, vm: str, options: VmOptions) -> list[Nic]:
    rows = reader.load(
        _NamedNic,
        "SELECT vm_nic.*, network.name AS network_name, ifnull(network.bridge, vm_nic.bridge) AS on_bridge "
        "FROM vm_nic LEFT JOIN network ON network.id = vm_nic.network WHERE vm = ? ORDER BY n",
        (vm,),
    )
    known = {nic.mac: (nic.address6, nic.secondary) for nic in interfaces_of(reader, vm)}
    return [
        Nic(
            row.n,
            row.mac,
            row.network_name or "",
            row.on_bridge,
            row.address,
            row.tap,
            *known.get(row.mac, ("", ())),
            connected=options.link(row.n).is_connected,
            vlans=options.link(row.n).vlans,
        )
        for row in rows
    ]


def _placement(reader: Reader, vm: str) -> Placement | None:
    row = reader.one(
        "SELECT placement.*, node.name FROM placement LEFT JOIN node ON node.id = placement.node WHERE vm = ?", (vm,)
    )
    if row is None:  # the VM was created before placements were stored
        return None
    stored_reasons = [PlacementReason(*reason) for reason in msgspec.json.decode(row["reasons"])]
    if reader.role is Role.NONE:
        notes = [without_cordon_note(PlacementMessage(reason.word, reason.values)) for reason in stored_reasons]
        stored_reasons = [
            msgspec.structs.replace(reason, word=shown.code, values=shown.values)
            for reason, shown in zip(stored_reasons, notes, strict=True)
        ]
    reasons = [
        msgspec.structs.replace(reason, text=shown_text(reason.text, reason.word, reason.values))
        for reason in stored_reasons
    ]
    return Placement(
        node=row["name"] or row["node"], generation=row["generation"], at=rfc3339(row["at_ms"]), reasons=reasons
    )


@action(
    "GET /v1/vms/{vm}/serial",
    cli="vm serial",
    permission="vm.console",
    summary="Show a VM's serial console log",
    audit="",
)
class SerialOutput(StreamingRequest, frozen=True, kw_only=True):
    """Shows the end of the log. With `--follow`, new output is shown as the VM writes it."""

    vm: VmRef
    follow: Annotated[bool, field("Keep showing new output until interrupted.")] = False
    tail: Annotated[int, field("Number of bytes to show from the end of the log.", ge=0, le=1024 * 1024)] = 65536
