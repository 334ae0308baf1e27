"""Answers of the REST API about the failure of a node or a failure domain."""

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message

Outcome = Literal["stays-off", "hangs", "restarts", "loses-standby", "stopped"]


class VmOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """What would become of a VM.

    ``outcome``: it ``restarts`` on ``standby``, ``stays-off``, or is ``stopped`` anyway. A VM on another node
    ``loses-standby`` and keeps running, or ``hangs`` because it cannot do without that node. ``messages``: all reasons.
    The times count from the failure, are estimates, and do not include the boot of the guest.
    """

    id: str
    vm: str
    node: str
    standby: str
    outcome: Outcome
    detail: str
    messages: list[Message] = []
    starts_after_ms: int | None = None
    network_after_ms: int | None = None


class Outage(msgspec.Struct, frozen=True, kw_only=True):
    """The failure of the node or the failure domain ``name``, which has these ``nodes``.

    ``quorum``: a majority of the voters would remain. ``spare_vote``: it would survive one more failure; otherwise no
    VM stays protected. ``vms_down``: those that would stay off or hang.
    """

    kind: Literal["node", "domain"]
    name: str
    nodes: list[str]
    quorum: bool
    spare_vote: bool
    vms_down: int
    vms_restarting: int
    vms_losing_standby: int


class OutageDrill(Outage, frozen=True, kw_only=True):
    """A failure, with the outcome for each VM that it concerns; the worst ones come first."""

    outcomes: list[VmOutcome]


class Outages(msgspec.Struct, frozen=True):
    """The failure of each node and of each failure domain, the worst first. The warnings are about reserved memory."""

    items: list[Outage]
    warnings: list[Message]
    warning_texts: list[str]
