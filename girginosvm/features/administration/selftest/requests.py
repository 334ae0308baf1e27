"""The request to test the host of a node, and its answer."""

from typing import Literal

import msgspec

from girginosvm.core.action import AgentRequest, action

StepState = Literal["ok", "warn", "fail", "postponed", "skipped"]


class SelftestStep(msgspec.Struct, frozen=True):
    """The result of one step. ``says`` describes it in English, ``next`` what to do about a problem. A step is
    ``postponed`` if the host cannot be tested now, and ``skipped`` if the node never runs real VMs."""

    name: str
    state: StepState
    says: str
    next: str = ""


class SelftestReport(msgspec.Struct, frozen=True):
    """The steps of a test in their order. After one that did not succeed, only the deletion of the VM follows."""

    node: str
    steps: list[SelftestStep]


@action(
    "POST /v1/selftest",
    permission="selftest.run",
    summary="Test the host of this node with a small VM",
    response=SelftestReport,
)
class RunSelftest(AgentRequest, frozen=True, kw_only=True):
    """Starts a VM with an anti-spoofing filter, takes a snapshot, reverts to it, and deletes the VM. It also tries a
    worker, the scan of the disks and the update service. This takes a few seconds, needs no quorum, and changes nothing
    in the cluster. `selftest --host` also shows the denials of SELinux or AppArmor."""
