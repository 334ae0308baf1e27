"""Find the conflicts between a cluster and a node that joins it: names, addresses, networks, pools and VMs.

Either everything of the node is imported, or nothing.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from girginosvm.features.administration.join import legacy
from girginosvm.features.cluster.membership.responses import ImportedNetwork, ImportedPool, ImportedVm, NodeInventory
from girginosvm.features.cluster.membership.service import abandoned_join, is_other_host, lost_node_named
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.overlaps import SHARED_BRIDGES_LEVEL, find_import_conflict
from girginosvm.features.network.network.records import AddressSpace, Network, network_named, networks_on_bridge
from girginosvm.features.network.network.shared_bridges import find_sharing_obstacle
from girginosvm.features.storage.shared_pool.records import shared_pools, storage_of
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def find_conflicts(
    db: Reader | Tx, name: str, address: str, inventory: NodeInventory, *, release: str, level: int, former: str = ""
) -> tuple[str, ...]:
    """Why the node cannot join as it is, one text for each reason.

    A host that was declared lost replaces its former node if it brings all VMs that the cluster has on that one.
    ``former`` is the member ID that the host had before. Another former member has older disks of those VMs.
    """
    conflicts = []
    if level < db.level:
        conflicts.append(
            f"release {release} of node {name} is too old: it supports feature level {level}, and the cluster uses "
            f"{db.level}; upgrade the node first"
        )
    lost_id = lost_node_named(db, name)
    own_vms = set() if is_other_host(db, former, lost_id) else {vm.id for vm in inventory.vms}
    conflicts += _find_node_conflicts(db, name, address, lost_id, own_vms)
    network_names = {
        network.name: cluster_network_name(db, network.name, network.kind, network.bridge, network.cidr)
        for network in inventory.networks
    }
    for vm in (vm for vm in inventory.vms if not _has_moved_on(db, vm.id, lost_id)):
        conflicts += _find_vm_conflicts(db, vm, lost_id, network_names)
    conflicts += filter(None, (find_network_conflict(db, network, inventory) for network in inventory.networks))
    conflicts += filter(None, (find_pool_conflict(db, pool) for pool in inventory.pools))
    return tuple(conflicts)


def cluster_network_name(db: Reader | Tx, name: str, kind: str, bridge: str, cidr: str) -> str:
    """The cluster's name for a network of the node. From feature level 2 on, an equal network may have another name."""
    if db.level == 1 or db.one("SELECT 1 FROM network WHERE name = ?", (name,)):
        return name
    row = db.one("SELECT name FROM network WHERE kind = ? AND bridge = ? AND cidr = ?", (kind, bridge, cidr))
    return str(row["name"]) if row else name


@since(level=3, before=legacy.never)
def _has_moved_on(db: Reader | Tx, vm: str, lost_id: str) -> bool:
    """Whether the cluster has a returning node's VM on another node, after a failover or a migration that it missed.

    The VM stays there, and what the returning node has of it is listed as an unmanaged VM. A host that replaces no
    lost node may itself be an unreachable one under a new name, so the VMs of those nodes have not moved on.
    """
    sql = "SELECT 1 FROM vm WHERE id = ?1 AND node <> ?2 AND (?2 <> '' OR node NOT IN (SELECT node FROM node_away))"
    return db.one(sql, (vm, lost_id)) is not None


@since(level=3, before=legacy.never)
def _is_being_deleted(db: Reader | Tx, vm: str) -> bool:
    return db.one("SELECT 1 FROM vm WHERE id = ? AND doomed <> ''", (vm,)) is not None


@since(level=5, before=legacy.never)
def _has_withdrawn_deletion(db: Reader | Tx, vm: str) -> bool:
    """Return whether a recovery has ended the deletion of a VM. Its lost node may have carried the deletion out."""
    sql = """SELECT 1 FROM vm JOIN event e ON e.noun = 'vm' AND e.subject_id = vm.id
      WHERE vm.id = ? AND e.kind = 'vm.deletion-withdrawn' AND vm.power = 'off' AND NOT EXISTS (
        SELECT 1 FROM operation o WHERE o.subject_id = vm.id AND o.created_index > e.log_index)"""
    return db.one(sql, (vm,)) is not None


def _find_node_conflicts(db: Reader | Tx, name: str, address: str, lost_id: str, imported_vms: set[str]) -> list[str]:
    conflicts = []
    abandoned_id = abandoned_join(db, name, address)
    missing_vms = [
        vm["name"]
        for vm in db.all("SELECT id, name FROM vm WHERE node = ? ORDER BY id", (lost_id,))
        if vm["id"] not in imported_vms
        and not (_is_being_deleted(db, vm["id"]) or _has_withdrawn_deletion(db, vm["id"]))
    ]
    if missing_vms:
        conflicts.append(
            f"the cluster still has VMs on the lost node {name} that this node does not have: "
            f"{', '.join(missing_vms[:10])}; if they are lost, delete them: girginosvm cluster remove {name} --lost"
        )
    elif db.one(
        "SELECT 1 FROM node WHERE name = ? AND id <> ? UNION SELECT 1 FROM member WHERE name = ? AND id <> ?",
        (name, lost_id, name, abandoned_id),
    ):
        conflicts.append(f"the cluster already has a node named {name}; change the setting node_name")
    other = db.one("SELECT name FROM member WHERE address = ? AND id <> ?", (address, abandoned_id))
    if other is not None:
        conflicts.append(f"node {other['name']} of the cluster has the address {address}; change the setting address")
    return conflicts


def find_network_conflict(db: Reader | Tx, network: ImportedNetwork, inventory: NodeInventory) -> str:
    """Return why the cluster cannot take over one of the networks of a node, or an empty text."""
    cluster_name = cluster_network_name(db, network.name, network.kind, network.bridge, network.cidr)
    existing = network_named(db, cluster_name)
    if existing is None:
        # The inventory has no MTU, so only networks that come together can be on one bridge.
        if owners := networks_on_bridge(db, network.bridge):
            owner = f"{owners[0].name} ({owners[0].cidr or 'without addresses'})"
            return f"network {network.name} uses bridge {network.bridge}, and so does the cluster's network {owner}"
        earlier = inventory.networks[: inventory.networks.index(network)]
        # Below level 3 only the check before the entry may refuse this: nodes of 0.2.0 apply the entry without it.
        siblings = earlier if db.level >= SHARED_BRIDGES_LEVEL or not isinstance(db, Tx) else ()
        for sibling in (_address_space(each) for each in siblings if each.bridge == network.bridge):
            if obstacle := find_sharing_obstacle(db, _address_space(network), sibling):
                return f"network {network.name} cannot be taken over: {obstacle}"
        reason = find_import_conflict(db, _address_space(network), tuple(map(_address_space, earlier)))
        return f"network {network.name} cannot be taken over: {reason}" if reason else ""
    in_cluster, on_node = _describe(existing), _describe(network)
    if in_cluster == on_node:
        return ""
    return f"network {network.name} differs: {on_node} on this node, {in_cluster} in the cluster"


def _address_space(network: ImportedNetwork) -> AddressSpace:
    return msgspec.convert(network, AddressSpace, from_attributes=True)


def _describe(network: Network | ImportedNetwork) -> str:
    vlan = f"in VLAN {network.vlan}" if network.vlan else ""
    parts = (network.kind, network.addresses or network.cidr, network.cidr6, vlan)
    return f"{' '.join(filter(None, parts))} on {network.bridge}"


@since(level=5, before=lambda _: False)
def _can_have_luns(db: Reader | Tx) -> bool:
    return True


def find_pool_conflict(db: Reader | Tx, pool: ImportedPool) -> str:
    """Return why the cluster cannot take over a pool of a node, or an empty text."""
    shared = {each.name: storage_of(each.settings) for each in shared_pools(db)}
    if other := next((name for name, storage in shared.items() if storage == pool.path and name != pool.name), ""):
        return f"storage pool {pool.name} is on the same storage as the cluster's pool {other}; it needs the same name"
    if pool.path.startswith(("ceph:", "nfs:")) and not (db.has_table("shared_pool") or isinstance(db, Tx)):
        return f"storage pool {pool.name} is on Ceph or NFS, which needs feature level 4; upgrade the cluster first"
    if pool.path.startswith("lun:") and not _can_have_luns(db):
        return f"storage pool {pool.name} is on a LUN, which needs feature level 5; upgrade the cluster first"
    row = db.one("SELECT ifnull(?, path) AS path FROM pool WHERE name = ?", (shared.get(pool.name), pool.name))
    if row is None:
        # From feature level 2 on, pools may share a directory.
        is_taken = db.level == 1 and db.one("SELECT 1 FROM pool WHERE path = ?", (pool.path,))
        return f"{pool.path} of storage pool {pool.name} is used by another pool of the cluster" if is_taken else ""
    if row["path"] == pool.path:
        return ""
    return f"storage pool {pool.name} differs: {pool.path} on this node, {row['path']} in the cluster"


def _find_vm_conflicts(db: Reader | Tx, vm: ImportedVm, lost_id: str, network_names: Mapping[str, str]) -> list[str]:
    conflicts, name, project = [], vm.name, vm.project
    if db.one("SELECT 1 FROM vm WHERE project = ? AND name = ? AND node <> ?", (project, name, lost_id)):
        conflicts.append(f"the cluster already has a VM named {name} in project {project}")
    for mac in vm.macs:
        row = db.one("SELECT name FROM vm_nic JOIN vm ON vm.id = vm_nic.vm WHERE mac = ? AND node <> ?", (mac, lost_id))
        if row is not None:
            conflicts.append(f"VM {name} has the same MAC address {mac} as VM {row['name']} of the cluster")
    for network, address in vm.leases:
        owner = networks.find_address_holder(
            db, network_names.get(network, network), address, macs=vm.macs, former_node=lost_id
        )
        if owner:
            conflicts.append(
                f"VM {name} has the address {address} in network {network}, and so has VM {owner} of the cluster"
            )
    return conflicts + _find_disk_conflicts(db, vm, lost_id)


@since(level=3, before=legacy.find_disk_conflicts)
def _find_disk_conflicts(db: Reader | Tx, vm: ImportedVm, lost_id: str) -> list[str]:
    """Only a path in a shared pool names the same disk on two hosts."""
    sql = """SELECT name FROM vm_disk JOIN vm ON vm.id = vm_disk.vm WHERE path = ? AND vm.id <> ? AND node <> ?
      AND pool IN (SELECT pool FROM shared_pool) ORDER BY vm.id"""
    users = ((path, db.value(sql, (path, vm.id, lost_id))) for path in vm.disks)
    return [f"VM {vm.name} has the disk {path}, and so has VM {user} of the cluster" for path, user in users if user]
