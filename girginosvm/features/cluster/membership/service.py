"""Other features and the daemon use these functions for members, former members, CAs and join tokens."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from girginosvm.core.errors import Invalid, Unauthenticated, Unavailable
from girginosvm.core.parsing.host_port import is_host_port, unreachable_reason
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership.records import (
    Ca,
    CaTrust,
    MemberRow,
    StoredJoinToken,
    find_former_member,
    find_join_token,
    find_member,
    find_member_by_name,
)
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

LOST_IN_RECOVERY: Final = "the cluster was recovered without it"  # the reason of such a removal, as it is stored


def members(reader: Database) -> tuple[MemberRow, ...]:
    """Return all members in order of name, also those that were admitted and have not started yet."""
    return tuple(reader.load(MemberRow, "SELECT * FROM member ORDER BY name"))


MEMBER_NAMES: Final = "SELECT id, name FROM member"


def resolve(reader: Reader, text: str) -> str | None:
    """Find the ID of a member by name or ID. A lost member is found as long as the cluster still has its node."""
    member: str | None = reader.value("SELECT id FROM member WHERE id = ? OR name = ?", (text, text))
    return member or reader.value(
        "SELECT node.id FROM node JOIN member_gone ON member_gone.id = node.id WHERE node.id = ? OR node.name = ?",
        (text, text),
    )


def removed_ids(reader: Reader) -> frozenset[str]:
    """Return the IDs of all members that have left or were removed."""
    return frozenset(reader.column("SELECT id FROM member_gone ORDER BY id"))


def membership_of(db: Database, member: str) -> str:
    """Return what a node is to the cluster: ``member``, ``gone`` if it was removed, or ``unknown``.

    A node that was admitted and has not started yet is a ``member``.
    """
    if db.one("SELECT 1 FROM member WHERE id = ?", (member,)):
        return "member"
    return "gone" if db.one("SELECT 1 FROM member_gone WHERE id = ?", (member,)) else "unknown"


def deletes_node(state: Reader, snapshot: Reader, node: str) -> bool:
    """Return whether a snapshot would delete data that only ``node`` has, because the cluster has removed the node."""
    return membership_of(snapshot, node) == "gone" and nodes.has_own_data(state, node)


def removal_reason(reader: Reader, member: str) -> str:
    """Return why a member was removed. The text is empty for a present member and for an unknown one."""
    former = find_former_member(reader, member)
    return former.reason if former else ""


def remove_member(tx: Tx, member: str, name: str, reason: str) -> None:
    """Remove a member. Its id can never be a member again."""
    row = find_member(tx, member)
    tx.execute("DELETE FROM member WHERE id = ?", (member,))
    tx.execute("DELETE FROM member_trust WHERE member = ?", (member,))
    nodes.delete_release(tx, member)
    tx.insert(
        "member_gone",
        id=member,
        created_index=tx.index,
        name=name,
        reason=reason,
        at_ms=tx.log_time_ms,
        lead=row.lead if row else "",
    )


def mark_lost(tx: Tx, member: str, names: Mapping[str, str]) -> None:
    """Remove a member because the cluster was recovered without it, unless it was removed before.

    ``names`` has the names, by ID, of members that Raft knows and that have no row yet.
    """
    if find_former_member(tx, member):
        return
    row = find_member(tx, member)
    remove_member(tx, member, row.name if row else names.get(member, member), LOST_IN_RECOVERY)


def previous_leader_preference(tx: Tx, *members: str) -> str:
    """Return the leader preference of a host that returns, from its former member ids, or "" if none was set."""
    for member in members:
        former = find_former_member(tx, member)
        if former is not None and former.lead:
            return former.lead
    return ""


def api_address_of(reader: Reader, member: str) -> str:
    """Return the API address of a member (IP:port).

    Raises Unavailable ``node-unreachable`` if it has not reported one.
    """
    row = find_member(reader, member)
    if row is None or not row.api:
        raise Unavailable(
            "node-unreachable", phrase("node {member} has not reported its address yet", member=member), retry_after_s=2
        )
    return row.api


def needs_ca_rotation(db: Database) -> bool:
    """Return whether a removed node knows the key of the newest CA."""
    return bool(
        db.one("SELECT 1 FROM member_gone WHERE created_index > (SELECT ifnull(max(born_index), 0) FROM ca) LIMIT 1")
    )


class OldKeys(msgspec.Struct, frozen=True):
    """The names of the removed nodes whose keys are still accepted, and of the members that lack the new keys."""

    removed: tuple[str, ...] = ()
    waits: tuple[str, ...] = ()  # empty while the leader has not offered new keys yet


def old_keys(reader: Reader) -> OldKeys:
    """Return the removed nodes that a CA rotation has not locked out yet."""
    removed = reader.column(
        "SELECT name FROM member_gone WHERE created_index > (SELECT min(born_index) FROM ca) ORDER BY name, id"
    )
    if not removed:
        return OldKeys()
    # Older CAs are accepted until every member trusts the newest one, and then until no member uses an older one.
    waits = reader.column(
        "SELECT member.name FROM member LEFT JOIN member_trust t ON t.member = member.id "
        "JOIN ca ON ca.generation = (SELECT max(generation) FROM ca) "
        "WHERE iif(ca.phase = 'offered', ifnull(t.trusts, 0), ifnull(t.shows, 0)) < ca.generation ORDER BY member.name"
    )
    return OldKeys(tuple(removed), tuple(waits))


def removed_since(reader: Reader, index: int) -> tuple[str, ...]:
    """Return the nodes that were removed after a log entry and have not returned: they know every secret of that
    time."""
    names = reader.column(
        "SELECT DISTINCT name FROM member_gone WHERE created_index > ? AND name NOT IN (SELECT name FROM member) "
        "ORDER BY name",
        (index,),
    )
    return tuple(names)


def list_cas(reader: Reader) -> tuple[Ca, ...]:
    """Return all CAs, the oldest first. The result is empty before the first one was stored."""
    return tuple(reader.load(Ca, "SELECT * FROM ca ORDER BY generation"))


def list_ca_trusts(reader: Reader) -> tuple[CaTrust, ...]:
    """Return the CAs that each member uses, in order of member id."""
    trusts = reader.load(
        CaTrust,
        "SELECT member.id AS member, ifnull(t.trusts, 0) AS trusts, ifnull(t.shows, 0) AS shows FROM member "
        "LEFT JOIN member_trust t ON t.member = member.id ORDER BY member.id",
    )
    return tuple(trusts)


def check_token(db: Database, token_hash: str, member: str, now_ms: int) -> None:
    """Raise Unauthenticated ``join-token`` unless the token is unused and valid, or ``member`` itself has used it.

    The latter is a retry after an interrupted request. The error is the same for unknown, expired, revoked and used
    tokens.
    """
    token = _get_unrevoked_token(db, token_hash)
    if token.used_by not in ("", member) or (not token.used_by and token.expires_at_ms <= now_ms):
        raise _invalid_token_error()


def token_exists(reader: Reader, token_hash: str) -> bool:
    """Return whether a join token with this hash was created."""
    return reader.one("SELECT 1 FROM join_token WHERE token_hash = ?", (token_hash,)) is not None


def check_token_still_valid(reader: Reader, token_hash: str) -> None:
    """Raise Unauthenticated ``join-token`` once the node that used the token has started, or the token has expired.

    Until then the node may repeat its request, in case the answer was lost. The answer has the cluster's keys: later,
    anyone who finds the token and knows the member id could request them.
    """
    token = _get_unrevoked_token(reader, token_hash)
    admitted = find_member(reader, token.used_by)
    if (admitted is not None and admitted.state == "member") or token.expires_at_ms <= reader.log_time_ms:
        raise _invalid_token_error()


def revoke_tokens_of(tx: Tx, creator: str) -> None:
    """Revoke all join tokens that this user or API token has created."""
    tx.execute(
        "UPDATE join_token SET revoked_at_ms = ? WHERE created_by = ? AND revoked_at_ms IS NULL",
        (tx.log_time_ms, creator),
    )


def forget_credentials(tx: Tx) -> None:
    """Revoke all join tokens and delete all CAs. The CA of the only member then becomes that of the cluster."""
    tx.execute("UPDATE join_token SET revoked_at_ms = ? WHERE revoked_at_ms IS NULL", (tx.log_time_ms,))
    tx.execute("DELETE FROM ca")


def is_called(tx: Tx, name: str) -> bool:
    """Return whether a member has this name."""
    return tx.one("SELECT 1 FROM member WHERE name = ?", (name,)) is not None


def _get_unrevoked_token(db: Database, token_hash: str) -> StoredJoinToken:
    token = find_join_token(db, token_hash)
    if token is None or token.revoked_at_ms is not None:
        raise _invalid_token_error()
    return token


def _invalid_token_error() -> Unauthenticated:
    return Unauthenticated(
        "join-token",
        phrase("the join token is not valid: it is unknown, older than 10 minutes, used, or revoked"),
        hint=phrase("create a new one on a node of the cluster: girginosvm cluster token create"),
    )


def abandoned_join(db: Database, name: str, address: str) -> str:
    """Return the member id under which this node was admitted before without ever starting.

    The result is empty if there is none.

    Its join was interrupted, and it joins again under another id.
    """
    member = find_member_by_name(db, name)
    return member.id if member and (member.address, member.state) == (address, "joining") else ""


def lost_node_named(db: Database, name: str) -> str:
    """Return the id of a lost member whose node the cluster still has. The result is empty if there is none.

    A recovery declared it lost, and no operator has removed it yet.
    """
    return db.value("SELECT id FROM node JOIN member_gone USING (id) WHERE node.name = ?", (name,)) or ""


def is_other_host(db: Database, former: str, lost: str) -> bool:
    """Return whether a host that was the member ``former`` is known not to be the host of the node ``lost``."""
    return former != lost and find_former_member(db, former) is not None


def hand_identity_on(tx: Tx, former: str, member: str) -> str:
    """Record that the host of a removed member joins as ``member``. Returns the ID that its rows have, if any.

    That is the ID of an earlier admission if the host has never started under it.
    """
    if find_former_member(tx, former) is None:
        return ""
    last: str | None = tx.value("SELECT member FROM member_successor WHERE former = ?", (former,))
    if last and not tx.one("SELECT 1 FROM member WHERE id = ? AND state = 'joining'", (last,)):
        return ""  # another host has been that member since: one of both has a copy of the other's system disk
    tx.execute("INSERT OR REPLACE INTO member_successor VALUES (?, ?)", (former, member))
    return last or former


def check_addresses(*addresses: str) -> None:
    """Raise Invalid ``body-invalid`` unless all addresses are IP:port, since every member connects to them."""
    for address in addresses:
        if not is_host_port(address):
            raise Invalid(
                "body-invalid",
                phrase(
                    "{address} is not an IP address with port (examples: 192.0.2.1:1995, [2001:db8::1]:1995)",
                    address=repr(address),
                ),
            )


def check_reachable(*addresses: str) -> None:
    """Raise Invalid ``body-invalid`` if an address is not IP:port, or is one that other nodes cannot reach.

    This is checked before anything enters the log.
    """
    for address in addresses:
        if reason := unreachable_reason(address):
            raise Invalid("body-invalid", reason, hint=phrase("on the node that joins, set address in girginosvm.toml"))


def use_token(tx: Tx, token_hash: str, member: str) -> None:
    """Record that a join token has admitted a node, so that it admits no other."""
    tx.execute("UPDATE join_token SET used_by = ? WHERE token_hash = ?", (member, token_hash))


def insert_joining_member(tx: Tx, member: str, name: str, address: str, api: str, *, witness: bool, lead: str) -> None:
    """Insert a node that was admitted. It is ``joining`` until it reports itself."""
    tx.insert(
        "member",
        id=member,
        created_index=tx.index,
        name=name,
        address=address,
        api=api,
        state="joining",
        witness=int(witness),
        at_ms=tx.log_time_ms,
        drained=0,
        lead=lead,
    )
