"""Requests that the agent answers itself, since they need more than the database."""

from typing import Annotated

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.monitoring.diagnostics.responses import Diagnosis, LocalVms, Quorum


@action(
    "GET /v1/quorum",
    cli="quorum",
    permission="diagnostics.read",
    summary="Show whether the cluster has a quorum, and which nodes vote",
    response=Quorum,
    examples=("girginosvm status --quorum",),
)
class ShowQuorum(AgentRequest, frozen=True, kw_only=True):
    """Without a quorum, changes are not possible, and protected VMs can freeze. This command works even without a
    quorum. It names the frozen VMs of the node, and lists what can be done on the hosts. It shows what the connected
    node sees; an observer has no connection to other observers. Exit code: 0 with a quorum, 7 without.
    """


@action(
    "GET /v1/host/vms",
    cli="vm local",
    permission="diagnostics.read",
    summary="Ask the host of this node which VMs run, are frozen or wait",
    response=LocalVms,
    examples=("girginosvm vm list --local",),
)
class ListLocalVms(AgentRequest, frozen=True, kw_only=True):
    """The answer comes from libvirt, DRBD and the leases of the connected node, and needs no quorum."""


@action(
    "GET /v1/doctor",
    cli="doctor",
    permission="diagnostics.read",
    summary="Check this node and suggest fixes",
    response=Diagnosis,
    examples=("girginosvm doctor", "girginosvm doctor -f json"),
)
class ShowDoctor(AgentRequest, frozen=True, kw_only=True):
    """Checks the connected node: quorum, Raft log, database, disks, certificates, clocks, libvirt, storage pools,
    networks, images, ports, operations, API tokens and settings. It takes a few seconds and changes nothing. Exit code:
    0 without problems, 1 with warnings, 2 with failures. The checklist of the cluster follows; it does not change the
    exit code."""

    node: Annotated[str, field("Check this node or witness instead.", max_length=63)] = ""
