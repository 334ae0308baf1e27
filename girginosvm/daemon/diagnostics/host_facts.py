"""Examines the host for `doctor`, where the database says what the host should have."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.core.host.vm_types import HostView
from girginosvm.core.ids import is_uuid
from girginosvm.core.system import path_checks
from girginosvm.daemon.api import settings_token
from girginosvm.features.access.center import service as centers
from girginosvm.features.access.portal import service as portal
from girginosvm.features.monitoring.diagnostics import facts
from girginosvm.features.network.host_network.service import (
    leased_cluster_address,
    nested_vlans,
    own_devices,
    wanted_replication_address,
)
from girginosvm.features.replication.protection.service import is_without_copies
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.vm.user_data import names_over_limit
from girginosvm.hypervisor import host_stats
from girginosvm.state.reader import Reader


class Expected(NamedTuple):
    """What the database expects on this host. The defaults mean that the database could not be read."""

    pool_directories: tuple[str, ...] = ()
    center_bind: str = ""
    portal_bind: str = ""
    has_copies: bool = False


async def compare_with_host(context: NodeContext) -> tuple[facts.Facts, Expected]:
    """Return what the host says about its images and settings, and what else has to be examined on the host."""
    node, config = context.node, context.settings
    weakness = settings_token.find_weakness(config)

    def fetch(reader: Reader) -> tuple[facts.Facts, Expected]:
        files, known = images.local_images(reader, node), images.known_images(reader, node)
        portal_report = portal.get_report(reader, node)
        found = facts.Facts(
            replication_address=wanted_replication_address(context),
            system_uuid=host_stats.system_uuid(),
            lacks_ipv6_name_server=not (config.witness or any(":" in ip for ip in context.host.facts.name_servers())),
            image_count=None if config.witness else len(files),
            missing_images=tuple(name for name, file in files if not path_checks.exists(context.image_path(file))),
            unknown_images=tuple(
                str(file)
                for file in sorted(path_checks.glob(context.image_path(""), "*.qcow2"))
                if is_uuid(file.stem) and file.stem not in known
            ),
            token_weakness=weakness.text if weakness and settings_token.is_in_use(reader, config) else "",
        )
        return found, Expected(
            pool_directories=storage.pool_directories(reader, node),
            center_bind=centers.get_center(reader, node).bind,
            portal_bind=portal_report.bind if portal_report.state == "serving" else "",
            has_copies=bool(replicas.names_of_vms_with_copy(reader, node)),
        )

    try:
        return await context.read(fetch)
    except Problem:  # the database check reports the reason
        return facts.Facts(), Expected()


async def with_host_network(found: facts.Facts, context: NodeContext) -> facts.Facts:
    """Add what the network devices of this host show."""
    try:
        without_card = (await own_devices(context)).without_card
        return msgspec.structs.replace(
            found,
            networks_without_card=tuple((each.network, each.bridge) for each in without_card),
            nested_vlans=await nested_vlans(context),
            leased_address=await leased_cluster_address(context),
        )
    except Problem:  # the check of the database or of the reconcilers reports the reason
        return found


async def oversized_user_data(context: NodeContext) -> tuple[str, ...]:
    """Return the VMs on this node whose user-data is over the limit. It is parsed outside the read of the database."""
    sql = "SELECT name, user_data FROM vm WHERE node = ? AND user_data <> '' ORDER BY name, id"
    try:
        rows = await context.read(lambda reader: reader.all(sql, (context.node,)))
        stored = [(row["name"], row["user_data"]) for row in rows]
        return await asyncio.to_thread(names_over_limit, stored, context.decrypt) if stored else ()
    except Problem:  # other checks report a database or a key that cannot be read
        return ()


async def separated_on_host(context: NodeContext, host: HostView) -> tuple[str, ...]:
    """Return the VMs whose copy on this node is stored as separated, or is not confirmed by the host as equal."""
    equal = {copy.vm for copy in host.copies or () if (copy.disk, copy.connection) == ("up-to-date", "connected")}

    def fetch(reader: Reader) -> tuple[str, ...]:
        sql = "SELECT vm.id, vm.name FROM replica r JOIN vm ON vm.id = r.vm WHERE r.node = ? ORDER BY vm.id"
        doubted = {
            name
            for vm, name in reader.mapping(sql, (context.node,)).items()
            if vm not in equal and not is_without_copies(reader, vm)
        }
        return tuple(sorted({*doubted, *replicas.names_of_separated_vms(reader, context.node)}))

    return await context.read(fetch)
