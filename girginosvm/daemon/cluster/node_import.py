"""Import a joining node's VMs, images, pools and networks into the cluster."""

from __future__ import annotations

import ipaddress
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, Invalid, NotFound, Problem, SafetyCheckFailed
from girginosvm.core.holdings import Holding
from girginosvm.core.host.networks import is_usable_name_server
from girginosvm.core.logger import Logger
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.cluster.backup_import import import_destinations, import_keys
from girginosvm.daemon.cluster.returning_host import Origin, read_origin, settings_commands
from girginosvm.features.administration.join.commands import JoinVm
from girginosvm.features.administration.join.conflicts import cluster_network_name
from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.administration.join.pools import (
    describe_pool,
    has_encrypted_disks,
    pool_command,
    pool_keys_to_import,
    shared_pools_to_import,
)
from girginosvm.features.administration.join.remains import remaining_disks
from girginosvm.features.administration.join.returning_settings import ReturnSettings
from girginosvm.features.backup.cluster_restore.copies import ReturnCopy
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.joining import destinations_to_bring, keys_to_bring
from girginosvm.features.backup.destination.key_commands import StoreRecoveryKey
from girginosvm.features.cluster.membership.responses import (
    ImportedImage,
    ImportedNetwork,
    ImportedVm,
    NodeInventory,
)
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.definition import default_preset
from girginosvm.features.network.network.records import Network, all_networks
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.storage.image.service import file_name
from girginosvm.features.storage.pool.commands import AddPool, ImportDisk
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.features.storage.pool_encryption.commands import StorePoolKey
from girginosvm.features.storage.shared_pool.commands import StoreSharedPool
from girginosvm.features.vm.snapshot.clone import WaitForDisksTask
from girginosvm.features.vm.vm.options import PLATFORM
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

_ImportCommand = (
    AddPool
    | StorePoolKey
    | StoreSharedPool
    | AddNetwork
    | RecordImage
    | JoinVm
    | ImportDisk
    | ReturnSettings
    | ReturnCopy
)
_PERMANENT_ERRORS: Final = (Conflict, Invalid, NotFound, SafetyCheckFailed)  # a retry would be refused, too
_EXISTING_CODES: Final = ("pool-exists", "network-exists", "image-exists", "vm-brought", "disk-brought")
_MAX_NAME_LENGTH: Final = 63
_UNFINISHED_VMS_LEVEL: Final = 3
_DRILLS_LEVEL: Final = 3
_UNFINISHED: Final = Conflict(
    "level-low", phrase("the VM was being cloned or deleted, and the cluster cannot continue that")
)


class ImportPlan(msgspec.Struct, frozen=True, rename={"previous_archive": "before"}):
    """The commands that import a node, in this order. Networks, pools and images are referred to by name."""

    pools: tuple[AddPool, ...]
    networks: tuple[AddNetwork, ...]
    images: tuple[RecordImage, ...]
    vms: tuple[JoinVm, ...]
    previous_archive: str = ""  # the directory below ``archive/`` with the state before the join
    disks: tuple[ImportDisk, ...] = ()  # retained from deleted VMs
    remains: tuple[ImportDisk, ...] = ()  # volumes of unfinished work and copies, retained unless a VM uses them
    replicas: tuple[str, ...] = ()  # the IDs of the VMs of which the node has a copy
    deleted_images: tuple[str, ...] = ()  # names of files that are still to be deleted
    recovery_keys: tuple[StoreRecoveryKey, ...] = ()
    destinations: tuple[StoreDestination, ...] = ()
    origin: Origin = Origin()
    is_returning: bool = False  # the cluster is that of ``origin``, and was restored from a backup
    shared_pools: tuple[StoreSharedPool, ...] = ()
    pool_keys: tuple[StorePoolKey, ...] = ()


def previous_archive(path: Path) -> str:
    """The archive with this node's state before the join; empty once the plan at ``path`` has been executed."""
    return (
        msgspec.msgpack.decode(path.read_bytes(), type=ImportPlan).previous_archive if path_checks.exists(path) else ""
    )


def node_inventory(reader: Reader, node: str) -> NodeInventory:
    """What the cluster checks for conflicts before it admits this node."""
    node_vms = tuple(vm for vm in joining_vms(reader, REGISTRY.holdings, node, lambda text: "") if not vm.deleted)
    vms = tuple(
        ImportedVm(
            vm.id,
            vm.name,
            vm.project,
            tuple(nic.mac for nic in vm.nics),
            tuple(
                (nic.network, text)
                for nic in vm.nics
                for text in (nic.address, nic.address6, *nic.secondary)
                if nic.network and text
            ),
            tuple(disk.path for disk in vm.disks if not disk.pool or is_shared_path(disk.path)),
        )
        for vm in node_vms
    )
    used_networks = _used_networks(node_vms)
    return NodeInventory(
        vms=vms,
        networks=tuple(
            ImportedNetwork(*(getattr(network, name) for name in ImportedNetwork.__struct_fields__))
            for network in all_networks(reader)
            if network.name in used_networks
        ),
        pools=tuple(describe_pool(reader, row) for row in _select_pools(reader, node, node_vms)),
        images=tuple(ImportedImage(row["id"], row["name"], row["sha256"]) for row in _select_images(reader, node)),
    )


def build_import_plan(
    reader: Reader,
    node: str,
    decrypt: Callable[[str], str],
    *,
    archive: str,
    holdings: tuple[Holding, ...] = REGISTRY.holdings,
) -> bytes:
    """The import plan, encoded for the file that keeps it until the cluster has everything.

    Only root can read that file: it has secrets in plain text, since the cluster encrypts them with its own key.
    """
    vms = joining_vms(reader, holdings, node, decrypt)
    used_networks = _used_networks(vms)
    plan = ImportPlan(
        pools=_pools_to_import(reader, node, vms),
        shared_pools=shared_pools_to_import(reader, _select_pools(reader, node, vms), decrypt),
        pool_keys=pool_keys_to_import(reader, _select_pools(reader, node, vms), decrypt),
        networks=tuple(_add_network(network) for network in all_networks(reader) if network.name in used_networks),
        images=tuple(_record_image(row, node) for row in _select_images(reader, node)),
        vms=vms,
        previous_archive=archive,
        disks=_disks_to_import(reader, node),
        remains=remaining_disks(reader, node),
        replicas=tuple(reader.column("SELECT vm FROM replica WHERE node = ? ORDER BY vm", (node,))),
        deleted_images=_unwanted_image_files(reader, node),
        recovery_keys=keys_to_bring(reader, decrypt),
        destinations=destinations_to_bring(reader, decrypt),
        origin=read_origin(reader, node, vms, node_inventory(reader, node)),
    )
    return msgspec.msgpack.encode(plan)


def build_leave_plan(reader: Reader, node: str) -> bytes:
    """The import plan of a node that becomes a cluster of its own: the disks of deleted VMs, and the images that they
    need. Empty if there are none."""
    disks = tuple(disk for disk in _disks_to_import(reader, node) if not is_shared_path(disk.path))
    needed_images = {disk.image for disk in disks}
    images = tuple(_record_image(row, node) for row in _select_images(reader, node) if row["id"] in needed_images)
    plan = ImportPlan(_pools_to_import(reader, node, ()), (), images, (), disks=disks)
    return msgspec.msgpack.encode(plan) if disks else b""


def _add_network(network: Network) -> AddNetwork:
    command = AddNetwork(
        name=network.name,
        bridge=network.bridge,
        cidr=network.cidr,
        gateway=network.gateway,
        kind=network.kind,
        range_start="" if network.addresses else _format_ipv4(network.range_start),
        range_end="" if network.addresses else _format_ipv4(network.range_end),
        dns=tuple(text for text in msgspec.json.decode(network.dns) if ":" in text or is_usable_name_server(text)),
        addresses=tuple(network.addresses.split()),
        slaac=network.slaac,
        dhcp=network.dhcp or None,
        **{name: getattr(network, name) for name in ("mtu", "vlan", "cidr6", "gateway6", "node", "project")},
    )
    # A cluster at feature level 1 accepts only the default.
    is_default = network.firewall == default_preset(network)
    return command if is_default else msgspec.structs.replace(command, firewall=network.firewall)


def _record_image(row: Row, node: str) -> RecordImage:
    return RecordImage(
        name=row["name"],
        node=node,
        source=row["source"],
        sha256=row["sha256"],
        size_bytes=row["size_bytes"],
        virtual_bytes=row["virtual_bytes"],
        format=row["format"],
        version=row["version"],
        min_disk_gb=row["min_disk_gb"],
        firmware=row["firmware"],
        signed=bool(row["signed"]),
        state="ready",
        id=row["id"],
        iso=bool(row.get("is_iso")),
        origin=row.get("origin", ""),
        customer=row.get("customer", ""),
        **{name: row[name] for name in PLATFORM if name in row},
        login=row["login"] or "",
        distribution=row["distribution"] or "",
        checksum=row["checksum"] or "",
    )


def _pools_to_import(reader: Reader, node: str, vms: tuple[JoinVm, ...]) -> tuple[AddPool, ...]:
    return tuple(pool_command(row) for row in _select_pools(reader, node, vms) if not is_shared_path(row["path"]))


def _disks_to_import(reader: Reader, node: str) -> tuple[ImportDisk, ...]:
    # A thin snapshot is booked with its data only. If its VM does not come along, it is a disk like any other.
    sizes = reader.mapping(
        "SELECT path, size_bytes FROM snapshot_volume JOIN vm ON vm.id = vm WHERE node <> ? ORDER BY path, snapshot",
        (node,),
    )
    rows = reader.all(
        "SELECT disk_kept.*, ifnull(pool.name, '') AS pool_name FROM disk_kept "
        "LEFT JOIN pool ON pool.id = disk_kept.pool WHERE node = ? ORDER BY path",
        (node,),
    )
    return tuple(
        ImportDisk(
            node=node,
            path=row["path"],
            pool=row["pool_name"],
            size_bytes=sizes.get(row["path"]) or row["size_bytes"],
            image=row["image"],
            vm_name=row["vm_name"],
            at_ms=row["at_ms"],
        )
        for row in rows
    )


def _select_images(reader: Reader, node: str) -> list[dict[str, Any]]:
    """Images with a file on this node; other nodes of its cluster may have more."""
    return reader.all(
        "SELECT image.*, login, distribution, checksum FROM image JOIN image_copy ON image_copy.image = image.id "
        "LEFT JOIN image_detail ON image_detail.image = image.id "
        "WHERE image.state = 'ready' AND image_copy.node = ? AND image_copy.state = 'ready' ORDER BY name",
        (node,),
    )


def _unwanted_image_files(reader: Reader, node: str) -> tuple[str, ...]:
    """The files of deleted images. Those of unfinished downloads go at the next start, like all that no row names."""
    rows = reader.all("SELECT id, format FROM image_gone WHERE node = ? ORDER BY id", (node,))
    return tuple(file_name(row["id"], row["format"]) for row in rows)


def _used_networks(vms: tuple[JoinVm, ...]) -> set[str]:
    return {nic.network for vm in vms for nic in vm.nics} | {row.network for vm in vms for row in vm.rows}


def _select_pools(reader: Reader, node: str, vms: tuple[JoinVm, ...]) -> list[dict[str, Any]]:
    """The pools that have disks on the node, its encrypted ones, and those that other rows of its VMs need."""
    names = [row.pool for vm in vms for row in vm.rows] + [disk.pool for disk in remaining_disks(reader, node)]
    names += [
        row["name"] for row in reader.all("SELECT * FROM pool ORDER BY id") if has_encrypted_disks(reader, row, node)
    ]
    needed = msgspec.json.encode(names).decode()
    return reader.all(
        "SELECT * FROM pool WHERE id IN (SELECT vm_disk.pool FROM vm_disk JOIN vm ON vm.id = vm_disk.vm "
        "WHERE vm.node = ?) OR id IN (SELECT pool FROM disk_kept WHERE node = ?) "
        "OR name IN (SELECT value FROM json_each(?)) ORDER BY name",
        (node, node, needed),
    )


def _format_ipv4(number: int) -> str:
    return str(ipaddress.IPv4Address(number)) if number else ""


async def import_node(
    path: Path,
    node: str,
    name: str,
    query_database: ReadFn,
    propose: Callable[[Command], Awaitable[Any]],
    log: Logger,
) -> None:
    """Propose the commands of the plan at ``path`` and delete it. Runs at each start until the file is gone.

    What an interrupted run has imported is not a conflict. A command that the cluster refuses, because it changed after
    it admitted the node, does not stop the rest: such a VM keeps running as a libvirt domain that can be adopted.
    """
    if not path_checks.exists(path):
        return
    import_plan = msgspec.msgpack.decode(path.read_bytes(), type=ImportPlan)
    archive = path.parents[1] / "archive" / import_plan.previous_archive
    await import_keys(import_plan.recovery_keys, archive, propose, log)
    await import_destinations(import_plan.destinations, import_plan.origin.cluster, query_database, propose, log)
    known = await query_database(lambda reader: [network.for_cluster(reader) for network in import_plan.networks])
    networks = (msgspec.structs.replace(network, node=network.node and node) for network in known)
    origin = import_plan.origin if import_plan.is_returning else None
    settings = settings_commands(origin, node, name) if origin else ()
    pools: tuple[_ImportCommand, ...] = (*import_plan.pools, *import_plan.pool_keys, *import_plan.shared_pools)
    shared: tuple[_ImportCommand, ...] = (*settings, *pools, *networks)
    for command in shared:
        await _propose_once(propose, command, log)
    for image in import_plan.images:
        await _propose_with_free_name(propose, msgspec.structs.replace(image, node=node), name, log)
    network_names = await query_database(lambda reader: _cluster_network_names(reader, import_plan.networks))
    level = await query_database(lambda reader: reader.level)
    for vm in import_plan.vms:
        if level < _UNFINISHED_VMS_LEVEL and _is_unfinished(vm):
            _log_refusal(vm, _UNFINISHED, log)
            continue
        nics = tuple(
            msgspec.structs.replace(nic, network=network_names.get(nic.network, nic.network)) for nic in vm.nics
        )
        rows = tuple(
            msgspec.structs.replace(row, network=network_names.get(row.network, row.network)) for row in vm.rows
        )
        brought = msgspec.structs.replace(vm, node=node, nics=nics, rows=rows)
        if level < _DRILLS_LEVEL:
            brought = _without_unknown_parts(brought)
        await _propose_with_free_name(propose, brought, name, log)
    in_use = await query_database(lambda reader: _known_volumes(reader, node))
    for disk in (*import_plan.disks, *(disk for disk in import_plan.remains if disk.path not in in_use)):
        await _propose_once(propose, msgspec.structs.replace(disk, node=node), log)
    for copy in origin.copies if origin else ():
        await _propose_once(propose, ReturnCopy(node=node, copy=copy), log)
    path.unlink()
    fsync_path(path.parent)
    log.info("membership.brought", vms=len(import_plan.vms), images=len(import_plan.images))


def _without_unknown_parts(vm: JoinVm) -> JoinVm:
    """Leave out the drills, and the snapshots outside of disks, which a cluster of release 0.2.0 would misread."""
    outside = {row.values["snapshot"] for row in vm.rows if row.table == "snapshot_volume"}
    return msgspec.structs.replace(
        vm,
        schedules=tuple(each for each in vm.schedules if not each.what.startswith("drill")),
        snapshots=tuple(each for each in vm.snapshots if each.id not in outside),
    )


def _is_unfinished(vm: JoinVm) -> bool:
    """Whether a VM would start with incomplete disks if the cluster knew nothing of the work on it."""
    return vm.deleted or any(row.values.get("kind") == WaitForDisksTask.kind for row in vm.rows)


def _known_volumes(reader: Reader, node: str) -> set[str]:
    """The paths that the VMs of a node have brought into the cluster, with their copies and their moves."""
    disks = reader.column("SELECT path FROM vm_disk JOIN vm ON vm.id = vm WHERE node = ? ORDER BY path", (node,))
    return {*disks, *(disk.path for disk in remaining_disks(reader, node))}


def _cluster_network_names(reader: Reader, networks: tuple[AddNetwork, ...]) -> dict[str, str]:
    """The cluster's name of each network, by its name on the node."""
    return {
        network.name: cluster_network_name(reader, network.name, network.kind, network.bridge, network.cidr)
        for network in networks
    }


async def _propose_with_free_name(
    propose: Callable[[Command], Awaitable[Any]], command: RecordImage | JoinVm, node: str, log: Logger
) -> None:
    """Propose the command; if its name is taken in the cluster, append the node's name.

    An image's files and a VM's domain are found by id, so they can be renamed.
    """
    try:
        await propose(command)
    except Conflict as conflict:
        if conflict.code in ("image-exists", "name-taken"):
            free_name = f"{command.name[: _MAX_NAME_LENGTH - 1 - len(node)]}-{node}"[:_MAX_NAME_LENGTH]
            command = msgspec.structs.replace(command, name=free_name)
        await _propose_once(propose, command, log)
    except _PERMANENT_ERRORS as error:
        _log_refusal(command, error, log)


async def _propose_once(propose: Callable[[Command], Awaitable[Any]], command: _ImportCommand, log: Logger) -> None:
    """Propose the command, unless an earlier run has done it."""
    try:
        await propose(command)
    except _PERMANENT_ERRORS as error:
        if error.code not in _EXISTING_CODES:
            _log_refusal(command, error, log)


def _log_refusal(command: _ImportCommand, error: Problem, log: Logger) -> None:
    log.error(
        "membership.not-brought", kind=type(command).__name__, name=command.name, code=error.code, detail=error.detail
    )
