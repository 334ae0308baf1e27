"""Response types of the auth feature."""

from __future__ import annotations

import msgspec


class User(msgspec.Struct, frozen=True, kw_only=True):
    """A user. ``disabled``: the user is locked. ``sessions``: number of active sessions. ``provider``: the identity
    provider through which the user signs in; empty for a local user."""

    id: str
    email: str
    role: str
    disabled: bool
    must_change_password: bool
    sessions: int
    created_at: str
    second_factor: bool = False
    provider: str = ""


class Users(msgspec.Struct, frozen=True):
    """A page of users."""

    items: list[User]
    next: str
    applied_index: int


class Token(msgspec.Struct, frozen=True, kw_only=True):
    """An API token. Its secret was shown once, when it was created."""

    id: str
    name: str
    role: str
    state: str
    created_by: str
    created_at: str
    expires_at: str | None


class Tokens(msgspec.Struct, frozen=True):
    """A page of API tokens."""

    items: list[Token]
    next: str
    applied_index: int


class Session(msgspec.Struct, frozen=True, kw_only=True):
    """A new session. ``token`` is only shown in this answer."""

    token: str
    expires_at: str
    email: str
    role: str
    must_change_password: bool
    must_enable_second_factor: bool = False


class OwnSession(msgspec.Struct, frozen=True, kw_only=True):
    """A session of the current user. ``here``: the session of this request."""

    id: str
    address: str
    began_at: str
    expires_at: str
    here: bool


class OwnSessions(msgspec.Struct, frozen=True):
    """All active sessions of the current user, newest first."""

    items: list[OwnSession]


class NewToken(msgspec.Struct, frozen=True, kw_only=True):
    """A new API token. ``token`` is only shown in this answer."""

    id: str
    name: str
    role: str
    token: str
    expires_at: str | None


class ProjectRole(msgspec.Struct, frozen=True):
    """The role in a single project."""

    project: str
    role: str


class Identity(msgspec.Struct, frozen=True, kw_only=True):
    """The user or API token that sent the request. ``uses_password`` is false for users of OpenID Connect.
    ``role`` holds in the whole cluster; ``projects`` has the roles in single projects, if there are any.
    ``waiting_for_second_factor`` has those that hold only when the user has set up a second factor."""

    kind: str
    name: str
    role: str
    projects: list[ProjectRole] | msgspec.UnsetType = msgspec.UNSET
    waiting_for_second_factor: list[ProjectRole] | msgspec.UnsetType = msgspec.UNSET
    must_change_password: bool
    must_enable_second_factor: bool = False
    second_factor: bool = False
    recovery_codes_left: int = 0
    provider: str = ""
    uses_password: bool = False


class UserResult(msgspec.Struct, frozen=True):
    """ID of the user that was created or changed."""

    user: str


class RemainingSchedule(msgspec.Struct, frozen=True):
    """A schedule that a locked user has added. It runs until it is deleted. ``vm`` is project/name."""

    id: str
    vm: str
    action: str
    cron: str


class Disabled(msgspec.Struct, frozen=True, omit_defaults=True):
    """ID of the locked user, the names of the API tokens that were revoked, and the schedules that remain."""

    user: str
    tokens: tuple[str, ...] = ()
    schedules: tuple[RemainingSchedule, ...] = ()


class UserChanged(msgspec.Struct, frozen=True, omit_defaults=True):
    """The answer names the user, the API tokens that were revoked, and the user's schedules, which keep running."""

    user: str
    tokens: tuple[str, ...] = ()
    schedules: tuple[RemainingSchedule, ...] = ()
