"""The request that starts the VMs which wait for a quorum, and its preview."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field


class WaitingVms(msgspec.Struct, frozen=True, kw_only=True):
    """The names of the VMs that wait for a quorum on the node that answers. ``risk``: what can happen if they start."""

    node: str
    vms: list[str]
    risk: str


@action(
    "GET /v1/host/waiting-vms/start",
    permission="diagnostics.read",
    summary="Show which VMs of this host wait for a quorum",
    response=WaitingVms,
)
class ShowWaitingVms(AgentRequest, frozen=True, kw_only=True):
    """The preview of `node start-waiting-vms`."""


@action(
    "POST /v1/host/waiting-vms/start",
    cli="node start-waiting-vms",
    permission="cluster.recover",
    summary="Start the VMs of this host that wait for a quorum",
    response=WaitingVms,
    destructive=True,
    preview_path="/v1/host/waiting-vms/start",
    examples=("girginosvm node start-waiting-vms --dry-run", "girginosvm node start-waiting-vms"),
)
class StartWaitingVms(AgentRequest, frozen=True, kw_only=True):
    """After a boot without a quorum, VMs on local disks wait, since they may have been recovered or moved elsewhere. If
    a VM was recovered or moved, this command makes it run twice. Run the command on the host of the VMs. The event log
    records the command when the quorum is back. VMs on replicated or shared disks keep waiting."""

    confirm: Annotated[bool, field("Confirms that none of these VMs runs on another node.")] = False
