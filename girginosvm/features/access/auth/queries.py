"""These queries list users and API tokens, without their hashes."""

from __future__ import annotations

from typing import Final

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.features.access.auth import responses, service
from girginosvm.features.access.auth.commands import UserRef, get_user
from girginosvm.features.access.auth.records import (
    find_account,
    find_account_by_id,
    find_token,
    find_token_by_name,
)
from girginosvm.features.shared.answers import to_answer
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_USERS: Final = (
    "SELECT id, created_index, email, role, must_change AS must_change_password, disabled, created_at_ms, "
    "(SELECT count(*) FROM session WHERE session.user = user.id AND expires_at_ms > {now:d}) AS sessions, "
    "EXISTS (SELECT 1 FROM second_factor f WHERE f.user = user.id AND confirmed) "
    "OR EXISTS (SELECT 1 FROM passkey p WHERE p.user = user.id) AS second_factor, "
    "ifnull((SELECT provider FROM external_user e WHERE e.user = user.id), '') AS provider FROM user"
)
_TOKENS: Final = (
    "SELECT id, created_index, name, role, created_by, created_at_ms, expires_at_ms, revoked_at_ms, CASE "
    "WHEN revoked_at_ms IS NOT NULL THEN 'revoked' WHEN expires_at_ms <= {now:d} THEN 'expired' ELSE 'active' END "
    "AS state FROM token"
)


@action("GET /v1/users", cli="user list", permission="user.read", summary="List users", response=responses.Users)
class ListUsers(ListQuery, frozen=True, kw_only=True):
    """Includes locked users."""

    def fetch(self, reader: Reader) -> responses.Users:
        columns = {name: name for name in ("id", "email", "role", "disabled", "sessions", "second_factor", "provider")}
        rows, next_cursor = fetch_page(
            reader, _USERS.format(now=reader.log_time_ms), {**columns, "created_at": "created_at_ms"}, self
        )
        return responses.Users([to_answer(responses.User, row) for row in rows], next_cursor, reader.applied_index)


@action(
    "GET /v1/tokens", cli="token list", permission="token.read", summary="List API tokens", response=responses.Tokens
)
class ListTokens(ListQuery, frozen=True, kw_only=True):
    """Includes revoked and expired tokens. The secrets themselves are not stored and cannot be shown."""

    def fetch(self, reader: Reader) -> responses.Tokens:
        columns = {name: name for name in ("id", "name", "role", "state", "created_by")}
        times = {"created_at": "created_at_ms", "expires_at": "expires_at_ms"}
        rows, next_cursor = fetch_page(reader, _TOKENS.format(now=reader.log_time_ms), {**columns, **times}, self)
        return responses.Tokens([to_answer(responses.Token, row) for row in rows], next_cursor, reader.applied_index)


@action("GET /v1/users/{user}", cli="user show", permission="user.read", summary="Show a user", response=responses.User)
class ShowUser(Query, frozen=True, kw_only=True):
    """Shows the role, the number of sessions, and how the user signs in."""

    etag_rows = (("user", "id"),)
    user: UserRef

    def fetch(self, reader: Reader) -> responses.User:
        sql = f"SELECT * FROM ({_USERS.format(now=reader.log_time_ms)}) WHERE id = ?"
        (row,) = reader.all(sql, (get_user(reader, self.user).id,))
        return to_answer(responses.User, row)


def resolve_user(reader: Reader, text: str) -> str | None:
    """Return the ID of the user with this e-mail address or ID."""
    user = find_account_by_id(reader, text) or find_account(reader, service.normalize_email(reader, text))
    return user.id if user else None


def resolve_token(reader: Reader, text: str) -> str | None:
    """Return the ID of the token with this name or ID. The token itself is not accepted."""
    token = find_token(reader, text) or find_token_by_name(reader, text)
    return token.id if token else None
