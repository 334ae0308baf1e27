"""Observes what the host has of its VMs: domains, disks, bridges and filters."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection
from functools import partial

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.guests.pauses import IO_ERROR
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.network_types import InterfaceFilter
from girginosvm.core.storage.fullness import is_full
from girginosvm.core.storage.kinds import kind_of
from girginosvm.features.shared.large_inputs import compute
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.desired_state import DesiredNic, DesiredVm
from girginosvm.hypervisor.drivers import Host


class HostState(msgspec.Struct, frozen=True):
    """The domains, volumes, bridges and filters of the host, observed once for all VMs."""

    domains: dict[str, ObservedDomain]
    volumes: frozenset[str]
    bridges: frozenset[str]
    filtered_taps: frozenset[str]
    full_pools: frozenset[str]  # pools without free space; checked for the disks of paused guests only
    unreadable: frozenset[str] = frozenset()  # directories and volume groups whose volumes cannot be seen now


def pools_in_use(vm: DesiredVm, domain: ObservedDomain) -> set[str]:
    """Return the paths of the pools that a guest writes to. For a disk outside all pools that is its directory."""
    pools = {disk.path: disk.pool for disk in vm.disks}
    return {pools.get(disk.path) or os.path.dirname(disk.path) for disk in domain.disks if not disk.read_only}


async def observe_host(
    host: Host,
    vms: tuple[DesiredVm, ...],
    queue: WorkQueue,
    only: Collection[str] | None = None,
    *,
    secondaries: Collection[str] = (),
    busy: Collection[str] = (),
) -> HostState:
    """Observe the host once for all of these VMs. With ``only``, domains with other IDs and volumes of other VMs are
    left out. DRBD is not asked for the sake of ``secondaries``, the VMs that are known to wait for a promotion. No
    shared pool is asked for the sake of VMs that wait for a fence, or of ``busy`` ones, whose steps are running."""
    domains = {domain.id: domain for domain in await host.domains.observe(only)}
    volumes: set[str] = set()
    replicated, files = await compute(len(vms), partial(_disk_paths, vms, busy))
    for domain in domains.values():  # only the primary can open a DRBD disk, so a running guest proves that role
        paths = replicated.get(domain.id, ())
        if paths and domain.power is PowerState.RUNNING and {disk.path for disk in domain.disks}.issuperset(paths):
            volumes.update(replicated.pop(domain.id, ()))
    if any(vm not in secondaries for vm in replicated):
        with contextlib.suppress(HostError):  # VMs wait for their disks, and their reconciler reports the reason
            # No guest starts without an up-to-date copy. One that is paused keeps its disks, and says why it waits.
            paused = {domain.id for domain in domains.values() if domain.power is PowerState.PAUSED}
            primaries = [replica for replica in await host.replicas.observe() if replica.primary]
            writable = {replica.vm for replica in primaries if replica.is_usable or replica.vm in paused}
            volumes |= {path for vm, paths in replicated.items() if vm in writable for path in paths}
    unreadable: set[str] = set()
    for directory, paths in sorted(files.items()):
        try:
            found = await queue.ask_pool(
                directory, partial(host.volumes.observe, directory, None if only is None else paths)
            )
            volumes |= {volume.path for volume in found}
        except HostError:  # the step that needs a volume there reports the reason
            unreadable.add(directory)
    bridges: frozenset[str] = frozenset()
    filtered_taps: frozenset[str] = frozenset()
    with contextlib.suppress(HostError):  # VMs wait for their network, and its reconciler reports the reason
        bridges = await host.bridges.up_names()
        filtered_taps = await compute(len(vms), partial(current_taps, vms, await host.filter.observe()))
    full_pools = await _full_pools(host, vms, domains, queue)
    return HostState(domains, frozenset(volumes), bridges, filtered_taps, full_pools, frozenset(unreadable))


def _disk_paths(vms: tuple[DesiredVm, ...], busy: Collection[str]) -> tuple[dict[str, list[str]], dict[str, list[str]]]:
    """Return the paths of replicated disks by VM, and those of the other disks by directory."""
    replicated: dict[str, list[str]] = {}
    files: dict[str, list[str]] = {}
    for vm in vms:
        for disk in vm.disks:
            if disk.is_replicated:
                replicated.setdefault(vm.id, []).append(disk.path)
            elif kind_of(disk.path).fence == "none" or _is_planned_by_volumes(vm, busy):
                files.setdefault(os.path.dirname(disk.path), []).append(disk.path)
    return replicated, files


def _is_planned_by_volumes(vm: DesiredVm, busy: Collection[str]) -> bool:
    """Return whether this round needs to know if the VM's volumes exist. A needless question delays a failover."""
    only_waits = vm.awaits_fence and vm.reported_generation > 0 and not vm.deletion
    return vm.task is not None or not (only_waits or vm.id in busy)


async def _full_pools(
    host: Host, vms: tuple[DesiredVm, ...], domains: dict[str, ObservedDomain], queue: WorkQueue
) -> frozenset[str]:
    """Return the pools that are still full, among those of the guests that a disk error has paused."""
    paused = [vm for vm in vms if vm.id in domains and domains[vm.id].reason == IO_ERROR]
    full = set()
    for pool in sorted(set().union(*(pools_in_use(vm, domains[vm.id]) for vm in paused))):
        with contextlib.suppress(HostError):  # its guests are resumed from time to time, as after any error of a disk
            if is_full(await queue.ask_pool(pool, partial(host.volumes.facts, pool))):
                full.add(pool)
    return frozenset(full)


def current_taps(vms: tuple[DesiredVm, ...], filters: tuple[InterfaceFilter, ...]) -> frozenset[str]:
    """The taps whose filter is in force, with the present addresses and the newest rules of the VM's firewall."""
    by_tap = {spec.tap: spec for spec in filters}
    return frozenset(nic.tap for vm in vms for nic in vm.nics if _is_current(by_tap.get(nic.tap), vm, nic))


def _is_current(spec: InterfaceFilter | None, vm: DesiredVm, nic: DesiredNic) -> bool:
    return (
        spec is not None
        and spec.revision >= vm.firewall_revision
        and (spec.mac, spec.addresses, spec.link) == (nic.mac, nic.assigned, vm.options.link(nic.number))
        and (spec.firewall is None or spec.firewall.bridge == nic.bridge)
    )
