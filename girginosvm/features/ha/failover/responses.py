"""Answers of the REST API about high availability. Times that do not apply are empty."""

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.features.ha.drill.proof_responses import Proof
from girginosvm.features.ha.failover.decision import FailoverFacts


class VmFailoverSettings(msgspec.Struct, frozen=True):
    """``held``: the VM has failed over too often."""

    vm: str
    paused: bool
    held: bool
    priority: int


class Protection(msgspec.Struct, frozen=True, kw_only=True):
    """Whether ``standby`` would take a VM over if ``node`` failed now.

    ``state``: protected, unprotected, paused, held, stopped, or degraded: the copy on ``node`` is not up to date, so
    the VM depends on ``standby``. ``messages``: all reasons against a failover. ``warnings``: what does not prevent
    one, such as a processor that allows no live migration. ``detail`` has both. ``failovers``: those of the last hour
    that count towards a hold. If it would be taken over, the VM would run ``starts_after_ms`` after the failure, and
    have its network after ``network_after_ms``; its guest then has to boot.
    In lists, the state of a stopped VM with saved memory is hibernated.
    A node that is cut off from the cluster has only two states: frozen, for a VM of its own host, and unknown.
    ``resets`` are those of a hung guest, which have a hold of their own.

    ``former_node``: where the VM was before a failover. With ``failback`` it returns there by itself.
    ``proofs`` are the results of its drills, and ``drills`` has the age of each in one line.

    ``shared_pools``: the names of its shared pools. It then has no copies, and any node can be ``standby``.
    ``protect``: the VM is to be protected. Without ``prepared``, it has got no standby node for that yet.
    """

    id: str
    vm: str
    node: str
    standby: str
    state: str
    detail: str
    messages: list[Message]
    priority: int
    failovers: int
    held_until: str
    warnings: list[Message] = []
    former_node: str = ""
    failback: bool = False
    starts_after_ms: int | None = None
    network_after_ms: int | None = None
    resets: int = 0
    resets_held_until: str = ""
    proofs: list[Proof] = []
    drills: str = ""
    shared_pools: list[str] = []
    protect: bool = False
    prepared: bool = True


class Protections(msgspec.Struct, frozen=True):
    """A page of VMs with their protection."""

    items: list[Protection]
    next: str
    applied_index: int


class Drill(msgspec.Struct, frozen=True, kw_only=True):
    """``expected_s``: from the failure until the VM is started, without the boot of its guest.
    ``expected`` also says when its network is open. ``warnings`` do not prevent the failover."""

    vm: str
    node: str
    standby: str
    would_fail_over: bool
    obstacles: list[str]
    expected_s: int | None
    expected: str = ""
    warnings: list[str] = []


class Explanation(msgspec.Struct, frozen=True, kw_only=True):
    """The decision about a VM now, the facts behind it, and the last one that was recorded. ``outdated``: the node
    that answers is cut off from the cluster, so the facts are only the last known ones."""

    vm: str
    state: str
    decision: str
    obstacles: list[str]
    last_decision: str
    last_decision_at: str
    facts: FailoverFacts
    outdated: bool = False


class RecordedDecision(msgspec.Struct, frozen=True, kw_only=True):
    """A decision while the VM's node was unreachable. ``action``: none, wait, hold or failover.

    The timeline: the last lease (``contact_at``), ``unreachable_at``, the decision (``at``), the standby node may write
    (``promoted_at``), the VM runs there (``running_at``), and its interfaces pass frames (``network_open_at``).
    """

    id: str
    vm: str
    vm_id: str
    node: str
    standby: str
    action: str
    text: str
    message: Message
    contact_at: str
    unreachable_at: str
    at: str
    promoted_at: str
    running_at: str
    network_open_at: str = ""
    facts: FailoverFacts


class RecordedDecisions(msgspec.Struct, frozen=True):
    """A page of decisions."""

    items: list[RecordedDecision]
    next: str
    applied_index: int


class HaSummary(msgspec.Struct, frozen=True, kw_only=True):
    """The settings, and how many VMs are protected now. Stopped VMs do not count as unprotected, nor do
    ``unknown_vms``, of which a node that is cut off from the cluster does not know it. These numbers are about VMs with
    a standby node, on local or shared pools. ``unreplicated_vms`` are the other running VMs: none of them is protected.
    ``waiting_vms`` of those are to be protected, and wait for a standby node.

    Within ``window_s``: the ``failovers``, the VMs whose failover was prevented (``vms_not_started``), and the longest
    time from the last contact with a host until its VM ran again. ``replace_after_s``: how long a standby node may be
    unreachable until its copies are replaced; 0: for ever. A host counts as failed after ``dead_after_ms`` of silence
    (0: after ``stale_after_s``), and its VMs get their network about ``network_after_ms`` after the failure, and never
    before ``lease_wait_ms``.
    """

    armed: bool
    switched_at: str = ""
    switched_by: str = ""
    replicated_vms: int = 0
    protected_vms: int = 0
    unprotected_vms: int = 0
    unknown_vms: int = 0
    unreplicated_vms: int = 0
    waiting_vms: int = 0
    window_s: int
    failovers: int = 0
    vms_not_started: int = 0
    longest_outage_ms: int = 0
    stale_after_s: int
    flap_threshold: int
    flap_cooldown_s: int
    max_nodes_per_min: int
    replace_after_s: int = 0
    dead_after_ms: int = 0
    lease_wait_ms: int = 0
    network_after_ms: int = 0


class CheckedCopies(msgspec.Struct, frozen=True, kw_only=True):
    """``current``: the IDs of the VMs whose copy on the node has neither failed nor fallen behind."""

    current: list[str]
