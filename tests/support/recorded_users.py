"""The part of the recorded log about users, sessions and tokens."""

from __future__ import annotations

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.features.access.auth import commands as auth
from girginosvm.features.access.auth import sessions as auth_sessions
from girginosvm.features.access.auth import token_commands as auth_tokens
from girginosvm.features.access.auth.tokens import digest
from tests.support.feature_engine import ADMIN
from tests.support.log_recorder import ADA, HASH, LogRecorder

BOB = Actor("session", "bob", "bob@example.org", Role.ADMIN, "192.0.2.9")


def record_users(log: LogRecorder) -> None:
    log.run(auth.CreateFirstAdministrator(email="admin@local", password=HASH))
    log.expect_refusal("administrator-exists", auth.CreateFirstAdministrator(email="b@local", password=HASH))
    bob = log.run(auth.CreateUser(email="Bob@example.org", password=HASH), actor=ADA)["user"]
    log.expect_refusal("user-exists", auth.CreateUser(email="bob@example.org", password=HASH))
    log.run(auth.SetPassword(user=bob, password=HASH + "2", must_change=False))
    for _ in range(2):
        log.run(auth_sessions.RecordSignInAttempt(email="bob@example.org", address="192.0.2.9"))
    checked = digest(HASH + "2")
    session = auth_sessions.OpenSession(user=bob, token_hash="a" * 64, address="192.0.2.9", checked=checked)
    log.run(session)
    log.expect_refusal("sign-in-failed", msgspec.structs.replace(session, checked=digest(HASH)))
    log.expect_refusal("refresh-too-early", auth_sessions.RotateSession(token_hash="a" * 64, new_hash="b" * 64))
    log.advance_time(8 * 3600 * 1000 - 60_000)
    log.run(auth_sessions.RotateSession(token_hash="a" * 64, new_hash="b" * 64))
    _record_lockouts(log, bob)
    replace = auth_sessions.ReplacePassword(
        user=bob, password=HASH, checked=checked, token_hash="e" * 64, address="2001:db8::9"
    )
    log.run(replace)
    log.expect_refusal("password-wrong", replace)
    log.run(auth_sessions.CloseSession(token_hash="e" * 64))
    log.run(auth_tokens.RecordToken(name="bobs", role="admin", token_hash="f" * 64), actor=BOB)
    token_actor = Actor("token", log.id("token", "bobs"), "bobs", Role.ADMIN, "192.0.2.9")
    log.run(auth.DisableUser(user=bob, keep_tokens=True))
    log.expect_refusal("own-account", auth.EnableUser(user=bob), actor=token_actor)
    assert log.run(auth.DisableUser(user=bob))["tokens"] == ["bobs"]
    log.expect_refusal("sign-in-failed", session)
    log.run(auth.EnableUser(user=bob))
    log.expect_refusal(
        "last-administrator", auth.DisableUser(user=log.engine.rows("SELECT id FROM user ORDER BY role")[0]["id"])
    )
    token = log.run(auth_tokens.RecordToken(name="billing", role="operator", token_hash="c" * 64, days=90))["token"]
    log.expect_refusal("name-reserved", auth_tokens.RecordToken(name="root", role="viewer", token_hash="d" * 64))
    log.expect_refusal("token-exists", auth_tokens.RecordToken(name="billing", role="viewer", token_hash="d" * 64))
    log.run(auth_tokens.RevokeToken(token=token), actor=ADMIN)


def _record_lockouts(log: LogRecorder, bob: str) -> None:
    for email in ("bob@example.org", "nobody@example.org"):
        for _ in range(10):
            log.run(auth_sessions.RecordSignInAttempt(email=email, address="2001:db8::9"))
        log.expect_refusal("locked-out", auth_sessions.RecordSignInAttempt(email=email, address="2001:db8::a"))
    log.run(auth.UnlockUser(user=bob))
