"""Requests that a node's service answers itself: the cluster's status, joining and leaving."""

from __future__ import annotations

from typing import Annotated, ClassVar

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.features.cluster.membership import responses
from girginosvm.features.cluster.membership.commands import HostPort, Level, MemberId, Release


@action(
    "POST /v1/membership/join",
    cli="membership join",
    permission="membership.join",
    summary="Join this node to a cluster",
    response=responses.JoinResult,
    status=202,
    examples=("girginosvm cluster join --center https://192.0.2.10:1997 --token-file - <<< ops-...",),
)
class JoinCluster(AgentRequest, frozen=True, kw_only=True):
    """The cluster takes over the node's VMs, disks and images, and running VMs keep running. The node's own users, API
    tokens and event log are not taken over: they stay in an archive on the node. First create a join token on a node of
    the cluster: `cluster token create`."""

    other_statuses = ((200, "What the join would do. Nothing was changed."),)

    center: Annotated[str, field("Address of any node of the cluster: https://HOST:PORT.", max_length=300)]
    token: Annotated[
        str, field("Join token, from `cluster token create`.", min_length=10, max_length=200, sensitive=True)
    ]
    confirm: Annotated[bool, field("Needed if the node has VMs or images, which the cluster takes over.")] = False
    rehearse: Annotated[
        bool,
        field(
            "Change nothing; show what the cluster would take over, and conflicts.",
            flag="dry-run",
            former_flag="rehearse",
        ),
    ] = False


@action(
    "POST /v1/witness",
    cli="witness add",
    permission="membership.join",
    summary="Join this host as a witness: it votes and runs no VMs",
    response=responses.JoinResult,
    status=202,
    examples=("girginosvm cluster join --witness --center https://192.0.2.10:1997 --token-file - <<< ops-...",),
)
class AddWitness(AgentRequest, frozen=True, kw_only=True):
    """A cluster with only two voting nodes accepts no changes while one of them is down. A witness adds a third vote,
    so that changes remain possible. Any small host with the setting `witness = true` is enough."""

    center: Annotated[str, field("Address of any node of the cluster: https://HOST:PORT.", max_length=300)]
    token: Annotated[
        str, field("Join token, from `cluster token create`.", min_length=10, max_length=200, sensitive=True)
    ]


@action(
    "POST /v1/membership/leave",
    cli="membership leave",
    permission="membership.leave",
    summary="Remove this node from its cluster",
    response=responses.LeaveResult,
    status=202,
    destructive=True,
    preview_path="/v1/membership/leave",
    examples=("girginosvm cluster leave --confirm",),
)
class LeaveCluster(AgentRequest, frozen=True, kw_only=True):
    """The node becomes a new cluster of its own; its previous data is kept in an archive. Delete its VMs first. If the
    other nodes have already removed this node, it can leave with VMs: they keep running, but unmanaged. Use
    `cluster join` instead to keep them managed."""

    confirm: Annotated[bool, field("Confirm that the node leaves.")] = False


@action(
    "GET /v1/membership/standing",
    permission="membership.admit",
    summary="Check whether a node is still a member",
    response=dict[str, str],
    public=True,
    name="AskStanding",
)
class CheckMembership(AgentRequest, frozen=True, kw_only=True):
    """A node without a leader asks the other nodes whether it was removed. Needs no authentication: the node may no
    longer have valid keys, and member IDs cannot be guessed."""

    member: MemberId


@action(
    "POST /v1/membership/admit",
    permission="membership.admit",
    summary="Request to join the cluster, with a join token",
    response=responses.JoinAnswer,
    public=True,
    name="AskAdmission",
)
class RequestJoin(AgentRequest, frozen=True, kw_only=True, omit_defaults=True):
    """A node that joins sends this. The join token authenticates it."""

    max_bytes_with_token: ClassVar[int] = 4 * 1024 * 1024

    # Must be the first field: the server checks the token at the beginning of the body before it reads the rest.
    token: Annotated[str, field("The join token.", min_length=10, max_length=200)]
    member: MemberId
    name: Name
    address: HostPort
    api: HostPort
    request: Annotated[str, field("Certificate signing request, PEM; empty for a dry run.", max_length=4096)] = ""
    witness: Annotated[bool, field("The node is a witness: it votes and runs no VMs.")] = False
    brought: Annotated[responses.NodeInventory, field("VMs, networks, pools and images of the node.")] = (
        responses.NodeInventory()
    )
    release: Release = ""
    level: Level = 1
    former: Annotated[str, field("Member ID that the host has had so far.", max_length=64)] = ""


@action(
    "GET /v1/membership/authority",
    permission="membership.admit",
    summary="Get the certificate of the cluster's CA",
    response=dict[str, str],
    public=True,
    name="ShowAuthority",
)
class ShowCa(AgentRequest, frozen=True, kw_only=True):
    """A node that joins compares its fingerprint with the one in the join token."""


@action(
    "GET /v1/membership",
    cli="membership status",
    permission="membership.read",
    summary="Show members, leader and quorum",
    response=responses.Membership,
)
class ShowMembership(AgentRequest, frozen=True, kw_only=True):
    """The cluster as the connected node sees it. Nodes without a vote are not connected to each other; ask a voting
    node whether they are reachable."""


@action(
    "GET /v1/membership/members/{member}/parting",
    permission="membership.read",
    summary="Show what the removal of a node would delete",
    response=responses.RemovalPreview,
    name="ForeseeRemoval",
)
class PreviewRemoval(AgentRequest, frozen=True, kw_only=True):
    """Changes nothing. `cluster remove --dry-run` shows this."""

    member: Annotated[NameOrId, field("Node to remove.", resource="member")]
    lost: Annotated[bool, field("As in `cluster remove --lost`: together with the VMs on it.")] = False


@action(
    "GET /v1/membership/leave",
    permission="membership.read",
    summary="Show what would be lost if the connected node left the cluster",
    response=responses.RemovalPreview,
    name="ForeseeLeaving",
)
class PreviewLeave(AgentRequest, frozen=True, kw_only=True):
    """Changes nothing. `cluster leave --dry-run` shows this."""

    confirm: Annotated[bool, field("Has no effect here.")] = False
