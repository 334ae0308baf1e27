"""The part of the recorded log about second factors and identity providers."""

from __future__ import annotations

import msgspec

from girginosvm.core.access import Role
from girginosvm.features.access.auth import sessions
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.access.auth.second_factor import commands as factors
from girginosvm.features.access.auth.second_factor.service import MAX_FAILURES
from girginosvm.features.access.auth.sign_in_settings import SetSignInSettings
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.auth.user_changes import ChangeUser, RemoveUser
from girginosvm.features.access.identity_provider import commands as providers
from girginosvm.features.access.identity_provider.records import GroupRole, ProviderSettings
from tests.support.log_recorder import LogRecorder

_HASH = "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$c2Vjb25kZmFjdG9y"
_SEALED = "sealed:1:c2VjcmV0"
_EMAIL, _ADDRESS = "eda@example.org", "192.0.2.40"


def record_sign_ins(log: LogRecorder) -> None:
    """A user sets up, uses and loses a second factor, and another one signs in through a directory."""
    log.run(SetSignInSettings(session_length="2h", require_totp=("operator",)))
    _record_second_factor(log)
    _record_provider(log)
    log.run(SetSignInSettings(session_length="8h", require_totp=("none",)))


def _set_up(log: LogRecorder, user: str) -> str:
    log.run(factors.BeginSecondFactor(user=user, secret=_SEALED))
    (row,) = log.engine.rows("SELECT id FROM second_factor WHERE user = ?", user)
    log.run(factors.UseCode(user=user, factor=row["id"], step=5))
    log.run(factors.StoreRecoveryCodes(user=user, factor=row["id"], hashes=(digest("one"), digest("two"))))
    return row["id"]


def _record_second_factor(log: LogRecorder) -> None:
    user = log.run(CreateUser(email=_EMAIL, password=_HASH))["user"]
    factor = _set_up(log, user)
    log.expect_refusal("second-factor-exists", factors.BeginSecondFactor(user=user, secret=_SEALED))
    log.run(sessions.RecordSignInAttempt(email=_EMAIL, address=_ADDRESS))
    log.run(sessions.WithdrawSignInAttempt(email=_EMAIL, address=_ADDRESS))
    for _ in range(MAX_FAILURES):
        assert not log.run(factors.UseCode(user=user, factor=factor, step=5))["accepted"]
    log.expect_refusal("locked-out", factors.UseCode(user=user, factor=factor, step=6))
    assert log.run(factors.UseCode(user=user, factor=factor, recovery_hash=digest("one")))["accepted"]
    log.run(factors.StoreRecoveryCodes(user=user, factor=factor, hashes=(digest("three"),)))
    common = {"user": user, "address": _ADDRESS, "checked": digest(_HASH)}
    log.expect_refusal("code-required", sessions.OpenSession(**common, token_hash=digest("first")))
    log.run(sessions.OpenSession(**common, token_hash=digest("first"), factor=factor))
    log.run(sessions.ReplacePassword(**common, password=_HASH, token_hash=digest("second"), session=digest("first")))
    log.run(factors.RemoveSecondFactor(user=user, factor=factor))
    _set_up(log, user)
    log.run(factors.ResetSecondFactor(user=user))
    _set_up(log, user)
    log.run(ChangeUser(user=user, role="viewer"))
    log.run(RemoveUser(user=user))


def _record_provider(log: LogRecorder) -> None:
    roles = (GroupRole("admins", Role.ADMIN),)
    settings = ProviderSettings(kind="ldap", server="ldaps://ldap.example.org", base_dn="dc=example", roles=roles)
    store = providers.StoreIdentityProvider(name="corp", settings=settings, secret=_SEALED)
    provider = log.run(store)["provider"]
    log.expect_refusal("name-taken", store)
    session = providers.OpenExternalSession(
        provider=provider,
        revision=1,
        subject="entryUUID 01",
        name="ada",
        login="ada",
        role=Role.ADMIN,
        token_hash=digest("third"),
        address=_ADDRESS,
    )
    log.run(session)
    log.run(providers.EndExternalSessions(provider=provider, subject=session.subject))
    log.run(msgspec.structs.replace(store, id=provider, revision=1))
    log.expect_refusal("provider-changed", session)
    log.run(msgspec.structs.replace(session, revision=2, role=Role.VIEWER))
    if log.engine.reader.level >= 4:
        settings = msgspec.structs.replace(settings, domains=("example",), primary_group=True)
        log.run(msgspec.structs.replace(store, id=provider, revision=2, settings=settings))
    log.run(providers.RemoveIdentityProvider(provider=provider))
