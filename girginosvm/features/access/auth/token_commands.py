"""These commands create, record and revoke API tokens. The log holds only their SHA-256 hashes."""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, Final, Literal

from girginosvm.core.action import AgentRequest, Command, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import external_users, responses, token_ownership
from girginosvm.features.access.auth.records import find_token, find_token_by_name
from girginosvm.features.access.auth.sessions import Hash
from girginosvm.features.access.grant.records import delete_grants_of
from girginosvm.features.access.ssh_key.records import delete_keys_of
from girginosvm.state.tx import Tx

Days = Annotated[int, field("Days until it expires; 0: never.", ge=0, le=3650)]
TokenRole = Annotated[
    Literal["admin", "operator", "viewer", "billing", "none"],
    field(
        "viewer: read only; operator: also manage VMs; admin: everything; billing: only customers and their VMs; "
        "none: only what `access grant` gives."
    ),
]
Answer = dict[str, Any]
_DAY_MS: Final = 24 * 3600 * 1000


@action(
    "POST /v1/tokens/record",
    permission="token.report",
    summary="Record an API token that a node has created",
    audit="create token {name} as {role}",
    response=Answer,
    status=201,
    levels=(1, 2, 3, 4),
)
class RecordToken(Command, frozen=True, kw_only=True, rename={"reuse_existing": "again"}):
    """``again``: return the existing token of this name, even if it is revoked. Used for the token from the settings,
    at every start."""

    name: Name
    role: TokenRole
    token_hash: Hash
    days: Days = 0
    reuse_existing: Annotated[bool, field("Return an existing token of this name.")] = False

    def needs_version(self) -> int:
        return {"billing": 3, "none": 4}.get(self.role, 1)

    def apply(self, tx: Tx) -> Answer:
        external_users.check_may_create_token(tx)
        row = find_token_by_name(tx, self.name)
        if row is not None and self.reuse_existing:
            return {"token": row.id, "expires_at_ms": row.expires_at_ms}
        if row is not None:
            raise Conflict(
                "token-exists",
                phrase("cannot create token {name}: the name was used before. Choose another name", name=self.name),
            )
        if not self.reuse_existing:
            token_ownership.check_token_name(tx, self.name)
        token = tx.new_id()
        expires_at_ms = tx.log_time_ms + self.days * _DAY_MS if self.days else None
        tx.insert(
            "token",
            id=token,
            created_index=tx.index,
            name=self.name,
            role=self.role,
            token_hash=self.token_hash,
            created_by=tx.actor.name,
            created_at_ms=tx.log_time_ms,
            expires_at_ms=expires_at_ms,
            revoked_at_ms=None,
        )
        tx.event("token.created", "token", token, event_text("token.created", name=self.name, role=self.role))
        return {"token": token, "expires_at_ms": expires_at_ms}


@action(
    "DELETE /v1/tokens/{token}",
    cli="token revoke",
    permission="token.revoke",
    summary="Revoke an API token",
    audit="revoke token {token}",
    response=dict[str, str],
)
class RevokeToken(Command, frozen=True, kw_only=True):
    """Programs that use the token lose access at once. The token stays in the list as revoked, and its name cannot be
    used again."""

    token: Annotated[NameOrId, field("Name or ID of the token.", resource="token")]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = find_token(tx, self.token)
        if row is None:
            raise NotFound("token-missing", phrase("API token {token} does not exist", token=self.token))
        if row.revoked_at_ms is None:
            tx.execute("UPDATE token SET revoked_at_ms = ? WHERE id = ?", (tx.log_time_ms, self.token))
            delete_keys_of(tx, self.token)
            delete_grants_of(tx, self.token)
            tx.event("token.revoked", "token", self.token, event_text("token.revoked", name=row.name))
        return {"token": self.token}


@action(
    "POST /v1/tokens",
    cli="token create",
    permission="token.create",
    summary="Create an API token",
    response=responses.NewToken,
    status=201,
    positionals=("name",),
    examples=("girginosvm token create monitoring --role viewer --days 90",),
)
class CreateToken(AgentRequest, frozen=True, kw_only=True):
    """For programs that use the API. The token is shown only once: store it safely. Choose the lowest role that the
    program needs, and an expiry time with `--days`."""

    idempotent: ClassVar[bool] = True

    name: Name
    role: TokenRole = "operator"
    days: Days = 0
