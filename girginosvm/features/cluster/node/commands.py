"""With these commands a node reports about itself, and users cordon it, maintain it and set its failure domain."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden, WrongNode
from girginosvm.core.fields import Name, NameOrId, ReportNumber, field
from girginosvm.core.host.host_types import HostFacts
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import legacy
from girginosvm.features.cluster.node.capabilities import NodeCapabilities, store_capabilities
from girginosvm.features.cluster.node.failure_domains import choose_domain, follow_place
from girginosvm.features.cluster.node.records import cordons_of, find_node
from girginosvm.features.cluster.node.service import (
    cordon,
    get_node,
    has_other_node,
    move_vms_away,
    record_release,
    reject_stale_report,
    require_own_node,
    uncordon,
)
from girginosvm.features.cluster.node.tags import NodeTag, store_tags, tags_of
from girginosvm.features.shared.host_turns import require_no_turn
from girginosvm.features.shared.needed_copies import require_no_needed_copy
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@action(
    "POST /v1/nodes/report",
    permission="node.report",
    summary="Report the hardware and software of a node",
    audit="report the facts of node {name}",
    response=dict[str, str],
    levels=(1, 2, 4, 5),
)
class ReportNode(Command, frozen=True, kw_only=True):
    """Each node reports this for itself: at its start, after a change, and as a heartbeat."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    name: Annotated[Name, field("Name of the node.")]
    facts: Annotated[HostFacts, field("Hardware and software of the host.")]
    reserve_bytes: Annotated[int, field("Memory that is reserved for the host.", ge=0)] = 0
    sequence: ReportNumber = 0
    capabilities: Annotated[NodeCapabilities | None, field("NUMA nodes and settings for VDS plans.", since=2)] = None
    has_lost_kvm: Annotated[bool, field("KVM no longer works, and the node does not emulate VMs.", since=3)] = False
    drbd_version: Annotated[int, field("Major version of DRBD; 0 if the host has none.", ge=0, le=99, since=4)] = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        require_own_node(tx, self.node)
        reject_stale_report(tx, self.node, "node", self.sequence)
        before = find_node(tx, self.node)
        other = tx.value("SELECT id FROM node WHERE name = ?", (self.name,))
        if other is not None and other != self.node:
            raise Conflict(
                "node-name-taken",
                phrase("another node ({other}) already has the name {name}", other=other, name=self.name),
            )
        tx.execute("DELETE FROM node WHERE id = ?", (self.node,))
        facts = self.facts
        tx.insert(
            "node",
            id=self.node,
            created_index=before.created_index if before else tx.index,
            name=self.name,
            hostname=facts.hostname,
            cpus=facts.cpus,
            cpu_model=facts.cpu_model,
            memory_bytes=facts.memory_bytes,
            reserve_bytes=self.reserve_bytes,
            kernel=facts.kernel,
            os=facts.os,
            libvirt=facts.libvirt,
            qemu=facts.qemu,
            acceleration=facts.acceleration.value,
            acceleration_reason=facts.acceleration_reason,
            firmwares=msgspec.json.encode(facts.firmwares).decode(),
            addresses=msgspec.json.encode(facts.addresses).decode(),
            reported_at_ms=tx.log_time_ms,
        )
        if self.capabilities is not None:
            store_capabilities(tx, self.node, self.capabilities)
        if before is None:
            tx.event(
                "node.added",
                "node",
                self.node,
                event_text("node.added", name=self.name, acceleration=facts.acceleration.value),
            )
        if before is None or before.name != self.name:
            follow_place(tx, self.node, self.name, before.name if before else self.name)
        self._record_kvm(tx)
        self._record_drbd(tx)
        return {"node": self.node}

    @since(version=4)
    def _record_drbd(self, tx: Tx) -> None:
        tx.execute("DELETE FROM node_drbd WHERE node = ? AND version <> ?", (self.node, self.drbd_version))
        if self.drbd_version:
            tx.execute("INSERT OR IGNORE INTO node_drbd VALUES (?, ?)", (self.node, self.drbd_version))

    @since(version=3)
    def _record_kvm(self, tx: Tx) -> None:
        """Store whether the node has lost KVM, and write an event if that has changed."""
        if not self.has_lost_kvm:
            if tx.execute("DELETE FROM node_without_kvm WHERE node = ?", (self.node,)):
                tx.event("node.kvm-back", "node", self.node, event_text("node.kvm-back", name=self.name))
        elif not tx.one("SELECT 1 FROM node_without_kvm WHERE node = ?", (self.node,)):
            tx.insert("node_without_kvm", node=self.node)
            tx.event("node.kvm-lost", "node", self.node, event_text("node.kvm-lost", name=self.name))


@action(
    "POST /v1/nodes/release",
    permission="node.report",
    summary="Report the release of a node",
    audit="node {node} runs release {release}",
    response=dict[str, str],
)
class ReportRelease(Command, frozen=True, kw_only=True):
    """Each node reports this for itself, at its start and every few hours. The cluster's feature level is raised once
    all nodes support a higher one."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    release: Annotated[str, field("Release that the node runs.", min_length=1, max_length=64)]
    level: Annotated[int, field("Highest feature level that the node supports.", ge=1, le=1_000_000)]
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        require_own_node(tx, self.node)
        reject_stale_report(tx, self.node, "release", self.sequence)
        _require_not_removed(tx, self.node)
        record_release(tx, self.node, self.release, self.level)
        return {"node": self.node}


@action(
    "POST /v1/nodes/confirm",
    permission="node.report",
    summary="Confirm that a node has all earlier entries of the log",
    audit="confirm the database of node {node}",
    response=dict[str, str],
    levels=(5,),
)
class ConfirmNode(Command, frozen=True, kw_only=True):
    """Changes nothing. A node sends it before it starts a guest, opens an address or destroys data."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        require_own_node(tx, self.node)
        _require_not_removed(tx, self.node)
        return {"node": self.node}


def _require_not_removed(tx: Tx, node: str) -> None:
    if tx.one("SELECT 1 FROM member_gone WHERE id = ?", (node,)):
        raise Forbidden("member-gone", phrase("node {node} was removed from this cluster", node=node))


Node = Annotated[NameOrId, field("Node.", resource="node")]


class CordonState(msgspec.Struct, frozen=True):
    """The node, and the reasons why it still gets no new VMs: ``person`` (cordoned by a user), ``maintenance``,
    ``drain``, or ``shutdown`` (of its host)."""

    node: str
    closed_by: list[str]


def _cordon_state(tx: Tx, node: str) -> CordonState:
    return CordonState(node, [held.holder for held in cordons_of(tx, node)])


@action(
    "POST /v1/nodes/away",
    permission="node.report",
    summary="Report whether a node is reachable",
    audit="node {node} is unreachable: {away}",
    response=dict[str, str],
    name="ReportAway",
)
class ReportReachability(Command, frozen=True, kw_only=True):
    """The leader reports this. An unreachable node gets no new VMs; the VMs on it are not changed."""

    node: Annotated[str, field("Member ID of the node.", max_length=64)]
    away: Annotated[bool, field("The node is unreachable.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_node(tx, self.node)
        if self.away and tx.node == self.node:
            raise WrongNode("not-your-row", phrase("node {node} said of itself that it is away", node=tx.node))
        before = tx.one("SELECT since_ms FROM node_away WHERE node = ?", (self.node,))
        if self.away and before is None:
            tx.insert("node_away", node=self.node, since_ms=tx.log_time_ms)
            tx.event("node.away", "node", self.node, event_text("node.away", name=row.name))
        elif not self.away and before is not None:
            tx.execute("DELETE FROM node_away WHERE node = ?", (self.node,))
            tx.event("node.back", "node", self.node, event_text("node.back", name=row.name))
            _record_return(tx, self.node)
        return {"node": self.node}


@since(level=5)
def _record_return(tx: Tx, node: str) -> None:
    tx.execute("INSERT OR REPLACE INTO node_return VALUES (?, ?)", (node, tx.log_time_ms))


@action(
    "POST /v1/nodes/{node}/cordon",
    cli="node cordon",
    permission="node.cordon",
    summary="Place no new VMs on a node",
    audit="cordon node {node}",
    response=CordonState,
    examples=("girginosvm node maintenance on --cordon h2 --why disks",),
)
class CordonNode(Command, frozen=True, kw_only=True):
    """The VMs on the node stay there and keep running. `node maintenance off --cordon` allows new VMs again."""

    node: Node

    def apply(self, tx: Tx) -> CordonState:
        row = get_node(tx, self.node)
        if cordon(tx, self.node, "person"):
            tx.event("node.cordoned", "node", self.node, event_text("node.cordoned", name=row.name))
        return _cordon_state(tx, self.node)


@action(
    "POST /v1/nodes/{node}/uncordon",
    cli="node uncordon",
    permission="node.cordon",
    summary="Allow new VMs on a node again",
    audit="uncordon node {node}",
    response=CordonState,
)
class UncordonNode(Command, frozen=True, kw_only=True):
    """During maintenance or a drain, the node gets new VMs only after the maintenance or the drain has ended, too."""

    node: Node

    def apply(self, tx: Tx) -> CordonState:
        row = get_node(tx, self.node)
        if uncordon(tx, self.node, "person"):
            tx.event("node.uncordoned", "node", self.node, event_text("node.uncordoned", name=row.name))
        return _cordon_state(tx, self.node)


class MaintenanceState(msgspec.Struct, frozen=True):
    """The node and the VMs on it: their number, the first 100 names, and a text on what happens to them."""

    node: str
    vms: int
    names: list[str]
    detail: str


@action(
    "POST /v1/nodes/{node}/maintenance",
    cli="node maintenance on",
    permission="node.maintain",
    summary="Start maintenance of a node: its VMs move away, and it gets no new ones",
    audit="start maintenance of node {node}",
    response=MaintenanceState,
    levels=(1, 2),
    examples=("girginosvm node maintenance on h2 --why firmware",),
)
class BeginMaintenance(Command, frozen=True, kw_only=True):
    """Its VMs move to other nodes, a few at a time, and return after the maintenance. `node maintenance status` shows
    which are still there, and why."""

    node: Node
    keep_vms: Annotated[bool, field("Leave the VMs on the node. They stop when you shut down the host.", since=2)] = (
        False
    )

    def apply(self, tx: Tx) -> MaintenanceState:
        row = get_node(tx, self.node)
        require_no_turn(tx, self.node)
        if not self.keep_vms:
            require_no_needed_copy(tx, self.node, row.name)
        if cordon(tx, self.node, "maintenance"):
            tx.event("node.maintenance-begun", "node", self.node, event_text("node.maintenance-begun", name=row.name))
        count = tx.value("SELECT vms FROM node_load WHERE node = ?", (self.node,)) or 0
        names = tx.column("SELECT name FROM vm WHERE node = ? ORDER BY name, id LIMIT 100", (self.node,))
        few_names = ", ".join(names[:5]) + (f" and {count - 5} more" if count > 5 else "")
        return MaintenanceState(self.node, count, names, self._move_or_leave_vms(tx, row.name, count, few_names))

    @since(version=2, before=legacy.leave_vms)
    def _move_or_leave_vms(self, tx: Tx, name: str, count: int, few_names: str) -> str:
        """Decide whether the VMs move to other nodes, and return a sentence that says what happens to them."""
        moves = not self.keep_vms and has_other_node(tx, self.node)
        move_vms_away(tx, self.node, "maintenance", moves=moves)
        if not count:
            return f"node {name} has no VMs"
        if moves:
            return (
                f"{_moving_vms(tx)} on node {name} move to other nodes; to follow it: girginosvm node evacuation {name}"
            )
        return f"the VMs on node {name} are not migrated, and stop when you shut it down: {few_names}"


@since(level=3, before=legacy.moving_vms)
def _moving_vms(tx: Tx) -> str:
    return "the VMs"


@action(
    "DELETE /v1/nodes/{node}/maintenance",
    cli="node maintenance off",
    permission="node.maintain",
    summary="End maintenance of a node",
    audit="end maintenance of node {node}",
    response=CordonState,
)
class EndMaintenance(Command, frozen=True, kw_only=True):
    """The node gets new VMs again, unless a user has cordoned it or it is drained. The VMs that have moved away because
    of the maintenance return, unless a user has moved them since."""

    node: Node

    def apply(self, tx: Tx) -> CordonState:
        row = get_node(tx, self.node)
        require_no_turn(tx, self.node)
        if uncordon(tx, self.node, "maintenance"):
            tx.event("node.maintenance-ended", "node", self.node, event_text("node.maintenance-ended", name=row.name))
        return _cordon_state(tx, self.node)


@action(
    "POST /v1/nodes/{node}/domain",
    cli="node domain",
    permission="node.locate",
    summary="Set the failure domain of a node: a rack, a room, a power feed",
    audit="set the failure domain of node {node} to {domain}",
    response=dict[str, str],
    examples=("girginosvm node set h2 --domain rack1",),
    name="SetDomain",
)
class SetFailureDomain(Command, frozen=True, kw_only=True):
    """Nodes in one failure domain can fail together. VMs of an anti-affinity group and the voting nodes are spread over
    failure domains."""

    node: Node
    domain: Annotated[
        str,
        field(
            "Name of the failure domain; empty: that of its rack, or none.",
            pattern=r"^([A-Za-z0-9][A-Za-z0-9_.:/-]{0,62})?$",
            pattern_help="letters, digits and _ . : / -, beginning with a letter or digit, at most 63 characters",
        ),
    ]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_node(tx, self.node)
        return {"node": self.node, "domain": choose_domain(tx, self.node, row.name, self.domain)}


class NodeTags(msgspec.Struct, frozen=True):
    """A node and its tags."""

    node: str
    tags: tuple[str, ...]


@action(
    "POST /v1/nodes/{node}/tags",
    cli="node tags",
    permission="node.locate",
    summary="Set the tags of a node, which plans can name as locations",
    audit="set the tags of node {node}",
    response=NodeTags,
    levels=(4,),
    examples=("girginosvm node set h2 --tag istanbul,nvme",),
)
class SetNodeTags(Command, frozen=True, kw_only=True):
    """The given tags replace the node's present tags. No VM is moved. Tenants see only the tags that are locations of
    their plans or VMs."""

    node: Node
    tags: Annotated[
        tuple[NodeTag, ...],
        field('Tags of the node; "": none.', max_length=32, flag="tag", separated=True, unique=True),
    ]

    def apply(self, tx: Tx) -> NodeTags:
        row = get_node(tx, self.node)
        store_tags(tx, row.id, self.tags)
        tags = tags_of(tx, row.id)
        text = event_text("node.tagged" if tags else "node.tagged.none", name=row.name, tags=", ".join(tags))
        tx.event("node.tagged", "node", row.id, text)
        return NodeTags(row.id, tags)
