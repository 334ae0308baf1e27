"""The command that admits a node to the cluster, if nothing that it brings conflicts with what the cluster has."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center import service as centers
from girginosvm.features.administration.join.conflicts import find_conflicts
from girginosvm.features.cluster.membership import responses
from girginosvm.features.cluster.membership import service as membership
from girginosvm.features.cluster.membership.commands import Answer, HostPort, Level, MemberId, Release
from girginosvm.features.cluster.membership.join_tokens import TokenHash
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.restore_pause import restored_at_ms
from girginosvm.features.storage.image import service as images
from girginosvm.features.vm.expected_vm import service as expected
from girginosvm.state import removals, restores
from girginosvm.state.tx import Tx


@action(
    "POST /v1/membership/members",
    permission="membership.report",
    summary="Admit a node that has a join token",
    audit="admit node {name} to the cluster",
    response=Answer,
    levels=(1, 2, 5),
)
class AdmitMember(Command, frozen=True, kw_only=True):
    """A node proposes this after it has checked the token. Of two nodes with the same token, only one is admitted."""

    token_hash: TokenHash
    member: MemberId
    name: Name
    address: HostPort
    api: HostPort
    witness: Annotated[bool, field("The node is a witness: it votes and runs no VMs.")] = False
    brought: Annotated[responses.NodeInventory, field("VMs, networks, pools and images of the node.")] = (
        responses.NodeInventory()
    )
    release: Release = ""
    level: Level = 1
    former: Annotated[str, field("Member ID that its host had before.", max_length=64, since=3)] = ""

    def apply(self, tx: Tx) -> Answer:
        membership.check_token(tx, self.token_hash, self.member, tx.log_time_ms)
        membership.check_addresses(self.address, self.api)
        if tx.one("SELECT 1 FROM member WHERE id = ?", (self.member,)):
            return {"member": self.member}
        if tx.one("SELECT 1 FROM member_gone WHERE id = ?", (self.member,)):
            raise Forbidden(
                "member-gone",
                phrase(
                    "member ID {member} was removed; {name} must join under a new one",
                    member=self.member,
                    name=self.name,
                ),
            )
        conflicts = find_conflicts(
            tx, self.name, self.address, self.brought, release=self.release, level=self.level, former=self.former
        )
        if conflicts:
            raise Conflict("join-conflicts", "; ".join(conflicts[:20]))
        lost_id = membership.lost_node_named(tx, self.name)
        abandoned_id = membership.abandoned_join(tx, self.name, self.address)
        if own_id := membership.hand_identity_on(tx, self.former, self.member):
            removals.follow_host(tx, own_id, self.member)
        if lost_id and membership.is_other_host(tx, self.former, lost_id):
            expected.forget_node_name(tx, self.name, lost_id)
        for former_id in filter(None, (lost_id, abandoned_id)):  # the operators' settings for the name still apply
            if restored_at_ms(tx):
                restores.move_settings(tx, former_id, self.member)
            nodes.move_settings_to(tx, former_id, self.member)
            centers.move_settings_to(tx, former_id, self.member)
            images.move_copies_to(tx, former_id, self.member, [image.id for image in self.brought.images])
        if lost_id:  # its VMs come back with it, under their own ids
            nodes.delete_node(tx, lost_id)
        if abandoned_id:
            membership.remove_member(tx, abandoned_id, self.name, "it was let in again under another id")
        membership.use_token(tx, self.token_hash, self.member)
        lead = membership.previous_leader_preference(tx, abandoned_id, lost_id)
        membership.insert_joining_member(
            tx, self.member, self.name, self.address, self.api, witness=self.witness, lead=lead
        )
        nodes.record_release(tx, self.member, self.release, self.level)
        inventory = self.brought.text if tx.version > 1 else self.brought.stored_text
        code = "membership.admitted.brings" if inventory else "membership.admitted"
        tx.event("membership.admitted", "membership", self.member, event_text(code, name=self.name, what=inventory))
        return {"member": self.member}
