"""Changes the options of a connection without a risk for DRBD 8.4.

That version replaces the HMAC of a connection at each ``net-options``. Its handshake uses the HMAC without a lock, so
the kernel can crash if both meet. DRBD 9 holds a lock during its handshake.

The handshake is a part of the state `connecting`. Such a connection is therefore dropped, which waits for the end of
its thread, and is made again with the new options. No data passes through it, so none is lost. An established
connection gets them directly after a look at its state: if it is lost meanwhile, DRBD waits for ``ping-timeout``, half
a second, before it authenticates again.
"""

from __future__ import annotations

import shlex

from girginosvm.core.host.replica_types import ReplicaSpec
from girginosvm.hypervisor.drbd import status
from girginosvm.hypervisor.drbd.resources import DRBDADM_TIMEOUT_S, Resources, check
from girginosvm.hypervisor.process import ProcessResult, run


async def set_two_primaries(resources: Resources, spec: ReplicaSpec, *, allowed: bool) -> None:
    """Allow or forbid two primaries in DRBD 8.4. A connection that is off stays off.

    A new connection has no permission to discard the data of this copy. The agent gives that again if it is needed.
    """
    vm, option = spec.vm, f"--allow-two-primaries={'yes' if allowed else 'no'}"
    shown = await run("drbdsetup", "show", vm)  # it leaves defaults out
    is_set = not shown.code and ("allow-two-primaries" in shown.out) == allowed
    if is_set and vm not in resources.owed_connections:
        return
    state = await _connection_state(spec)
    if state == "connected":
        check(spec, await resources.drbdadm(vm, "net-options", option, vm))
    elif state == "connecting" or vm in resources.owed_connections:
        resources.owed_connections.add(vm)
        with resources.renewal(vm):
            await _drop(resources, spec)
            check(spec, await resources.drbdadm(vm, "connect", option, vm))
    resources.owed_connections.discard(vm)


async def adjust(resources: Resources, spec: ReplicaSpec) -> ProcessResult:
    """Run ``drbdadm adjust`` of DRBD 8.4, but leave no ``net-options`` to it, which it would run at any moment."""
    vm = spec.vm
    planned = await resources.drbdadm(vm, "--dry-run", "adjust", vm)
    change = next((line for line in planned.out.splitlines() if line.split()[1:2] == ["net-options"]), "")
    if change and await _connection_state(spec) != "connected":
        with resources.renewal(vm):
            await _drop(resources, spec)
            return await resources.drbdadm(vm, "adjust", vm)  # it makes the connection again
    if change:
        check(spec, await run("drbdsetup", *shlex.split(change)[1:], timeout_s=DRBDADM_TIMEOUT_S))
    return await resources.drbdadm(vm, "adjust", vm)


async def _connection_state(spec: ReplicaSpec) -> str:
    """Return the state as in ``ObservedPeer``. A list of all resources could be too old when it is complete."""
    result = await run("drbdsetup", "events2", "--now", spec.vm)
    check(spec, result)
    resource = status.parse_status(result.out).get(spec.vm)
    return status.describe(spec, resource).connection if resource else "off"


async def _drop(resources: Resources, spec: ReplicaSpec) -> None:
    """Drop a connection that was not established a moment ago.

    If it is by now, both hosts see a lost connection. Without ``--force``, one would write on without the other.
    """
    result = await resources.drbdadm(spec.vm, "disconnect", "--force", spec.vm)
    if result.code and await _connection_state(spec) != "off":  # it also fails when there is no connection
        check(spec, result)
