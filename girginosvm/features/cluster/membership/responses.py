"""REST answers of the membership feature, and the inventory that a joining node sends."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from msgspec import Meta

from girginosvm.core.texts.messages import Message

TOKEN_LIFETIME_MS: Final = 10 * 60 * 1000

Text = Annotated[str, Meta(max_length=255)]


class ImportedVm(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A VM on a node that joins, with everything that must be unique in the cluster."""

    id: Text
    name: Text
    project: Text
    macs: Annotated[tuple[Text, ...], Meta(max_length=64)] = ()
    leases: Annotated[tuple[tuple[Text, Text], ...], Meta(max_length=64)] = ()  # network name and address
    disks: Annotated[tuple[Text, ...], Meta(max_length=64)] = ()  # files outside the pools, of adopted VMs


class ImportedNetwork(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A network that VMs of the joining node use."""

    name: Text
    kind: Text
    bridge: Text
    cidr: Text
    gateway: Text
    vlan: int = 0
    cidr6: Text = ""
    addresses: str = ""


class ImportedPool(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A storage pool with disks of the joining node."""

    name: Text
    path: Text


class ImportedImage(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An image on the joining node."""

    id: Text
    name: Text
    sha256: Text


class NodeInventory(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Everything that the cluster takes over from a node that joins."""

    vms: Annotated[tuple[ImportedVm, ...], Meta(max_length=5000)] = ()
    networks: Annotated[tuple[ImportedNetwork, ...], Meta(max_length=200)] = ()
    pools: Annotated[tuple[ImportedPool, ...], Meta(max_length=200)] = ()
    images: Annotated[tuple[ImportedImage, ...], Meta(max_length=1000)] = ()

    @property
    def text(self) -> str:
        """A summary of VMs and images; empty if there are none."""
        return self._count("VM")

    @property
    def stored_text(self) -> str:
        """The same in the wording of release 0.1.0, whose commands store it."""
        return self._count("machine")

    def _count(self, vm_noun: str) -> str:
        counts = [(len(self.vms), vm_noun), (len(self.images), "image")]
        return ", ".join(f"{count} {noun}{'' if count == 1 else 's'}" for count, noun in counts if count)


class JoinToken(msgspec.Struct, frozen=True, kw_only=True):
    """A new join token. ``token`` is shown only here; ``id`` is for revoking it. ``command`` is for the node that
    joins."""

    id: str
    token: str
    expires_at: str
    command: str


class JoinTokenInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A join token, without its secret. ``state``: active, used (by node ``used_by``), expired or revoked."""

    id: str
    state: str
    created_by: str
    created_at: str
    expires_at: str
    used_by: str


class JoinTokens(msgspec.Struct, frozen=True):
    """A page of join tokens."""

    items: list[JoinTokenInfo]
    next: str
    applied_index: int


class Peer(msgspec.Struct, frozen=True):
    """The Raft address of a member, and whether it votes."""

    id: str
    address: str
    voter: bool


class JoinAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """What an admitted node needs: keys, certificate and members. A dry run has ``cluster``, ``nodes``,
    ``conflicts``, the time at which the center was last restored, or 0, and whether the nodes use WireGuard.
    ``takes_former``: the request may have the field ``former``, which older releases refuse.
    ``level``: the cluster's feature level; 0 in the answer of a release before 0.5.0."""

    cluster: str
    nodes: int
    conflicts: tuple[str, ...] = ()
    certificate: str = ""
    authority: str = ""
    authority_key: str = ""
    cluster_key: str = ""
    members: tuple[Peer, ...] = ()
    restored_at_ms: int = 0
    encrypted: bool = False
    takes_former: bool = False
    level: int = 0


class JoinResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a join, or of its dry run. ``brings``: VMs and images that the cluster takes over. ``archive``: the
    directory with the node's previous data. ``warnings``: what VMs lose because the cluster's feature level is lower.
    """

    member: str
    cluster: str
    nodes: int
    brings: str
    conflicts: tuple[str, ...]
    archive: str
    warnings: tuple[str, ...] = ()


class LeaveResult(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster that was left, and the directory with the node's previous data."""

    cluster: str
    archive: str


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """A member, as the answering node sees it. ``state``: joining or member. ``role``: leader, voter or observer (a
    node without a vote). ``reached``: the answering node is connected to it; null between two observers, which need no
    connection. ``lag``: log entries that it is behind; null where this is unknown, since only the leader knows it.
    ``heard``: the states of its VMs are current; false: they are the last known ones. ``order``: its leader preference
    (first, any, last). ``level``: the highest feature level that its ``release`` supports; 0 before its first report.
    """

    id: str
    name: str
    address: str
    api: str
    state: str
    role: str
    reached: bool | None
    heard: bool
    lag: int | None
    witness: bool
    drained: bool
    order: str
    here: bool
    release: str
    level: int


class Membership(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The cluster, as the answering node sees it. ``leader``: a node's name; empty without a leader. ``last_index`` and
    ``last_term``: the last entry of this node's log, committed or not. ``level``: the active feature level;
    ``level_reason``: why it is not higher; ``level_said``: the same for translation. ``recovers``: this node is being
    recovered as the only member. ``parted``: members that were recovered without this node and now form a second
    cluster. ``old_keys``: removed nodes whose keys are accepted until the members in ``old_keys_wait`` have the new
    ones."""

    cluster: str
    node: str
    leader: str
    term: int
    applied_index: int
    last_index: int
    last_term: int
    voters: int
    voters_reached: int
    quorum: bool
    level: int
    level_reason: str
    level_said: Message
    members: list[Member]
    problems: list[str]
    recovers: bool = False
    parted: str = ""
    old_keys: tuple[str, ...] = ()
    old_keys_wait: tuple[str, ...] = ()


class RemovalResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """The removed node. ``lost``: VMs that were removed with it. ``keys_wait``: unreachable members that the CA
    rotation waits for; until then, the cluster still accepts the keys of the removed node. ``moved``: VMs on shared
    pools that other nodes have now. They are off."""

    member: str
    name: str
    lost: tuple[str, ...]
    keys_wait: tuple[str, ...] = ()
    moved: tuple[str, ...] = ()


class DrainResult(msgspec.Struct, frozen=True):
    """The node, and the VMs that were on it."""

    node: str
    machines: tuple[str, ...]


class LeaderPreferenceResult(msgspec.Struct, frozen=True):
    """The node and its leader preference."""

    node: str
    order: str


class LostVm(msgspec.Struct, frozen=True):
    """A VM on the node, and its addresses, which become free with its removal. ``heard``: ``state`` is current; false:
    it is the last known one."""

    name: str
    state: str
    addresses: list[str]
    heard: bool = True


class RemovalPreview(msgspec.Struct, frozen=True, kw_only=True):
    """What the cluster loses with a node. ``refused``: why the request would be refused now; empty if it would succeed.
    ``disks``: retained disks on the node. ``images``: images that no other node has. ``center``: its public URL, if it
    is a center. ``vote`` and ``keys``: the effects on quorum and keys, as text. ``recoverable``: the VMs whose disks
    are all in shared pools, and so outlast the host. ``warning`` says what becomes of them."""

    member: str
    name: str
    refused: str
    vote: str
    keys: str
    center: str
    disks: list[str]
    images: list[str]
    machines: list[LostVm]
    recoverable: list[str] = []
    warning: str = ""
