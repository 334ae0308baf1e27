"""Who this node is: its member id, its cluster, and the addresses at which other nodes reach it.

The Raft process creates the identity once, before anything is written to the log.
"""

from __future__ import annotations

import ipaddress
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.clock import Clock, RandomSource, new_request_id
from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.failpoints import failpoint
from girginosvm.core.parsing.host_port import unreachable_reason
from girginosvm.core.settings import Settings
from girginosvm.core.system import durable_files, path_checks
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.log.journal import Journal

_JOURNAL_MARKER: Final = "journal.begun"


class NodeIdentity(msgspec.Struct, frozen=True):
    """A node's ids. A node that lost its data gets new ones: it may have voted under the old ones."""

    member: str
    cluster: str
    created_at_ms: int


class NodeAddresses(msgspec.Struct, frozen=True):
    """Ids and name of a node, and its addresses (IP:port); empty while it has none that others could reach."""

    member: str
    cluster: str
    name: str
    raft: str = ""
    api: str = ""


def load(path: Path) -> NodeIdentity:
    """Read the identity. Raises HostError ``identity-broken`` if the file is damaged."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=NodeIdentity)
    except msgspec.MsgspecError as error:
        raise HostError("identity-broken", phrase("{path} is damaged: {reason}", path=path, reason=error)) from error


def load_or_create(path: Path, clock: Clock, random_source: RandomSource) -> NodeIdentity:
    """Read the identity, or create it if there is none. The file is replaced atomically."""
    if path_checks.exists(path):
        return load(path)
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    identity = NodeIdentity(new_request_id(clock, random_source), new_request_id(clock, random_source), clock.wall_ms())
    durable_files.replace_file(path, msgspec.json.encode(identity), failpoint_name="identity.rename")
    return identity


def load_initial_conf_state(path: Path) -> ConfState | None:
    """The cluster's members at the time when this node was admitted; None if it was never admitted to a cluster."""
    try:
        return msgspec.msgpack.decode(path.read_bytes(), type=ConfState)
    except FileNotFoundError:
        return None
    except msgspec.MsgspecError as error:
        raise HostError("identity-broken", phrase("{path} is damaged: {reason}", path=path, reason=error)) from error


def require_journal(directory: Path, *, journal_exists: bool) -> None:
    """Raise HostError ``journal-lost`` if the node had a journal in ``directory`` and lost it.

    Without it, the node does not know for whom it voted and what it acknowledged, so it must not use its id any more.
    """
    if not journal_exists and path_checks.exists(directory / _JOURNAL_MARKER):
        raise HostError(
            "journal-lost",
            phrase(
                ("the Raft log of this node is missing: {directory} is empty, although the node had a log before"),
                directory=directory / "journal",
            ),
            hint=phrase("the node must join the cluster again as a new member: girginosvm explain journal-lost"),
        )


def mark_journal_created(directory: Path, journal: Journal) -> None:
    """Record durably that there is a journal, before the node votes or acknowledges anything. Idempotent."""
    if path_checks.exists(directory / _JOURNAL_MARKER):
        return
    try:
        if not journal.segment_count:  # the marker must not be written before the journal exists
            journal.save_hard_state(journal.hard_state)
            journal.flush()
        failpoint("journal.begun:before")
        durable_files.write_file(directory / _JOURNAL_MARKER, b"")
        durable_files.fsync_path(directory)
        failpoint("journal.begun:after")
    except OSError as error:
        raise HostError("journal-faulty", phrase("cannot write the Raft log: {reason}", reason=error)) from error


def resolve_addresses(
    config: Settings, identity: NodeIdentity, name: str, host_addresses: tuple[str, ...], *, port: int
) -> NodeAddresses:
    """The addresses from the settings, or from the first IPv4 address of the host that other nodes can reach."""
    text = config.address or next((address for address in host_addresses if _is_reachable_ipv4(address)), "")
    if not text:
        return NodeAddresses(identity.member, identity.cluster, name)
    try:
        address = ipaddress.ip_address(text)
    except ValueError as error:
        raise Invalid(
            "settings-invalid", phrase("setting address: {value} is not an IP address", value=repr(text))
        ) from error
    host = f"[{address}]" if isinstance(address, ipaddress.IPv6Address) else str(address)
    return NodeAddresses(identity.member, identity.cluster, name, f"{host}:{config.raft_port}", f"{host}:{port}")


def _is_reachable_ipv4(text: str) -> bool:
    """IPv6 is used only if the settings say so: by default, the API does not listen there."""
    try:
        address = ipaddress.IPv4Address(text)
    except ValueError:
        return False
    return not (address.is_loopback or address.is_link_local or address.is_unspecified or address.is_multicast)


def require_reachable(addresses: NodeAddresses) -> NodeAddresses:
    """Return the same addresses. Raises HostError ``address-missing`` if no other node could reach them."""
    reason = (
        unreachable_reason(addresses.raft)
        if addresses.raft
        else phrase("the host has only loopback and link-local addresses")
    )
    if reason:
        raise HostError(
            "address-missing",
            phrase("this node has no address that other nodes can reach: {reason}", reason=reason),
            hint=phrase("in girginosvm.toml, set address to the IP address at which other nodes reach this one"),
        )
    return addresses
