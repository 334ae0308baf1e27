"""The manifest of the feature ``membership``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.cluster.membership import (
    ca_rotation,
    commands,
    join_tokens,
    removal,
    requests,
    responses,
    schema,
    service,
    votes,
)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.cluster.membership.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="membership",
    resolvers={"member": service.resolve, "join-token": join_tokens.resolve},
    object_names={"member": service.MEMBER_NAMES, "join-token": join_tokens.TOKEN_IDS},
    actions=(
        requests.ShowMembership,
        join_tokens.CreateJoinToken,
        requests.JoinCluster,
        requests.RequestJoin,
        requests.ShowCa,
        commands.DrainMember,
        commands.UndrainMember,
        commands.SetLeaderPreference,
        requests.LeaveCluster,
        requests.AddWitness,
        requests.CheckMembership,
        removal.RemoveMember,
        requests.PreviewRemoval,
        requests.PreviewLeave,
        commands.ReportMember,
        votes.ReportVoters,
        ca_rotation.ReportCaTrust,
        ca_rotation.StoreCa,
        ca_rotation.OfferCa,
        ca_rotation.AdvanceCaRotation,
        join_tokens.RecordJoinToken,
        join_tokens.ListJoinTokens,
        join_tokens.RevokeJoinToken,
    ),
    schema=schema.CHANGES,
    schema_names={
        responses.NodeInventory: "Brought",
        responses.ImportedVm: "BroughtVm",
        responses.ImportedNetwork: "BroughtNetwork",
        responses.ImportedPool: "BroughtPool",
        responses.ImportedImage: "BroughtImage",
        responses.JoinResult: "Joined",
        responses.JoinAnswer: "Admission",
        responses.Peer: "PeerAt",
        responses.DrainResult: "Drained",
        responses.LeaderPreferenceResult: "Ordered",
        responses.LeaveResult: "Left",
        responses.RemovalResult: "Removed",
        responses.RemovalPreview: "Parting",
        responses.LostVm: "Machine",
        responses.JoinTokenInfo: "JoinTokenShown",
    },
    deletes_node=service.deletes_node,
    # A node that is admitted receives the cluster's keys, and a removal decides which nodes form the cluster.
    admin_permissions=(
        "membership.join",
        "membership.leave",
        "membership.remove",
        "membership.token",
    ),
    handlers=_handlers,
    event_messages={
        "membership.authority.offered": "CA rotation started after a node was removed: CA {generation} was created",
        "membership.authority.signs": "CA {generation} signs the certificates of all nodes from now on",
        "membership.authority.alone": "CA rotation finished: only CA {generation} is trusted",
        "membership.token-revoked": "join token {token}, created by {by}, was revoked",
        "membership.token-created": "join token {token} was created",
        "membership.joined": "node {name} joined the cluster",
        "membership.removed": "node {name} was removed from the cluster",
        "membership.removed.lost": "node {name} was removed from the cluster, together with its VMs: {names}",
        "membership.drained": "node {name} was drained: other nodes take over its vote and the leader role",
        "membership.undrained": "the drain of node {name} was undone: it may vote and lead again",
        "membership.lead.first": "node {name} was set to lead first",
        "membership.lead.last": "node {name} was set to lead last",
        "membership.lead.any": "the leader preference of node {name} was removed",
    },
)
