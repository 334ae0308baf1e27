"""Sets who writes to a DRBD resource: its primaries, and whether a primary may write without the other copy.

With DRBD 9, a host that has fencing on and allows two primaries must not connect again by itself. A mere flush lets
the second primary's copy count as the newer one. DRBD would then complete the suspended writes of the first primary,
and overwrite them with old blocks. So that host has a random secret while it has both options: its connection stays,
but a new handshake fails.
"""

from __future__ import annotations

import secrets
from typing import Final, NamedTuple

from girginosvm.core.host.replica_types import ReplicaSpec
from girginosvm.hypervisor.drbd import config, kernel_module, net_options, status
from girginosvm.hypervisor.drbd.resources import DRBDADM_TIMEOUT_S, Resources, check
from girginosvm.hypervisor.process import run

_NO_DISK: Final = "Failure: (138)"  # an answer of the kernel


async def promote(resources: Resources, vm: str, *, force: bool = False) -> None:
    """Become the primary. A guest may be waiting, so this runs one program where the kernel needs one request."""
    applied, options = resources.applied(vm), ["--force"] if force else []
    has_one_role = kernel_module.loaded_version() >= 9
    if applied is None or not (has_one_role or (applied.complete and len(applied.spec.disks) == 1)):
        await _promote_each_disk(resources, vm, options)
        return
    target = vm if has_one_role else str(applied.spec.disks[0].minor)
    result = await run("drbdsetup", "primary", target, *options, timeout_s=DRBDADM_TIMEOUT_S)
    if result.code:
        spec, _ = await resources.require(vm)
        check(spec, result)


async def _promote_each_disk(resources: Resources, vm: str, options: list[str]) -> None:
    """Promote all disks or none with DRBD 8.4, where each has a role of its own."""
    spec, resource = await resources.require(vm)
    # Also when this host is primary, since a crash may have come between two disks.
    result = await resources.drbdadm(vm, "primary", *options, vm)
    if result.code and not status.describe(spec, resource).primary:
        await resources.drbdadm(vm, "secondary", vm)
    check(spec, result)


async def demote(resources: Resources, vm: str) -> None:
    """Become a secondary."""
    spec, _ = await resources.require(vm)
    check(spec, await resources.drbdadm(vm, "secondary", vm))


async def allow_two_primaries(resources: Resources, vm: str, *, allowed: bool) -> None:
    """Allow or forbid two primaries."""
    spec, resource = await resources.require(vm)
    connections = {peer.connection for peer in status.describe(spec, resource).peers}
    if not connections:
        return
    if kernel_module.loaded_version() < 9:
        await net_options.set_two_primaries(resources, spec, allowed=allowed)
        return
    # A change would wait for the end of a handshake.
    if "connecting" in connections:
        present = await _read_options(spec)
        if present.allows_two_primaries == allowed and (allowed or not present.has_random_secret):
            return
    option = f"--allow-two-primaries={'yes' if allowed else 'no'}"
    if allowed and resources.has_fencing(vm):
        for target in _net_options_commands(spec):
            check(spec, await run("drbdsetup", *target, option, _random_secret_option(), timeout_s=DRBDADM_TIMEOUT_S))
    else:  # drbdadm also sets the secret of the resource file
        check(spec, await resources.drbdadm(vm, "net-options", option, vm))


class _Options(NamedTuple):
    allows_two_primaries: bool  # a connected host also changes this option for the other one
    has_random_secret: bool


async def _read_options(spec: ReplicaSpec) -> _Options:
    shown = await run("drbdsetup", "show", spec.vm)  # it leaves defaults out
    check(spec, shown)
    return _Options("allow-two-primaries" in shown.out, f'"{spec.secret}"' not in shown.out)


def _net_options_commands(spec: ReplicaSpec) -> list[list[str]]:
    return [["net-options", spec.vm, str(node.number)] for node in spec.nodes if node.id != spec.node]


def _random_secret_option() -> str:
    return f"--shared-secret={secrets.token_hex(24)}"


async def set_fencing(resources: Resources, vm: str, *, enabled: bool) -> None:
    """Switch fencing on or off. The resource file has the option too, so that ``drbdadm adjust`` keeps it."""
    spec, _ = await resources.require(vm)
    version = kernel_module.loaded_version()
    if enabled:
        kernel_module.require_safe_for_failover()
    resources.replace(vm, "fencing", b"")
    await resources.write_config(spec, version, fencing=enabled)
    present = await _read_options(spec) if version >= 9 else _Options(False, False)
    if version >= 9:
        secret = [_random_secret_option()] if enabled and present.allows_two_primaries else []
        targets = [[*command, *secret] for command in _net_options_commands(spec)]
    else:
        targets = [["disk-options", str(disk.minor)] for disk in spec.disks]
    for target in targets:
        policy = config.FENCING if enabled else config.NO_FENCING
        result = await run("drbdsetup", *target, f"--fencing={policy}")
        # DRBD 8.4 keeps this option with the disk. A detached one gets it from the file when it is attached.
        if _NO_DISK not in (result.err or result.out):
            check(spec, result)
    if present.has_random_secret and not enabled:
        await resume_writes(resources, vm)  # they may have been suspended since the caller has resumed them
        for command in _net_options_commands(spec):
            check(spec, await run("drbdsetup", *command, f"--shared-secret={spec.secret}"))
    if not enabled:
        resources.path(vm, "fencing").unlink()


async def resume_writes(resources: Resources, vm: str) -> None:
    """Complete the writes that fencing has suspended."""
    spec, resource = await resources.require(vm)
    for disk in spec.disks if status.describe(spec, resource).suspended else ():
        check(spec, await run("drbdsetup", "resume-io", str(disk.minor)))
