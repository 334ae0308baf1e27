"""Describes the packages of this node's host."""

from __future__ import annotations

from girginosvm.core.host.package_types import HostSoftware
from girginosvm.features.administration.host_packages.records import check_settings
from girginosvm.features.administration.host_packages.requests import (
    NodePackages,
    PackagesOfHosts,
    PackageState,
    WaitingPackage,
)
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339


async def describe_host(context: NodeContext, name: str) -> PackagesOfHosts:
    """Return the present state of this host, which the answer calls ``name``. Raises HostError."""
    settings = await context.read(check_settings)
    job = settings.due_job(context.log_clock.now_ms())
    result = await context.packages.result(job) if job else None
    software = await context.packages.observe()
    check = software.check
    host = NodePackages(
        node=name,
        state=_state(software, is_checking=bool(job) and (result is None or result.state == "running")),
        waiting=len(check.waiting) if check.at_ms else None,
        security=sum(package.is_security for package in check.waiting) if check.at_ms else None,
        checked_at=rfc3339(check.at_ms) if check.at_ms else "",
        kernel=software.running_kernel,
        default_kernel=software.default_kernel,
        newest_kernel=software.newest_kernel,
        kernel_package=software.kernel_package,
        tried_kernel=software.tried_kernel,
        drbd_module=software.drbd_module,
        reboot_for=list(software.reboot_reasons),
        old_qemu=await vms_with_old_qemu(context, software),
        problem=software.damage or check.error,
    )
    packages = [
        WaitingPackage(
            name=each.name,
            arch=each.arch,
            installed=each.installed,
            version=each.version,
            security=each.is_security,
            nodes=(name,),
            held=each.is_held,
        )
        for each in check.waiting
    ]
    return PackagesOfHosts(daily=settings.daily, hosts=[host], packages=packages)


async def vms_with_old_qemu(context: NodeContext, software: HostSoftware) -> list[str]:
    """Return the names of this node's VMs whose QEMU has been replaced. Warm standbys belong to other nodes."""
    sql = "SELECT id, name FROM vm WHERE node = ? ORDER BY id"
    names = await context.read(lambda reader: reader.mapping(sql, (context.node,)))
    return sorted(names[vm] for vm in software.vms_with_old_qemu if vm in names)


def _state(software: HostSoftware, *, is_checking: bool) -> PackageState:
    states: dict[PackageState, object] = {
        "damaged": software.damage,
        "checking": is_checking,
        "failed": software.check.error,
        "waiting": software.check.waiting,
        "needs-reboot": software.reboot_reasons,
        "unchecked": not software.check.at_ms,
    }
    return next((state for state, applies in states.items() if applies), "current")
