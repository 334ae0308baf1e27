"""The settings of the cluster for signing in: how long a session lasts, and who needs a second factor."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, Query, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.text import fold_case
from girginosvm.core.parsing.units import format_duration, parse_duration_s
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.records import USER_ROLES
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

DEFAULT_SESSION_MS: Final = 8 * 3600 * 1000
MIN_SESSION_MS: Final = 10 * 60 * 1000
# A session ends this long after the sign-in, however often it is renewed.
MAX_SESSION_MS: Final = 24 * 3600 * 1000


class SignInSettings(msgspec.Struct, frozen=True, kw_only=True):
    """``session_length`` is a duration such as 8h. Users with a role in ``require_totp`` need a second factor."""

    session_length: str
    require_totp: list[str]


def session_ms(db: Database) -> int:
    """Return how long a new or renewed session lasts."""
    return int(db.value("SELECT session_ms FROM sign_in_settings") or DEFAULT_SESSION_MS)


def _load(db: Database) -> SignInSettings:
    return SignInSettings(
        session_length=format_duration(session_ms(db) // 1000),
        require_totp=db.column("SELECT role FROM second_factor_role ORDER BY role"),
    )


@action(
    "GET /v1/auth/settings",
    cli="auth show",
    permission="signin.read",
    summary="Show how long a session lasts, and who needs a second factor",
    response=SignInSettings,
)
class ShowSignInSettings(Query, frozen=True, kw_only=True):
    """`auth set` changes them."""

    etag_rows = (("sign_in_settings", "one"), ("second_factor_role", "one"))

    def fetch(self, reader: Reader) -> SignInSettings:
        return _load(reader)


@action(
    "POST /v1/auth/settings",
    cli="auth set",
    permission="signin.change",
    summary="Set how long a session lasts, and who needs a second factor",
    audit="change the settings for signing in",
    response=SignInSettings,
    levels=(3,),
    examples=("girginosvm auth set --session-length 2h", "girginosvm auth set --require-totp admin,operator"),
)
class SetSignInSettings(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change. Both settings also apply to open sessions: a user who lacks a required
    second factor can do nothing but set it up. API tokens and users of OpenID Connect providers need none.
    """

    session_length: Annotated[
        Annotated[str, field("", max_length=20)] | None,
        field("How long a session lasts, from 10m to 24h.", duration="hours"),
    ] = None
    require_totp: Annotated[
        Annotated[tuple[Annotated[str, field("", max_length=20)], ...], field("", max_length=20)] | None,
        field("The roles whose users need a second factor, or `none`.", separated=True),
    ] = None

    def validate(self) -> None:
        if self.session_length is None and self.require_totp is None:
            raise Invalid("body-invalid", phrase("nothing to change"), hint="girginosvm auth set --help")
        if self.session_length is not None:
            _parse_session_ms(self.session_length)
        _parse_roles(self.require_totp or ())

    def apply(self, tx: Tx) -> SignInSettings:
        if self.session_length is not None:
            length_ms = _parse_session_ms(self.session_length)
            tx.execute("DELETE FROM sign_in_settings")
            tx.insert("sign_in_settings", one=1, session_ms=length_ms)
            tx.execute("UPDATE session SET expires_at_ms = ?1 WHERE expires_at_ms > ?1", (tx.log_time_ms + length_ms,))
        if self.require_totp is not None:
            tx.execute("DELETE FROM second_factor_role")
            for role in _parse_roles(self.require_totp):
                tx.insert("second_factor_role", role=role)
        settings = _load(tx)
        text = event_text(
            "sign-in.configured", length=settings.session_length, roles=", ".join(settings.require_totp) or "-"
        )
        tx.event("sign-in.configured", "user", "", text)
        return settings


def _parse_session_ms(text: str) -> int:
    try:
        length_ms = parse_duration_s(text) * 1000
    except ValueError:
        length_ms = 0
    if not MIN_SESSION_MS <= length_ms <= MAX_SESSION_MS:
        detail = phrase("invalid session length {text}; expected 10m to 24h, for example 8h or 90m", text=repr(text))
        raise Invalid("body-invalid", detail, errors=(field_error("/session_length", detail),))
    return length_ms


def _parse_roles(names: tuple[str, ...]) -> list[str]:
    roles = sorted({fold_case(name) for name in names})
    if roles == ["none"]:
        return []
    for name in roles:
        if name not in USER_ROLES:
            detail = phrase("{name} is not a role; the roles are {roles}", name=repr(name), roles=", ".join(USER_ROLES))
            raise Invalid("body-invalid", detail, errors=(field_error("/require_totp", detail),))
    return roles
