"""Drops and restores the connection between the copies of a DRBD resource."""

from __future__ import annotations

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ReplicaSpec
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.drbd import config, kernel_module, status
from girginosvm.hypervisor.drbd.resources import DRBDADM_TIMEOUT_S, Applied, Resources, check
from girginosvm.hypervisor.process import ProcessResult, run


async def disconnect(resources: Resources, vm: str) -> None:
    """Drop the connection by force.

    Without ``--force``, DRBD would mark this copy as outdated, and the other host would write on alone.
    """
    resources.owed_connections.discard(vm)
    applied = resources.applied(vm)
    result = await _drop_connection(resources, applied) if applied else None
    if result is None or result.code:  # DRBD 8.4 also fails when there is no connection
        spec, resource = await resources.require(vm)
        if result and any(peer.connection != "off" for peer in status.describe(spec, resource).peers):
            check(spec, result)


async def _drop_connection(resources: Resources, applied: Applied) -> ProcessResult:
    """Run what drbdadm would run, which saves a guest the start of that program, unless its file may differ."""
    spec = applied.spec
    if not applied.complete or len(spec.nodes) != 2:
        return await resources.drbdadm(spec.vm, "disconnect", "--force", spec.vm)
    connection = config.connection_arguments(spec, major=kernel_module.loaded_version())
    return await run("drbdsetup", "disconnect", *connection, "--force", timeout_s=DRBDADM_TIMEOUT_S)


async def reconnect(resources: Resources, vm: str, *, discard_own_data: bool = False) -> None:
    """Connect the copies, and set or take back the permission to overwrite this one."""
    spec, resource = await resources.require(vm)
    replica = status.describe(spec, resource)
    if discard_own_data and replica.primary:
        raise HostError("replica-refused", f"this host writes to the disks of {vm}")
    options = ["--discard-my-data"] if discard_own_data else []
    marker, peers = resources.path(vm, "discards"), [peer for peer in replica.peers if peer.connection != "connected"]
    withdraws = path_checks.exists(marker) and not discard_own_data
    renews = kernel_module.loaded_version() >= 9 and (withdraws or not resource.connections)
    if peers and renews:
        await _renew_connections(resources, spec, resource)
    if peers and discard_own_data:
        resources.replace(vm, "discards", b"")
    for peer in peers if discard_own_data or not renews else ():
        connection = vm if len(replica.peers) == 1 else f"{vm}:{peer.node}"
        await resources.drbdadm(vm, "disconnect", connection)  # fails when there is no connection
        check(spec, await resources.drbdadm(vm, "connect", *options, connection))
    if peers and withdraws:
        marker.unlink(missing_ok=True)


async def offer_attached_copy(resources: Resources, vm: str) -> None:
    """Let a primary without a disk compare the copy that this host has just attached, by a new connection.

    DRBD 9 leaves such a copy `consistent`, and so unused, even if it has every write. It compares only in a handshake.
    """
    spec, resource = await resources.require(vm)
    replica = status.describe(spec, resource)
    if replica.disk == "consistent" and replica.peer_disk == "missing" and replica.peers[0].primary:
        with resources.renewal(vm):
            check(spec, await resources.drbdadm(vm, "disconnect", "--force", vm))
            check(spec, await resources.drbdadm(vm, "connect", vm))


async def _renew_connections(resources: Resources, spec: ReplicaSpec, resource: status.ResourceStatus) -> None:
    """Delete and create the connections. DRBD 9 keeps ``--discard-my-data`` through a disconnect."""
    for node in spec.nodes:
        if node.id in resource.connections:
            check(spec, await run("drbdsetup", "del-peer", spec.vm, str(node.number)))
    check(spec, await resources.drbdadm(spec.vm, "adjust", "--skip-disk", spec.vm))
