"""With these commands a member reports its addresses, and users drain it or set its leader preference.

Nodes propose the commands with the permission ``membership.report`` about themselves.
"""

from __future__ import annotations

from typing import Annotated, Any

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden, NotFound, SafetyCheckFailed
from girginosvm.core.fields import Name, ReportNumber, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership import leader_preference, service
from girginosvm.features.cluster.membership.records import MemberRow, find_member
from girginosvm.features.cluster.membership.responses import DrainResult, LeaderPreferenceResult
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.needed_copies import require_no_needed_copy
from girginosvm.state.tx import Tx

MemberId = Annotated[str, field("Member ID of the node.", min_length=36, max_length=36)]
HostPort = Annotated[
    str,
    field(
        "IP address and port of the node.",
        pattern=r"^(\d{1,3}(\.\d{1,3}){3}|\[[0-9a-f:]+\]):\d{1,5}$",
        pattern_help="an IP address and port such as 192.0.2.1:1995 or [2001:db8::1]:1995",
        max_length=64,
    ),
]
NodeRef = Annotated[str, field("Node. Default: the connected node.", resource="member", max_length=63)]
Release = Annotated[str, field("Release that the node runs.", max_length=64)]
Level = Annotated[int, field("Highest feature level that the node supports.", ge=1, le=1_000_000)]
Answer = dict[str, Any]


class _StoredMember(MemberRow, frozen=True, kw_only=True):
    created_index: int
    at_ms: int


@action(
    "POST /v1/membership/describe",
    permission="membership.report",
    summary="Report a member's name and addresses",
    audit="report the addresses of node {name}",
    response=Answer,
    name="DescribeMember",
)
class ReportMember(Command, frozen=True, kw_only=True):
    """Each node reports this for itself: when its cluster is created, after it has joined, and after a change."""

    member: MemberId
    name: Name
    address: HostPort
    api: HostPort
    witness: Annotated[bool, field("The node is a witness: it votes and runs no VMs.")] = False
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> Answer:
        nodes.require_own_node(tx, self.member)
        service.check_addresses(self.address, self.api)
        nodes.reject_stale_report(tx, self.member, "member", self.sequence)
        if tx.one("SELECT 1 FROM member_gone WHERE id = ?", (self.member,)):
            raise Forbidden("member-gone", phrase("node {name} was removed from this cluster", name=self.name))
        row = tx.load_one(_StoredMember, "SELECT * FROM member WHERE id = ?", (self.member,))
        other = tx.value(
            "SELECT name FROM member WHERE id <> ? AND (name = ? OR address = ?) ORDER BY id",
            (self.member, self.name, self.address),
        )
        if other is not None:
            raise Conflict(
                "member-same",
                phrase(
                    "node {other} of the cluster already has the name {name} or the address {address}",
                    other=other,
                    name=self.name,
                    address=self.address,
                ),
            )
        tx.execute("DELETE FROM member WHERE id = ?", (self.member,))
        tx.insert(
            "member",
            id=self.member,
            created_index=row.created_index if row else tx.index,
            name=self.name,
            address=self.address,
            api=self.api,
            state="member",
            witness=int(self.witness),
            at_ms=row.at_ms if row else tx.log_time_ms,
            drained=int(row.drained) if row else 0,
            lead=row.lead if row else "",
        )
        if row is None or row.state == "joining":
            tx.event("membership.joined", "membership", self.member, event_text("membership.joined", name=self.name))
        return {"member": self.member}


@action(
    "POST /v1/membership/drain",
    cli="membership drain",
    permission="membership.drain",
    summary="Prepare a node for shutdown: move its VMs, its vote and the leader role to other nodes",
    audit="drain node {node}",
    response=DrainResult,
    levels=(1, 2),
    positionals=("node",),
    examples=("girginosvm node maintenance on --drain", "girginosvm node maintenance on --drain n3"),
)
class DrainMember(Command, frozen=True, kw_only=True):
    """Its VMs move to other nodes, a few at a time, and return after `node maintenance off --drain`. `node maintenance
    status` shows which are still there, and why. Until then the node stays a member and gets no new VMs."""

    node: NodeRef = ""
    keep_vms: Annotated[bool, field("Leave the VMs on the node. They stop when you shut down the host.", since=2)] = (
        False
    )

    def apply(self, tx: Tx) -> DrainResult:
        row = _select_member(tx, self.node)
        if not tx.one("SELECT 1 FROM member WHERE id <> ? AND drained = 0 AND state = 'member' LIMIT 1", (self.node,)):
            raise SafetyCheckFailed(
                "last-member",
                phrase("cannot drain node {name}: no other node is left that could take over its vote", name=row.name),
                hint=phrase("girginosvm node maintenance off --drain NODE, for a drained node that keeps running"),
            )
        if not self.keep_vms:
            require_no_needed_copy(tx, self.node, row.name)
        if not row.drained:
            tx.execute("UPDATE member SET drained = 1 WHERE id = ?", (self.node,))
            nodes.cordon(tx, self.node, "drain")
            tx.event("membership.drained", "membership", self.node, event_text("membership.drained", name=row.name))
        nodes.move_vms_away(tx, self.node, "drain", moves=not self.keep_vms)
        return DrainResult(row.name, nodes.vm_names_on(tx, self.node))


@action(
    "POST /v1/membership/undrain",
    cli="membership undrain",
    permission="membership.drain",
    summary="Undo a drain: the node may vote and lead again",
    audit="undo the drain of node {node}",
    response=DrainResult,
    positionals=("node",),
)
class UndrainMember(Command, frozen=True, kw_only=True):
    """The node also gets new VMs again. The cluster chooses its voting nodes itself, so the node may stay without a
    vote."""

    node: NodeRef = ""

    def apply(self, tx: Tx) -> DrainResult:
        row = _select_member(tx, self.node)
        if row.drained:
            tx.execute("UPDATE member SET drained = 0 WHERE id = ?", (self.node,))
            nodes.uncordon(tx, self.node, "drain")
            tx.event("membership.undrained", "membership", self.node, event_text("membership.undrained", name=row.name))
        return DrainResult(row.name, nodes.vm_names_on(tx, self.node))


@action(
    "POST /v1/membership/lead",
    cli="membership lead",
    permission="membership.lead",
    summary="Set whether a node is preferred as leader",
    audit="set the leader preference of node {node} to {order}",
    response=LeaderPreferenceResult,
    positionals=("node",),
    examples=("girginosvm node set n1 --leader first",),
    name="OrderLead",
)
class SetLeaderPreference(Command, frozen=True, kw_only=True):
    """Only a voting node can lead. A node with the preference ``last`` leads only when no other node can. The leader
    changes at once, without failed requests."""

    node: NodeRef = ""
    order: Annotated[
        leader_preference.LeaderPreference,
        field("Leader preference. Default: last for a witness, any for other nodes."),
    ]

    def apply(self, tx: Tx) -> LeaderPreferenceResult:
        row = _select_member(tx, self.node)
        if row.lead != self.order:
            tx.execute("UPDATE member SET lead = ? WHERE id = ?", (self.order, self.node))
            text = event_text(f"membership.lead.{self.order}", name=row.name)
            tx.event("membership.lead", "membership", self.node, text)
        return LeaderPreferenceResult(row.name, self.order)


def _select_member(tx: Tx, member: str) -> MemberRow:
    row = find_member(tx, member)
    if row is None:
        raise NotFound("member-missing", phrase("node {member} is not a member of the cluster", member=member))
    return row
