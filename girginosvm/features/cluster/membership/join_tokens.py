"""These actions create, list and revoke join tokens. Each token admits one node or witness."""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, Final

from girginosvm.core.action import AgentRequest, Command, ListQuery, action
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership.records import MemberRow, StoredJoinToken
from girginosvm.features.cluster.membership.responses import TOKEN_LIFETIME_MS, JoinToken, JoinTokenInfo, JoinTokens
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx

TokenHash = Annotated[str, field("SHA-256, hex.", pattern=r"^[0-9a-f]{64}$", pattern_help="64 hexadecimal digits")]
ID_DIGITS: Final = 12  # of the hash: too few to admit a node or to find the token
_LIST_SQL: Final = (
    "SELECT substr(token_hash, 1, {digits:d}) AS id, created_index, created_by, expires_at_ms, used_by, "
    "expires_at_ms - {life:d} AS created_at_ms, "
    "coalesce((SELECT name FROM member WHERE member.id = used_by), "
    "(SELECT name FROM member_gone WHERE member_gone.id = used_by), used_by) AS used_name, CASE "
    "WHEN revoked_at_ms IS NOT NULL THEN 'revoked' WHEN used_by <> '' THEN 'used' "
    "WHEN expires_at_ms <= {now:d} THEN 'expired' ELSE 'active' END AS state FROM join_token"
)


class _ListedToken(Record, frozen=True, kw_only=True):
    """A row of ``_LIST_SQL``."""

    id: str
    state: str
    created_by: str
    created_at_ms: int
    expires_at_ms: int
    used_name: str


def id_of(token_hash: str) -> str:
    """Return the id under which a token is listed and revoked."""
    return token_hash[:ID_DIGITS]


TOKEN_IDS: Final = f"SELECT substr(token_hash, 1, {ID_DIGITS}) AS id, '' AS name FROM join_token"


def resolve(reader: Reader, text: str) -> str | None:
    """Return the id if there is such a token. The token itself is not accepted."""
    row = reader.one("SELECT 1 FROM join_token WHERE substr(token_hash, 1, ?) = ?", (ID_DIGITS, text))
    return text if row else None


def node_of(reader: Reader, token: str) -> tuple[str, str] | None:
    """Return name and state of the member that has joined with the token of this ID, or None."""
    row = reader.load_one(
        MemberRow,
        "SELECT member.* FROM join_token JOIN member ON member.id = used_by WHERE substr(token_hash, 1, ?) = ?",
        (ID_DIGITS, token),
    )
    return (row.name, row.state) if row else None


@action(
    "POST /v1/membership/tokens",
    cli="membership token create",
    permission="membership.token",
    summary="Create a join token, valid for 10 minutes and one node",
    response=JoinToken,
    status=201,
    examples=("girginosvm cluster token create",),
)
class CreateJoinToken(AgentRequest, frozen=True, kw_only=True):
    """The token is shown only once, together with the command for the node that joins. A witness joins with such a
    token, too."""

    idempotent: ClassVar[bool] = True


@action(
    "POST /v1/membership/tokens/record",
    permission="membership.report",
    summary="Store a join token",
    audit="create a join token",
    response=dict[str, Any],
)
class RecordJoinToken(Command, frozen=True, kw_only=True):
    """The token is valid for 10 minutes and for one node. Only its hash is stored. Old tokens are deleted."""

    token_hash: TokenHash

    def apply(self, tx: Tx) -> dict[str, Any]:
        tx.execute("DELETE FROM join_token WHERE expires_at_ms <= ?", (tx.log_time_ms - TOKEN_LIFETIME_MS,))
        expires_at_ms = tx.log_time_ms + TOKEN_LIFETIME_MS
        tx.insert(
            "join_token",
            token_hash=self.token_hash,
            created_index=tx.index,
            created_by=tx.actor.name,
            expires_at_ms=expires_at_ms,
            used_by="",
            revoked_at_ms=None,
        )
        text = event_text("membership.token-created", token=id_of(self.token_hash))
        tx.event("membership.token-created", "membership", "", text)
        return {"expires_at_ms": expires_at_ms}


@action(
    "GET /v1/membership/tokens",
    cli="membership token list",
    permission="membership.token",
    summary="List join tokens, oldest first",
    response=JoinTokens,
)
class ListJoinTokens(ListQuery, frozen=True, kw_only=True):
    """Used, expired and revoked tokens stay in the list for at least 10 minutes after their end."""

    def fetch(self, reader: Reader) -> JoinTokens:
        columns = {name: name for name in ("id", "state", "created_by")} | {
            "created_at": "created_at_ms",
            "expires_at": "expires_at_ms",
            "used_by": "used_name",
        }
        sql = _LIST_SQL.format(digits=ID_DIGITS, life=TOKEN_LIFETIME_MS, now=reader.log_time_ms)
        rows, next_cursor = load_page(_ListedToken, reader, sql, columns, self)
        return JoinTokens([_describe_token(row) for row in rows], next_cursor, reader.applied_index)


@action(
    "DELETE /v1/membership/tokens/{token}",
    cli="membership token revoke",
    permission="membership.token",
    summary="Revoke a join token",
    audit="revoke join token {token}",
    response=dict[str, str],
    examples=("girginosvm cluster token delete 3f9a1c20d4e7",),
)
class RevokeJoinToken(Command, frozen=True, kw_only=True):
    """No node can join with the token any more. A node that has joined with it stays a member; to remove it, use
    `cluster remove`."""

    token: Annotated[NameOrId, field("ID of the token, from `cluster token list`.", resource="join-token")]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = tx.load_one(
            StoredJoinToken,
            "SELECT * FROM join_token WHERE substr(token_hash, 1, ?) = ? ORDER BY token_hash",
            (ID_DIGITS, self.token),
        )
        if row is None:
            raise NotFound("join-token-missing", phrase("join token {token} does not exist", token=self.token))
        if row.revoked_at_ms is None:
            tx.execute("UPDATE join_token SET revoked_at_ms = ? WHERE token_hash = ?", (tx.log_time_ms, row.token_hash))
            text = event_text("membership.token-revoked", token=self.token, by=row.created_by)
            tx.event("membership.token-revoked", "membership", "", text)
        return {"token": self.token}


def _describe_token(row: _ListedToken) -> JoinTokenInfo:
    return JoinTokenInfo(
        id=row.id,
        state=row.state,
        created_by=row.created_by,
        created_at=rfc3339(row.created_at_ms),
        expires_at=rfc3339(row.expires_at_ms),
        used_by=row.used_name,
    )
