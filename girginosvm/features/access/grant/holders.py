"""Finds the user, group or API token that a request names."""

from __future__ import annotations

from typing import Annotated, Literal, NamedTuple

from girginosvm.core.access import Role
from girginosvm.core.errors import Invalid, NotFound, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.text import lowercase_email
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.records import find_account, find_token_by_name
from girginosvm.features.access.identity_provider.records import find_provider
from girginosvm.features.access.identity_provider.roles import role_of_group
from girginosvm.state.records import Database

Who = Annotated[
    str, field("A user's e-mail address, token:NAME, or group:PROVIDER/GROUP.", min_length=1, max_length=512)
]


class Holder(NamedTuple):
    """Somebody who can have grants."""

    kind: Literal["user", "group", "token"]
    id: str
    name: str  # as requests and lists spell it
    role: Role  # in the whole cluster
    subject: tuple[str, str]  # resource and ID of its events
    state: Literal["active", "locked", "revoked", "expired"] = "active"


def get_holder(db: Database, text: str, now_ms: int) -> Holder:
    """Return the holder that a text names. A bare name without @ is that of an API token."""
    text = text.strip()
    kind, _, name = (part.strip() for part in text.partition(":"))
    match kind.lower() if name else "":
        case "group":
            return _group(db, name)
        case "token":
            hint = phrase(
                "to see the tokens: girginosvm token list; to create one: girginosvm token create NAME --role none"
            )
            return _token(db, name, now_ms, hint)
        case "user":
            return _user(db, name)
    hint = phrase("name a user by the e-mail address, and a group as group:PROVIDER/GROUP")
    return _user(db, text) if "@" in text else _token(db, text, now_ms, hint)


def _user(db: Database, email: str) -> Holder:
    user = find_account(db, email.lower()) or find_account(db, lowercase_email(email))
    if user is None:
        detail = phrase("user {user} does not exist", user=email)
        hint = phrase("an administrator creates it: girginosvm user create EMAIL --role none")
        raise NotFound("user-missing", detail, hint=hint, errors=(field_error("/who", detail),))
    return Holder("user", user.id, user.email, user.role, ("user", user.id), "locked" if user.disabled else "active")


def _token(db: Database, name: str, now_ms: int, hint: Message) -> Holder:
    token = find_token_by_name(db, name.lower())
    if token is None:
        detail = phrase("API token {token} does not exist", token=name)
        raise NotFound("token-missing", detail, hint=hint, errors=(field_error("/who", detail),))
    holder = Holder("token", token.id, f"token:{token.name}", token.role, ("token", token.id))
    if token.revoked_at_ms is not None:
        return holder._replace(state="revoked")
    return holder._replace(state="expired") if token.expires_at_ms and token.expires_at_ms <= now_ms else holder


def _group(db: Database, text: str) -> Holder:
    name, _, group = (part.strip() for part in text.partition("/"))
    if not group or any(character < " " or "\x7f" <= character <= "\x9f" for character in group):
        detail = phrase("name a user by the e-mail address, and a group as group:PROVIDER/GROUP")
        raise Invalid("body-invalid", detail, errors=(field_error("/who", detail),))
    provider = find_provider(db, name.lower())
    if provider is None:
        detail = phrase("identity provider {name} does not exist", name=repr(name))
        raise NotFound("provider-missing", detail, errors=(field_error("/who", detail),))
    holder = f"{provider.name}/{group.lower() if provider.kind == 'ldap' else group}"
    return Holder(
        "group", holder, f"group:{holder}", role_of_group(provider.settings, group), ("provider", provider.id)
    )
