"""Commands that store the cluster's CA, and replace it after a node that knows its key was removed.

A new CA is offered, then used once every member trusts it, then alone once no member uses an older one. So no node
loses its connections, and each command checks its precondition again in log order.
"""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound, PreconditionFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership import service
from girginosvm.features.cluster.membership.commands import MemberId
from girginosvm.features.cluster.membership.records import newest_ca
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.tx import Tx

Answer = dict[str, Any]
_MAX_LISTED_NAMES: Final = 10


@action(
    "POST /v1/membership/authority",
    permission="membership.report",
    summary="Store the cluster's CA in the database",
    audit="store the cluster's CA",
    response=Answer,
    name="KeepAuthority",
)
class StoreCa(Command, frozen=True, kw_only=True):
    """Every node can then admit other nodes and renew its own certificate. Done once for each cluster."""

    certificate: Annotated[str, field("The CA certificate, PEM.", max_length=4096)]
    key: Annotated[str, field("The CA's private key, PEM. It is stored encrypted.", max_length=4096, secret="seal")]

    def apply(self, tx: Tx) -> Answer:
        if tx.one("SELECT 1 FROM ca LIMIT 1"):
            raise Conflict("authority-kept", phrase("the cluster already has a CA"))
        tx.insert(
            "ca",
            generation=1,
            certificate=self.certificate,
            sealed_key=self.key,
            sealed_cluster_key="",
            phase="used",
            born_index=tx.index,
            at_ms=tx.log_time_ms,
        )
        return {"kept": True}


@action(
    "POST /v1/membership/trust",
    permission="membership.report",
    summary="Report which CAs a node uses",
    audit="node {member} trusts CA {trusts}",
    response=Answer,
    name="ReportTrust",
)
class ReportCaTrust(Command, frozen=True, kw_only=True):
    """Each node reports this for itself during a CA rotation."""

    member: MemberId
    trusts: Annotated[int, field("Generation of the newest CA that the node trusts.", ge=0)]
    shows: Annotated[int, field("Generation of the CA that signed the node's certificate.", ge=0)]

    def apply(self, tx: Tx) -> Answer:
        nodes.require_own_node(tx, self.member)
        if not tx.one("SELECT 1 FROM member WHERE id = ?", (self.member,)):
            raise NotFound("member-missing", phrase("node {member} is not a member of the cluster", member=self.member))
        tx.execute(
            "INSERT INTO member_trust VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET "
            "trusts = max(trusts, excluded.trusts), shows = max(shows, excluded.shows)",
            (self.member, self.trusts, self.shows),
        )
        return {"member": self.member}


@action(
    "POST /v1/membership/authority/offer",
    permission="membership.report",
    summary="Start a CA rotation",
    audit="start a CA rotation",
    response=Answer,
    name="OfferAuthority",
)
class OfferCa(Command, frozen=True, kw_only=True):
    """Give all nodes a new CA and a new cluster key after a node was removed. The leader sends this once the removed
    node no longer receives the log."""

    certificate: Annotated[str, field("The new CA certificate, PEM.", max_length=4096)]
    ca_key: Annotated[str, field("The CA's private key, encrypted with the new cluster key.", max_length=4096)]
    cluster_key: Annotated[str, field("The new cluster key, encrypted with the previous one.", max_length=500)]

    def apply(self, tx: Tx) -> Answer:
        newest = newest_ca(tx)
        if newest is None or not service.needs_ca_rotation(tx):
            raise PreconditionFailed("authority-passed", phrase("no node was removed since the last CA rotation"))
        generation = newest.generation + 1
        tx.insert(
            "ca",
            generation=generation,
            certificate=self.certificate,
            sealed_key=self.ca_key,
            sealed_cluster_key=self.cluster_key,
            phase="offered",
            born_index=tx.index,
            at_ms=tx.log_time_ms,
        )
        tx.event(
            "membership.authority", "membership", "", event_text("membership.authority.offered", generation=generation)
        )
        return {"generation": generation}


@action(
    "POST /v1/membership/authority/advance",
    permission="membership.report",
    summary="Continue a CA rotation",
    audit="continue the CA rotation: CA {generation} is {phase}",
    response=Answer,
    name="AdvanceAuthority",
)
class AdvanceCaRotation(Command, frozen=True, kw_only=True):
    """``used``: the new CA signs certificates; every node has to trust it first. ``alone``: the older CAs are no longer
    trusted; no node may still use a certificate of theirs."""

    generation: Annotated[int, field("Generation of the new CA.", ge=1)]
    phase: Annotated[Literal["used", "alone"], field("The next phase.")]

    def apply(self, tx: Tx) -> Answer:
        newest = newest_ca(tx)
        if newest is None or newest.generation != self.generation:
            raise PreconditionFailed(
                "authority-passed", phrase("CA {generation} is not the newest CA", generation=self.generation)
            )
        if (newest.phase == "offered") != (self.phase == "used"):
            raise PreconditionFailed(
                "authority-passed",
                phrase("CA {generation} is already in phase {phase}", generation=self.generation, phase=newest.phase),
            )
        waiting = tx.column(
            "SELECT name FROM member LEFT JOIN member_trust t ON t.member = member.id "
            "WHERE ifnull(iif(?, t.trusts, t.shows), 0) < ? ORDER BY member.id",
            (self.phase == "used", self.generation),
        )
        if waiting:
            names = ", ".join(waiting[:_MAX_LISTED_NAMES])
            raise Conflict("authority-awaited", phrase("the CA rotation waits for {names}", names=names))
        if self.phase == "used":
            tx.execute("UPDATE ca SET phase = 'old' WHERE generation < ?", (self.generation,))
            tx.execute("UPDATE ca SET phase = 'used' WHERE generation = ?", (self.generation,))
        else:
            tx.execute("DELETE FROM ca WHERE generation < ?", (self.generation,))
            tx.execute("UPDATE ca SET sealed_cluster_key = '' WHERE generation = ?", (self.generation,))
        code = "membership.authority.signs" if self.phase == "used" else "membership.authority.alone"
        tx.event("membership.authority", "membership", "", event_text(code, generation=self.generation))
        return {"generation": self.generation}
