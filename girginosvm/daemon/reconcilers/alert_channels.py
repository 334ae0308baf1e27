"""Creates the reconcilers that send alerts and e-mail, and tells them what Raft knows about leader and quorum."""

from __future__ import annotations

import msgspec

from girginosvm.daemon.agent.controllers import Reconciler
from girginosvm.daemon.cluster.quorum import read_only_reason
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.daemon.cluster.snapshot import ClusterSnapshot
from girginosvm.daemon.diagnostics.own_host import OwnHost
from girginosvm.features.cluster.membership.votes import reported_voters
from girginosvm.features.monitoring.alert_channel.sending.quorum_watch import Contact, QuorumWatch
from girginosvm.features.monitoring.alert_channel.sending.reconciler import DeliveryReconciler
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from girginosvm.features.monitoring.diagnostics.vm_checks import host_sentences
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.tenants.mail.reconciler import MailReconciler


def channel_reconcilers(
    context: NodeContext, membership: MembershipService, own_host: OwnHost
) -> tuple[Reconciler, ...]:
    """Return the reconcilers. They run on every node, and do not wait for a quorum."""

    async def is_leading() -> bool:
        snapshot = await membership.snapshot()
        return snapshot.view.is_leader and read_only_reason(snapshot) is None

    async def contact() -> Contact:
        voters = await context.read(reported_voters)
        found = contact_of(await membership.snapshot(), voters, is_removed=membership.removed)
        if found.has_leader or context.settings.witness:
            return found
        host = await own_host.view()
        return msgspec.structs.replace(found, frozen=tuple(host.frozen), vms_say=tuple(host_sentences(host)))

    sender = Sender(context)
    return (
        DeliveryReconciler(context, sender, is_leading),
        QuorumWatch(context, sender, contact),
        MailReconciler(context, sender, is_leading),
    )


def contact_of(snapshot: ClusterSnapshot, reported: tuple[str, ...], *, is_removed: bool) -> Contact:
    """Return whether this node votes and has a leader. Pure.

    The voters that the database has ``reported`` count while the Raft process does not answer. A leader that cannot
    commit, because its disk is full, counts as none: it cannot send alerts either.
    """
    view = snapshot.view
    voters = view.quorum_voters if snapshot.status else frozenset(reported or (view.node,))
    unreachable = voters - view.reachable if snapshot.status else ()
    return Contact(
        is_voter=view.node in voters and not is_removed,
        has_leader=read_only_reason(snapshot) is None if view.is_leader else bool(view.leader),
        unreachable=tuple(sorted(map(view.name_of, unreachable))),
    )
