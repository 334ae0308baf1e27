"""Build the answer of `quorum`: whether changes are possible through this node, and what to do while they are not.

The criterion is recent contact with a leader, not the number of open connections: a stopped process keeps its
connections. `quorum`, `status`, the doctor and the panel all use ``read_only_reason`` and ``ClusterView``,
so that they agree at every moment.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from typing import Final

from girginosvm.daemon.cluster.snapshot import ClusterSnapshot, is_isolated_observer
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.monitoring.diagnostics.messages import CheckMessage
from girginosvm.features.monitoring.diagnostics.responses import ManualStep, Quorum, QuorumMember
from girginosvm.raft.status import Status

_CONNECT_TIMEOUT_S: Final = 1.0


async def collect_quorum(snapshot: ClusterSnapshot, *, vm_counts: Mapping[str, int] | None, libvirt_uri: str) -> Quorum:
    """Check which APIs accept connections, and build the answer. Takes at most about a second.

    ``libvirt_uri``: empty for a node without VMs.
    """
    api_reachable = await _probe_apis({row.id: row.api for row in snapshot.view.rows if row.id != snapshot.view.node})
    return build_quorum(snapshot, api_reachable=api_reachable, vm_counts=vm_counts, libvirt_uri=libvirt_uri)


def build_quorum(
    snapshot: ClusterSnapshot,
    *,
    api_reachable: Mapping[str, bool] | None = None,
    vm_counts: Mapping[str, int] | None = None,
    libvirt_uri: str = "",
) -> Quorum:
    """Build the answer. ``api_reachable``: by member id, for members that were checked. ``vm_counts``: by member id,
    for members with VMs; None if they are unknown. Pure."""
    view, status = snapshot.view, snapshot.status
    reason = read_only_reason(snapshot)
    spare = 0 if reason else max(0, view.tolerated_failures)
    message = reason or _writable_message(view, spare)
    if snapshot.notice and not reason:  # with two clusters, a majority does not mean that this is the right one
        message = CheckMessage("quorum.notice", {"why": snapshot.notice})
    return Quorum(
        quorum=reason is None,
        says=message.text,
        code=message.code,
        values=message.values,
        node=snapshot.addresses.name,
        leader=view.name_of(view.leader),
        leader_age_ms=view.leader_silent_ms,
        term=status.term if status else 0,
        last_index=status.last_index if status else 0,
        applied_index=status.applied_index if status else 0,
        voters=len(view.quorum_voters),
        voters_reached=len(view.reachable_voters),
        may_fail=spare,
        members=[_describe_member(row, view, api_reachable or {}, vm_counts) for row in view.rows],
        by_hand=manual_steps(snapshot, libvirt_uri) if reason else [],
    )


def read_only_reason(snapshot: ClusterSnapshot) -> CheckMessage | None:
    """Why no change is possible through this node; None if changes are possible."""
    status, view = snapshot.status, snapshot.view
    if status is None:
        return CheckMessage("quorum.away", {"why": snapshot.raft_error.rstrip(".")})
    if status.halt_reason:
        if snapshot.notice:  # it stopped because it was removed
            return CheckMessage("quorum.notice", {"why": snapshot.notice})
        return CheckMessage("quorum.halted", {"why": status.halt_reason})
    if status.snapshot_wait_reason:
        return CheckMessage("quorum.lacking", {"why": status.snapshot_wait_reason})
    disk_error = CheckMessage("quorum.trouble", {"why": status.disk_error}) if status.disk_error else None
    if not (status.voters or status.latest_voters):
        return disk_error
    if view.leader and not view.is_leader:  # a leader without a majority steps down
        return None
    if view.leader and view.tolerated_failures >= 0:
        return disk_error
    if snapshot.notice:
        return CheckMessage("quorum.notice", {"why": snapshot.notice})
    total, reachable = len(view.quorum_voters), len(view.reachable_voters)
    if view.tolerated_failures >= 0:
        return _leaderless_message(status, {"here": reachable, "voters": total})
    missing = ", ".join(sorted(view.name_of(member) for member in view.quorum_voters - view.reachable))
    if is_isolated_observer(status):
        return CheckMessage("quorum.cut-off", {"names": missing})
    return CheckMessage("quorum.lost", {"need": view.majority, "voters": total, "here": reachable, "names": missing})


def _leaderless_message(status: Status, values: dict[str, str | int]) -> CheckMessage:
    if status.leader_silent_ms is None:
        return CheckMessage("quorum.never-led", values)
    return CheckMessage("quorum.unled", values | {"seconds": round(status.leader_silent_ms / 1000)})


def _writable_message(view: ClusterView, spare: int) -> CheckMessage:
    leader, total = view.name_of(view.leader), len(view.quorum_voters)
    if total < 2:
        is_only_voter = view.node in view.quorum_voters
        return CheckMessage("quorum.only-here") if is_only_voter else CheckMessage("quorum.only", {"leader": leader})
    values: dict[str, str | int] = {"leader": leader, "here": len(view.reachable_voters), "voters": total}
    if view.tolerated_failures < 0:
        return CheckMessage("quorum.from-afar", values)
    if spare:
        return CheckMessage("quorum.leads", values | {"spare": spare})
    if total == 2:
        return CheckMessage("quorum.leads-two", {"leader": leader})
    return CheckMessage("quorum.leads-none", values)


def _describe_member(
    row: MemberRow, view: ClusterView, api_reachable: Mapping[str, bool], vm_counts: Mapping[str, int] | None
) -> QuorumMember:
    is_local = row.id == view.node
    silent_ms = view.leader_silent_ms if row.id == view.leader else view.silent_ms.get(row.id)
    return QuorumMember(
        name=row.name,
        role=_role_of(row, view),
        address=row.address,
        reached=view.is_reachable(row.id),
        vms=None if vm_counts is None else vm_counts.get(row.id, 0),
        panel=True if is_local else api_reachable.get(row.id),
        api=row.api,
        lag=view.lag.get(row.id),
        heard_ms=0 if is_local else silent_ms,
        witness=row.witness,
        drained=row.drained,
        here=is_local,
        id=row.id,
    )


def _role_of(row: MemberRow, view: ClusterView) -> str:
    if row.id == view.leader:
        return "leader"
    if row.id in view.quorum_voters:
        return "voter"
    if row.id in view.nominated:
        return "nominated"
    return "joining" if row.state == "joining" else "observer"


def manual_steps(snapshot: ClusterSnapshot, libvirt_uri: str) -> list[ManualStep]:
    """What an operator can do while no change is possible, the least invasive step first."""
    view, status, steps = snapshot.view, snapshot.status, []
    if status is None or (status.halt_reason and not snapshot.notice):
        steps.append(
            ManualStep("journalctl -u girginosvm-raft -n 50", "shows why the Raft service of this node does not work")
        )
        steps.append(ManualStep("systemctl restart girginosvm-raft", "restarts it; that stops no VM"))
    # A notice says itself what to do: the others would not take this node back, whichever of them are started.
    unreachable = [row for row in view.rows if row.id in view.quorum_voters - view.reachable and not snapshot.notice]
    if unreachable:
        steps += _restart_steps(unreachable)
    if libvirt_uri:
        steps += _virsh_steps(libvirt_uri)
    if unreachable and status is not None and is_isolated_observer(status):
        steps.append(
            ManualStep(
                "girginosvm cluster join --center https://NODE:1996 --token TOKEN --confirm",
                "only if the cluster works and those nodes were replaced while this one was off. First, on a node of "
                f"the cluster: girginosvm cluster remove {snapshot.addresses.name} --lost, then girginosvm "
                "cluster token create",
            )
        )
    elif unreachable and len(unreachable) * 2 >= len(status.voters if status else ()):
        steps.append(
            ManualStep(
                "girginosvm cluster recover",
                "only if these nodes are lost for good: shows how to recover with this node alone, and changes nothing",
            )
        )
    return steps


def _restart_steps(unreachable: list[MemberRow]) -> list[ManualStep]:
    names = ", ".join(row.name for row in unreachable)
    hosts = sorted({row.address.rpartition(":")[0].strip("[]") for row in unreachable if row.address})
    return [
        ManualStep(
            "systemctl start girginosvm-raft girginosvm",
            f"on {names}: a majority of the voting nodes has to run and to be reachable on the Raft port",
        ),
        *(ManualStep(f"ping -c 3 {host}", "checks whether the host is reachable") for host in hosts),
    ]


def _virsh_steps(libvirt_uri: str) -> list[ManualStep]:
    virsh = f"virsh -c {libvirt_uri}"
    return [
        ManualStep(f"{virsh} list --all", "shows the VMs of this node, also frozen ones as running"),
        ManualStep(f"{virsh} reboot NAME-12345678", "reboots a VM; use the name from that list"),
        ManualStep(
            f"systemctl stop girginosvm && {virsh} shutdown NAME-12345678",
            "shuts down a VM; while girginosvm runs, it would start the VM again",
        ),
    ]


async def _probe_apis(addresses: Mapping[str, str]) -> dict[str, bool]:
    answers = await asyncio.gather(*(_accepts_tcp(address) for address in addresses.values()))
    return dict(zip(addresses, answers, strict=True))


async def _accepts_tcp(address: str) -> bool:
    """Whether a TCP connection to IP:port opens within a second. It proves the network and the port, nothing more."""
    host, _, port = address.rpartition(":")
    try:
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            _, writer = await asyncio.open_connection(host.strip("[]"), int(port))
    except OSError, TimeoutError, ValueError:
        return False
    writer.close()
    with contextlib.suppress(OSError, TimeoutError):  # it was accepted, however it ends
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            await writer.wait_closed()
    return True
