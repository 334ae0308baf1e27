"""Join tokens: list, use and revoke them."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Invalid, NotFound, Unauthenticated
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.features.administration.join.admission import AdmitMember
from girginosvm.features.cluster.membership import join_tokens, responses, service
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.membership.join_tokens import ListJoinTokens, RecordJoinToken, RevokeJoinToken
from tests.support.feature_engine import ADMIN, Engine
from tests.support.member_records import FIRST, SECOND, THIRD, add_member

TOKEN_HASH, OTHER_HASH = "a" * 63 + "1", "b" * 64
ADA = Actor(kind="session", id="ada", name="ada@example.org", role=Role.ADMIN, address="192.0.2.7")
ADDRESSES = {"address": "192.0.2.2:1995", "api": "192.0.2.2:1996"}


@pytest.fixture
def cluster(engine: Engine) -> Engine:
    engine.furnish()
    add_member(engine, FIRST, "m1")
    engine.run(RecordJoinToken(token_hash=TOKEN_HASH), actor=ADA)
    return engine


def token_states(engine: Engine) -> dict[str, tuple[str, str]]:
    """State and user of each token."""
    return {token.id: (token.state, token.used_by) for token in ListJoinTokens().fetch(engine.reader).items}


def admit(engine: Engine, member: str = SECOND, token_hash: str = TOKEN_HASH, **fields: Any) -> None:
    engine.run(
        AdmitMember(
            token_hash=token_hash, member=member, name=f"m{member[0]}", level=HIGHEST_SUPPORTED, **(ADDRESSES | fields)
        )
    )


def test_list_shows_short_id_and_creator(cluster: Engine) -> None:
    (token,) = ListJoinTokens().fetch(cluster.reader).items
    assert (token.id, token.state, token.created_by, token.used_by) == ("a" * 12, "active", "ada@example.org", "")
    assert token.created_at < token.expires_at
    assert join_tokens.resolve(cluster.reader, token.id) == token.id
    assert join_tokens.resolve(cluster.reader, TOKEN_HASH) is None
    assert ListJoinTokens(filter="state=active").fetch(cluster.reader).items == [token]


def test_list_shows_used_and_expired_tokens(cluster: Engine) -> None:
    admit(cluster)
    assert token_states(cluster) == {"a" * 12: ("used", "m2")}
    cluster.run(RecordJoinToken(token_hash=OTHER_HASH))
    cluster.ahead_ms += responses.TOKEN_LIFETIME_MS
    cluster.run(ReportMember(member=SECOND, name="m2", **ADDRESSES), node=SECOND)
    assert token_states(cluster) == {"a" * 12: ("used", "m2"), "b" * 12: ("expired", "")}


def test_revoked_token_admits_no_node(cluster: Engine) -> None:
    cluster.run(RevokeJoinToken(token="a" * 12), actor=ADMIN)
    assert token_states(cluster) == {"a" * 12: ("revoked", "")}
    with pytest.raises(Unauthenticated, match="revoked"):
        admit(cluster)
    with pytest.raises(Unauthenticated):
        service.check_token(cluster.reader, TOKEN_HASH, SECOND, cluster.now_ms)
    events = cluster.event_texts("membership.token-revoked")
    cluster.run(RevokeJoinToken(token="a" * 12))  # idempotent
    assert (
        events
        == ["join token aaaaaaaaaaaa, created by ada@example.org, was revoked"]
        == cluster.event_texts("membership.token-revoked")
    )


def test_admitted_node_may_retry_until_token_expires(cluster: Engine) -> None:
    admit(cluster)
    cluster.ahead_ms += responses.TOKEN_LIFETIME_MS - 60_000
    admit(cluster)
    service.check_token_still_valid(cluster.reader, TOKEN_HASH)
    cluster.ahead_ms += 60_000
    admit(cluster)
    with pytest.raises(Unauthenticated):
        service.check_token_still_valid(cluster.reader, TOKEN_HASH)


def test_admitted_node_gets_no_keys_after_token_is_revoked(cluster: Engine) -> None:
    admit(cluster)
    service.check_token_still_valid(cluster.reader, TOKEN_HASH)  # a retry after an interrupted request
    cluster.run(RevokeJoinToken(token="a" * 12))
    with pytest.raises(Unauthenticated):
        service.check_token_still_valid(cluster.reader, TOKEN_HASH)
    with pytest.raises(Unauthenticated):
        admit(cluster)


def test_revocation_does_not_affect_other_tokens(cluster: Engine) -> None:
    cluster.run(RecordJoinToken(token_hash=OTHER_HASH))
    cluster.run(RevokeJoinToken(token="a" * 12))
    admit(cluster, THIRD, OTHER_HASH)
    assert token_states(cluster) == {"a" * 12: ("revoked", ""), "b" * 12: ("used", "m3")}


def test_revocation_of_unknown_token_is_not_found(cluster: Engine) -> None:
    with pytest.raises(NotFound, match="join token cccccccccccc does not exist"):
        cluster.run(RevokeJoinToken(token="c" * 12))


@pytest.mark.parametrize("address", ["999.1.1.1:1995", "[:::]:1995", "192.0.2.2:99999", "192.0.2.2:0"])
@pytest.mark.parametrize("field", ["address", "api"])
def test_invalid_address_is_refused(cluster: Engine, field: str, address: str) -> None:
    """In the Raft configuration it would stop the Raft process of every member."""
    with pytest.raises(Invalid, match="is not an IP address with port"):
        admit(cluster, **{field: address})
    admit(cluster)
    with pytest.raises(Invalid, match="is not an IP address with port"):
        cluster.run(ReportMember(member=SECOND, name="m2", **(ADDRESSES | {field: address})), node=SECOND)
