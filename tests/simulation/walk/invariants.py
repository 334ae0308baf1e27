"""Compares what the queries of an idle cluster answer with what its hosts have. Each difference is a sentence."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.backup.vm_restore.replication import due_vms
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.features.vm.snapshot.changed_disks import disks_inside
from tests.simulation.walk import luns
from tests.simulation.walk.devices import check_devices
from tests.simulation.walk.placement_rules import wrong_members
from tests.support.fake_network import answered_addresses
from tests.support.fleet import outdated_vms
from tests.support.usage_records import check_usage

# A limit in docs/storage/storage.md: such a copy has the new size in its list, and the old one on the host.
_RETAINED_DURING_GROWTH = """SELECT path, size_bytes FROM disk_kept WHERE node = ? AND path LIKE '%.raw'
  AND vm_name IN (SELECT subject_name FROM operation WHERE kind = 'vm.disk-resize' AND problem_code = 'cancelled')"""
_RETAINED_MEMORY = "SELECT path, size_bytes FROM disk_kept WHERE node = ? AND path LIKE '%.memory'"
# A thin snapshot or reflink reserves the data of its disk, and that takes no space on a fake host.
_COPIES_WITHOUT_DATA = """SELECT path FROM disk_kept WHERE node = ? AND size_bytes = 0
  AND path IN (SELECT path FROM snapshot_volume WHERE path GLOB '*-snap*')"""
_BEHIND = (
    "SELECT name FROM vm JOIN vm_found f ON f.vm = vm.id WHERE f.state = 'running' AND f.generation < vm.generation"
)


def running_operations(cluster):
    return cluster.list("ListOperations", filter="state=running")


def find_violations(cluster):
    """Everything in which the cluster and its hosts differ now."""
    violations = [
        f"operations: {operation.kind} of {operation.subject_name} still runs: {operation.step}"
        for operation in running_operations(cluster)
    ]
    names = [node.name for node in cluster.nodes]
    violations += _compare(
        "nodes", names, [node.name for node in cluster.list("ListNodes") if node.id != cluster.witness]
    )
    violations += [f"nodes: {vm.name} is on no node" for vm in cluster.vms() if vm.node not in names]
    violations += _check_leases(cluster)
    violations += check_devices(cluster)
    violations += wrong_members(cluster)
    violations += _check_shared_pools(cluster)
    violations += luns.find_violations(cluster)
    violations += _check_saved_memory(cluster)
    check_usage(cluster.engine.reader)
    if cluster.engine.reader.has_table("vm_list"):
        violations += [f"lists: the row of {vm} is outdated" for vm in outdated_vms(cluster.engine.reader)]
    violations += [f"pools: {pool.problem}" for pool in cluster.list("ListPools") if pool.problem]
    violations += [f"volumes: {d.path} is not deleted" for d in cluster.list("ListDisks") if d.state == "deleting"]
    changes = cluster.engine.rows("SELECT * FROM disk_change")
    violations += [f"volumes: {row['backing']} is still at the step {row['step']}" for row in changes]
    violations += [f"domains: {row['name']} lacks its last change" for row in cluster.engine.rows(_BEHIND)]
    for node in cluster.nodes:
        violations += [f"volumes: {vm} is not replicated again" for vm in due_vms(cluster.engine.reader, node.id)]
        audit = _NodeAudit(cluster, node)
        found = (*audit.domains(), *audit.files(), *audit.network(), *audit.addresses(), *audit.bookings())
        violations += [f"{violation} ({node.name})" for violation in found]
        # That of an evacuation is no fault: it tells the user why a VM has no other node.
        errors = [error for error in node.controllers.current_errors() if not error.startswith("evacuation:")]
        violations += [f"reconcilers: {error} ({node.name})" for error in errors]
    return violations


def _addresses(nic):
    return [nic.address, *nic.secondary_addresses] if nic.address else []


def _check_leases(cluster):
    used = [(vm.name, text) for vm in cluster.vms() for nic in vm.nics for text in _addresses(nic)]
    return _compare("leases", used, [(lease.vm, lease.address) for lease in cluster.list("ListLeases")])


def _check_shared_pools(cluster):
    """Each disk in a shared pool is listed and booked once, and has the snapshots that its VM lists."""
    pools = [pool for pool in cluster.list("ListPools") if is_shared_path(pool.path)]
    if not pools:
        return
    section, reader = cluster.nodes[0].host.state.storage.section, cluster.engine.reader
    used = [(vm, disk) for vm in cluster.vms() for disk in vm.disks if is_shared_path(disk.path)]
    retained = [disk.path for disk in cluster.list("ListDisks") if disk.shared and not disk.path.endswith(".memory")]
    yield from _compare("volumes", section("volumes").keys(), [*(disk.path for _, disk in used), *retained])
    found = [(each, path) for each, paths in section("snapshots").items() for path in paths if path not in retained]
    listed = [
        (each.id, disk.path)
        for vm, disk in used
        for each in cluster.list("ListSnapshots", vm=vm.id)
        if disk.number in disks_inside(reader, vm.id, each.id)
    ]
    yield from _compare("snapshots", found, listed)
    for pool in pools:
        size = sum(size for path, size in section("volumes").items() if path.startswith(f"{pool.path}/"))
        if size + _saved_bytes(cluster, pool) != pool.booked_bytes:
            yield f"bookings: {pool.booked_bytes / GIB:g} GiB are booked in {pool.path}, which has {size / GIB:g}"
    for row in cluster.engine.rows("SELECT * FROM disk_client WHERE state = 'fencing'"):
        yield f"fences: {row['address']} is not fenced: {row['problem']}"


def _check_saved_memory(cluster):
    """Exactly the hibernated VMs have saved memory, and no guest has continued on disks that changed meanwhile."""
    hosts = [node.host for node in cluster.nodes]
    states = (hosts[0].state.storage, *(host.state for host in hosts))
    files = [Path(path).name[:36] for state in states for path in state.section("saved_memory")]
    yield from _compare("saved memory", files, [vm.id for vm in cluster.vms() if vm.state == "hibernated"])
    yield from (f"saved memory: {vm} continued on other disks" for host in hosts for vm in host.snapshots.outdated)


def _saved_bytes(cluster, pool):
    rows = cluster.engine.rows("SELECT size_bytes FROM vm_hibernation WHERE pool = ?", pool.id)
    return sum(row["size_bytes"] for row in rows)


def _local(paths):
    return [path for path in paths if not is_shared_path(path)]


def _compare(kind, existing, listed):
    existing, listed = Counter(existing), Counter(listed)
    for item in sorted(existing - listed):
        yield f"{kind}: {item} is in no list"
    for item in sorted(listed - existing):
        yield f"{kind}: {item} is listed, but does not exist"


class _NodeAudit:
    def __init__(self, cluster, node):
        self._cluster, self._node, self._host, self._section = cluster, node, node.host, node.host.state.section
        self._vms = [vm for vm in cluster.vms() if vm.node == node.name]
        self._defined = [vm for vm in self._vms if vm.id in self._section("domains")]

    def _list(self, query, **fields):
        return [item for item in self._cluster.list(query, **fields) if item.node in (self._node.name, self._node.id)]

    def domains(self):
        """Each VM is defined as it is shown, and is in the state that was asked for."""
        listed = [vm.id for vm in self._list("ListVms", foreign=True)]
        yield from _compare("domains", self._section("domains").keys(), listed)
        for vm in self._vms:
            if vm.pending or vm.problem:
                yield f"domains: {vm.name} is {vm.state}, with {vm.pending or vm.problem}"
        for vm in self._defined:
            record, guest = self._section("domains")[vm.id], self._host.guest(vm.id)
            is_as_desired = (record["power"] == "running") == (vm.desired == "on") or record["reason"] == "shutdown"
            if self._cluster.engine.rows("SELECT 1 FROM vm_pause WHERE vm = ?", vm.id):
                is_as_desired = (record["power"], record["reason"], vm.state) == ("paused", "user", "paused")
            if not is_as_desired or (vm.state == "running") != (record["power"] == "running"):
                yield f"domains: {vm.name} is {record['power']}, shown as {vm.state}, and should be {vm.desired}"
            disks = [self._host.path(disk.path) for disk in vm.disks]
            shown = (vm.vcpu, vm.memory_mb, disks, [nic.mac for nic in vm.nics])
            for domain in (self._host.definition(vm.id), *([guest] if guest and not vm.restart_needed else [])):
                disks = [self._host.path(disk.path) for disk in domain.disks if not disk.read_only]
                found = (domain.vcpu, domain.memory_bytes // MIB, disks, [nic.mac for nic in domain.nics])
                if found != shown:
                    yield f"domains: {vm.name} has {found}, and is shown with {shown}"

    def files(self):
        """Volumes, replicas, snapshots, seeds and images are those that the lists have."""
        disks = [disk for vm in self._vms for disk in vm.disks if not disk.path.startswith("/dev/drbd")]
        listed = [self._host.path(disk.path) for disk in (*disks, *self._list("ListDisks"))]
        listed = [path for path in listed if not path.endswith(".memory")]  # a fake host keeps it elsewhere
        listed += [disk["backing"] for disk in self._replica_disks()]
        for vm in self._list("ListVms", foreign=True):
            if not vm.ours and vm.id in self._section("domains"):
                listed += [self._host.path(disk.path) for disk in self._host.definition(vm.id).disks]
        yield from _compare("volumes", _local(self._section("volumes")), _local(listed))
        for disk in disks:
            if (size := self._section("volumes").get(self._host.path(disk.path))) and size != disk.size_gb * GIB:
                yield f"volumes: {disk.path} has {size // GIB} GiB, and is shown with {disk.size_gb}"
        replicas = self._list("ListReplicas")
        yield from _compare("replicas", self._section("replicas").keys(), [each.vm_id for each in replicas])
        yield from (f"replicas: {each.vm} is {each.disk}" for each in replicas if each.disk != "up-to-date")
        snapshots = [
            each.id
            for vm in self._vms
            for each in self._cluster.list("ListSnapshots", vm=vm.id)
            if _local(d.path for d in vm.disks if d.number in disks_inside(self._cluster.engine.reader, vm.id, each.id))
        ]
        yield from _compare("snapshots", self._snapshots_outside_retained_disks(), snapshots)
        # The seed of a VM on another node may stay while this one could start a warm standby for it.
        waiting = {vm.id for vm in self._cluster.vms() if vm.node != self._node.name and vm.desired == "on"}
        waiting &= self._prepared_vms()
        yield from (f"warm standbys: {vm} needs none" for vm in self._section("warm_standbys").keys() - waiting)
        seeds = [
            vm for vm in self._section("seeds").values() if vm not in waiting or vm in self._section("warm_standbys")
        ]
        listed = [vm.id for vm in self._vms if not vm.adopted]
        yield from _compare("seeds", seeds, [*listed, *self._section("warm_standbys")])
        images = [
            image.id
            for image in self._cluster.list("ListImages")
            for copy in image.copies
            if copy.node == self._node.name and copy.state == "ready"
        ]
        yield from _compare("images", [file.stem for file in self._host.settings.path("images").iterdir()], images)
        for path, base in self._section("bases").items():
            if not Path(base).exists():
                yield f"images: the image of the linked clone {path} was deleted"

    def network(self):
        """Filters and bridges are those of the interfaces and networks."""
        standby = self._prepared_vms()  # their filters are ready for a failover
        vms = [vm for vm in self._cluster.vms() if vm.node == self._node.name or vm.id in standby]
        taps = [nic.tap for vm in vms for nic in vm.nics if nic.network]
        yield from _compare("filters", [rule["tap"] for rule in self._section("guards").get("in_force", ())], taps)
        used = {nic.network for vm in vms for nic in vm.nics}  # a node has a VPC only while it needs it
        networks = [each for each in self._cluster.list("ListNetworks") if each.kind != "vpc" or each.name in used]
        yield from _compare("bridges", self._section("bridges").keys(), [network.bridge for network in networks])

    def addresses(self):
        """The host answers for the routed addresses of its guests only. A lease has all interfaces of its guest."""
        routed = {each.name for each in self._cluster.list("ListNetworks") if each.kind == "routed"}
        answered = []
        for vm in self._defined:
            taps = {nic.tap for nic in guest.nics} if (guest := self._host.guest(vm.id)) else set()
            nics = [nic for nic in vm.nics if nic.network in routed and nic.tap in taps]
            addresses = [text for nic in nics for text in _addresses(nic)]
            answered += addresses
            if (lease := self._host.lease_files.spec(vm.id)) and lease.role == "enforce":
                for subject in sorted({*taps, *addresses} - set(self._section("leases")["enforced"])):
                    yield f"answers: {subject} of {vm.name} would outlast its lease"
            for tap in sorted(tap for tap in taps if not self._host.frame_filter.passes_frames(tap)):
                yield f"answers: {tap} of {vm.name} is cut off"
        yield from _compare("answers", answered_addresses(self._host.state, self._host.frame_filter), answered)

    def bookings(self):
        """The node has booked what its domains and volumes may use."""
        used_mb = (
            sum(
                max(domain.memory_bytes for domain in (self._host.definition(vm.id), self._host.guest(vm.id)) if domain)
                for vm in self._defined
            )
            // MIB
        )
        for node in self._cluster.list("ListNodes"):
            if node.name == self._node.name and node.memory_used_mb != used_mb:
                yield f"bookings: {node.memory_used_mb} MiB of memory are booked, and its VMs have {used_mb}"
        # A backing volume is a little larger than its disk, for the metadata of DRBD.
        sizes = dict(self._section("volumes")) | {disk["backing"]: disk["size_bytes"] for disk in self._replica_disks()}
        for row in self._cluster.engine.rows(_COPIES_WITHOUT_DATA, self._node.id):
            sizes.pop(self._host.path(row["path"]), None)
        for row in self._cluster.engine.rows(_RETAINED_DURING_GROWTH, self._node.id):
            if (path := self._host.path(row["path"])) in sizes:
                sizes[path] = max(sizes[path], row["size_bytes"])
        used, booked = Counter(), Counter()  # by path, which pools may share
        for path, size in sizes.items():
            used[self._pool_of(path)] += size // GIB * GIB
        for vm in self._vms:
            for snapshot in self._cluster.list("ListSnapshots", vm=vm.id):
                used[self._pool_of(self._host.path(vm.disks[0].path))] += snapshot.reserved_bytes
        for row in self._cluster.engine.rows(_RETAINED_MEMORY, self._node.id):
            if any(snapshot in row["path"] for snapshot in self._section("saved_guests")):
                used[self._pool_of(self._host.path(row["path"]))] += row["size_bytes"]
        for row in self._cluster.engine.rows("SELECT * FROM vm_hibernation WHERE node = ?", self._node.id):
            used[self._pool_of(self._host.path(row["path"]))] += row["size_bytes"]
        for pool in self._cluster.list("ListPools"):
            booked[self._host.path(pool.path)] += sum(n.booked_bytes for n in pool.nodes if n.node == self._node.name)
        for path, size in booked.items():
            if size != used[path] and not is_shared_path(path):
                yield f"bookings: {size / GIB:g} GiB are booked in {path}, which has {used[path] / GIB:g}"

    def _prepared_vms(self):
        return {row["vm"] for row in self._cluster.engine.rows("SELECT vm FROM replica WHERE node = ?", self._node.id)}

    def _replica_disks(self):
        return [disk for resource in self._section("replicas").values() for disk in resource["disks"]]

    def _pool_of(self, path):
        return self._section("thin_volumes").get(path, str(Path(path).parent))

    def _snapshots_outside_retained_disks(self):
        retained = {self._host.path(disk.path) for disk in self._list("ListDisks")}
        return [each for each, contents in self._section("snapshots").items() if _local(contents.keys() - retained)]
