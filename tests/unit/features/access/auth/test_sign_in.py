"""Signing in, sessions and API tokens, on a real database."""

from __future__ import annotations

import asyncio
import json
from datetime import datetime

import msgspec
import pytest
from argon2 import extract_parameters

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Conflict, Forbidden, Problem, SafetyCheckFailed, Unauthenticated
from girginosvm.features.access.auth import commands, queries, sessions, sign_in_attempts, token_commands
from girginosvm.features.access.auth.sign_in_settings import DEFAULT_SESSION_MS, MAX_SESSION_MS
from girginosvm.features.access.auth.tokens import digest
from girginosvm.http.backend import Caller
from tests.support.feature_engine import Engine
from tests.unit.features.access.auth.conftest import ADDRESS, FAST_HASHER, PASSWORD, SignIn


async def test_sign_in_accepts_turkish_capitals(sign_in: SignIn):
    email = "ADMİN@EXAMPLE.NET"
    sign_in.engine.run(commands.CreateUser(email=email, password=FAST_HASHER.hash(PASSWORD), must_change=False))
    for typed in (email, "admin@example.net"):
        assert (await sign_in.login(typed)).email == "admin@example.net"
        assert queries.resolve_user(sign_in.engine.reader, typed)


async def test_account_of_release_0_1_0_keeps_turkish_letters():
    engine = Engine(level=1)
    try:
        create = commands.CreateUser(email="ışık@example.net", password=FAST_HASHER.hash(PASSWORD), must_change=False)
        engine.run(create)
        assert (await SignIn(engine).login(" ışık@Example.net")).email == "ışık@example.net"
        assert queries.resolve_user(engine.reader, "ışık@example.net")
    finally:
        engine.close()


async def test_correct_password_opens_session_for_eight_hours(sign_in: SignIn):
    session = await sign_in.login(" JO@example.net ")
    assert (session.email, session.role, session.must_change_password) == ("jo@example.net", "operator", False)
    caller = await sign_in.service.authenticate(session.token, ADDRESS)
    assert caller.actor is not None
    assert (caller.actor.kind, caller.actor.role) == ("session", Role.OPERATOR)
    sign_in.engine.ahead_ms = DEFAULT_SESSION_MS + 1000
    assert await sign_in.error_code(sign_in.service.authenticate(session.token, ADDRESS)) == "token-invalid"


async def test_every_failed_sign_in_gets_same_response(sign_in: SignIn):
    sign_in.engine.run(commands.CreateUser(email="off@example.net", password=FAST_HASHER.hash(PASSWORD)))
    disabled_user = sign_in.engine.rows("SELECT id FROM user WHERE email = 'off@example.net'")[0]["id"]
    sign_in.engine.run(commands.DisableUser(user=disabled_user))
    failures = []
    for email, password in (
        ("jo@example.net", "wrong"),
        ("nobody@example.net", PASSWORD),
        ("off@example.net", PASSWORD),
    ):
        sign_in.proposed.clear()
        with pytest.raises(Unauthenticated) as caught:
            await sign_in.login(email, password)
        failures.append((caught.value.body(), tuple(sign_in.proposed)))
    assert failures == [failures[0]] * 3
    assert failures[0][1] == ("CountAttempt",)
    lines = [json.loads(line) for line in sign_in.log_output.getvalue().splitlines()]
    assert [(line["account"], line["address"]) for line in lines] == [
        ("jo@example.net", ADDRESS),
        ("", ADDRESS),
        ("off@example.net", ADDRESS),
    ]


def test_unknown_account_costs_as_much_hashing_as_known_one(sign_in: SignIn):
    verifier = sign_in.service._password_verifier
    unknown, known = verifier._dummy_hash, verifier._hasher.hash(PASSWORD)
    assert extract_parameters(unknown) == extract_parameters(known)
    assert not verifier._matches_hash(unknown, PASSWORD)


@pytest.mark.parametrize("email", ["jo@example.net", "nobody@example.net"])
async def test_ten_failures_lock_account_for_one_address(sign_in: SignIn, email: str):
    for _ in range(sign_in_attempts.MAX_ATTEMPTS):
        assert await sign_in.error_code(sign_in.login(email, "wrong")) == "sign-in-failed"
    entries = len(sign_in.proposed)
    assert await sign_in.error_code(sign_in.login(email, PASSWORD)) == "locked-out"
    assert len(sign_in.proposed) == entries  # a locked caller costs no log entry
    assert (await sign_in.login("jo@example.net", address="192.0.2.2")).email == "jo@example.net"
    sign_in.engine.ahead_ms = sign_in_attempts.LOCKOUT_MS + 1000
    assert (await sign_in.login("jo@example.net")).email == "jo@example.net"


async def test_parallel_attempts_do_not_exceed_limit(sign_in: SignIn):
    answers = await asyncio.gather(
        *(sign_in.login("jo@example.net", "wrong") for _ in range(30)), return_exceptions=True
    )
    codes = [answer.code for answer in answers if isinstance(answer, Problem)]
    assert (codes.count("sign-in-failed"), codes.count("locked-out")) == (10, 20)


async def test_address_that_tries_many_accounts_is_locked(sign_in: SignIn):
    for number in range(sign_in_attempts.MAX_ADDRESS_ATTEMPTS):
        sign_in.engine.run(sessions.RecordSignInAttempt(email=f"u{number}@example.net", address=ADDRESS))
    assert await sign_in.error_code(sign_in.login("jo@example.net")) == "locked-out"


async def test_successful_sign_in_resets_failures(sign_in: SignIn):
    for _ in range(3):
        for _ in range(sign_in_attempts.MAX_ATTEMPTS - 1):
            assert await sign_in.error_code(sign_in.login("jo@example.net", "wrong")) == "sign-in-failed"
        await sign_in.login("jo@example.net")


async def test_session_is_renewed_once_in_last_five_minutes(sign_in: SignIn):
    session = await sign_in.login("jo@example.net")
    assert await sign_in.error_code(sign_in.send_as(session.token, sessions.Refresh())) == "refresh-too-early"
    sign_in.engine.ahead_ms = DEFAULT_SESSION_MS - sessions.REFRESH_WINDOW_MS + 1000
    new = await sign_in.send_as(session.token, sessions.Refresh())
    assert new.token != session.token
    assert await sign_in.error_code(sign_in.send_as(session.token, sessions.Refresh())) == "token-invalid"
    repeated = sessions.RotateSession(token_hash=digest(session.token), new_hash="0" * 64)
    with pytest.raises(Unauthenticated):
        sign_in.engine.run(repeated)
    assert (await sign_in.send_as(new.token, sessions.WhoAmI())).name == "jo@example.net"


async def test_user_lists_and_ends_only_own_sessions(sign_in: SignIn):
    sign_in.engine.run(
        commands.CreateUser(email="eve@example.net", password=FAST_HASHER.hash(PASSWORD), must_change=False)
    )
    eve = await sign_in.login("eve@example.net")
    old, new = await sign_in.login("jo@example.net", address="192.0.2.8"), await sign_in.login("jo@example.net")
    listed = (await sign_in.send_as(new.token, sessions.ListOwnSessions())).items
    assert [(session.address, session.here) for session in listed] == [(ADDRESS, True), ("192.0.2.8", False)]
    end = sessions.EndOwnSession(session=listed[1].id)
    assert await sign_in.error_code(sign_in.send_as(eve.token, end)) == "session-missing"
    await sign_in.send_as(new.token, end)
    assert await sign_in.error_code(sign_in.service.authenticate(old.token, ADDRESS)) == "token-invalid"
    assert await sign_in.service.authenticate(new.token, ADDRESS)


async def test_logout_and_new_password_end_sessions(sign_in: SignIn):
    first, second = await sign_in.login("jo@example.net"), await sign_in.login("jo@example.net")
    await sign_in.send_as(first.token, sessions.Logout())
    assert await sign_in.error_code(sign_in.service.authenticate(first.token, ADDRESS)) == "token-invalid"
    wrong = sessions.ChangePassword(current="wrong", new="another long one")
    assert await sign_in.error_code(sign_in.send_as(second.token, wrong)) == "password-wrong"
    change = sessions.ChangePassword(current=PASSWORD, new="another long one")
    third = await sign_in.send_as(second.token, change)
    assert await sign_in.error_code(sign_in.service.authenticate(second.token, ADDRESS)) == "token-invalid"
    assert (await sign_in.service.authenticate(third.token, ADDRESS)).must_change_password is False
    assert await sign_in.error_code(sign_in.login("jo@example.net")) == "sign-in-failed"


async def test_password_changed_during_check_opens_no_session(sign_in: SignIn):
    jo = sign_in.engine.rows("SELECT id FROM user")[0]["id"]
    new = commands.SetPassword(user=jo, password=FAST_HASHER.hash("the new password"), must_change=False)
    sign_in.change_during_password_check(new)
    assert await sign_in.error_code(sign_in.login("jo@example.net")) == "sign-in-failed"
    session = await sign_in.login("jo@example.net", "the new password")
    newest = msgspec.structs.replace(new, password=FAST_HASHER.hash("the newest password"))
    sign_in.change_during_password_check(newest)
    change = sessions.ChangePassword(current="the new password", new="what a thief would like")
    assert await sign_in.error_code(sign_in.send_as(session.token, change)) == "password-wrong"
    assert sign_in.engine.rows("SELECT 1 FROM session") == []
    assert await sign_in.login("jo@example.net", "the newest password")


@pytest.mark.parametrize("offset_days", [-365, 365])
async def test_wrong_clock_does_not_change_session_or_lock_duration(sign_in: SignIn, offset_days: int):
    sign_in.clock_offset_ms = offset_days * 24 * 3600 * 1000
    session = await sign_in.login("jo@example.net")
    ends_ms = datetime.fromisoformat(session.expires_at).timestamp() * 1000
    assert ends_ms == pytest.approx(sign_in.wall_ms() + DEFAULT_SESSION_MS, abs=5_000)
    for _ in range(sign_in_attempts.MAX_ATTEMPTS):
        assert await sign_in.error_code(sign_in.login("jo@example.net", "wrong")) == "sign-in-failed"
    with pytest.raises(Unauthenticated) as caught:
        await sign_in.login("jo@example.net")
    assert sign_in_attempts.LOCKOUT_MS - 5_000 <= caught.value.retry_after_s * 1000 <= sign_in_attempts.LOCKOUT_MS
    assert await sign_in.service.authenticate(session.token, ADDRESS)
    sign_in.engine.ahead_ms = DEFAULT_SESSION_MS + 1000
    assert await sign_in.error_code(sign_in.service.authenticate(session.token, ADDRESS)) == "token-invalid"
    sign_in.clock_offset_ms -= 3 * 24 * 3600 * 1000
    assert await sign_in.error_code(sign_in.service.authenticate(session.token, ADDRESS)) == "token-invalid"


async def test_renewed_session_ends_after_one_day(sign_in: SignIn):
    session = await sign_in.login("jo@example.net")
    for hours in (8, 16):
        sign_in.engine.ahead_ms = hours * 3600 * 1000 - 120_000 * hours // 8
        session = await sign_in.send_as(session.token, sessions.Refresh())
    sign_in.engine.ahead_ms = 24 * 3600 * 1000 - 300_000
    session = await sign_in.send_as(session.token, sessions.Refresh())
    assert await sign_in.error_code(sign_in.send_as(session.token, sessions.Refresh())) == "session-ends"
    assert await sign_in.service.authenticate(session.token, ADDRESS)
    sign_in.engine.ahead_ms = MAX_SESSION_MS + 1000
    assert await sign_in.error_code(sign_in.service.authenticate(session.token, ADDRESS)) == "token-invalid"


async def test_first_administrator_is_created_once(engine: Engine):
    sign_in = SignIn(engine)
    password = await sign_in.service.create_first_admin("admin@local")
    assert len(password) >= 20
    assert await sign_in.service.create_first_admin("admin@local") == ""
    with pytest.raises(Conflict):
        engine.run(commands.CreateFirstAdministrator(email="b@local", password=FAST_HASHER.hash(PASSWORD)))
    session = await sign_in.login("admin@local", password)
    assert (session.must_change_password, session.role) == (True, "admin")
    assert (await sign_in.service.authenticate(session.token, ADDRESS)).must_change_password
    new = await sign_in.send_as(session.token, sessions.ChangePassword(current=password, new="a password of my own"))
    assert not (await sign_in.service.authenticate(new.token, ADDRESS)).must_change_password


async def test_first_password_is_saved_before_it_is_proposed(engine: Engine):
    sign_in = SignIn(engine)

    def full(_: str) -> str:
        raise OSError("disk full")

    with pytest.raises(OSError, match="disk full"):
        await sign_in.service.create_first_admin("admin@local", full)
    assert await sign_in.service.create_first_admin("admin@local", lambda _: "saved by an earlier start")
    assert (await sign_in.login("admin@local", "saved by an earlier start")).must_change_password


async def test_api_token_expires_and_can_be_revoked(sign_in: SignIn):
    root = Caller(actor=Actor("local", "local", "root", Role.ADMIN))
    token = (
        await sign_in.service.handle(token_commands.CreateToken(name="billing", role="viewer", days=1), root)
    ).value
    assert token.token.startswith("ops-")
    caller = await sign_in.service.authenticate(token.token, ADDRESS)
    assert (caller.actor.kind, caller.actor.role, caller.actor.name) == ("token", Role.VIEWER, "billing")
    assert await sign_in.error_code(sign_in.send_as(token.token, sessions.Refresh())) == "not-a-session"
    assert (
        await sign_in.error_code(sign_in.send_as(token.token, token_commands.CreateToken(name="more")))
        == "permission-missing"
    )
    assert (
        await sign_in.error_code(sign_in.service.handle(token_commands.CreateToken(name="billing"), root))
        == "token-exists"
    )
    second = (await sign_in.service.handle(token_commands.CreateToken(name="second", days=1), root)).value
    sign_in.engine.run(token_commands.RevokeToken(token=token.id))
    assert await sign_in.error_code(sign_in.service.authenticate(token.token, ADDRESS)) == "token-invalid"
    assert await sign_in.service.authenticate(second.token, ADDRESS)
    sign_in.engine.ahead_ms = 24 * 3600 * 1000 + 1000
    assert await sign_in.error_code(sign_in.service.authenticate(second.token, ADDRESS)) == "token-invalid"


async def test_cluster_token_stays_revoked(sign_in: SignIn):
    await sign_in.service.register_cluster_token("shared-secret")
    await sign_in.service.register_cluster_token("shared-secret")
    caller = await sign_in.service.authenticate("shared-secret", ADDRESS)
    assert caller.actor.role is Role.ADMIN
    sign_in.engine.run(token_commands.RevokeToken(token=caller.actor.id))
    await sign_in.service.register_cluster_token("shared-secret")
    assert await sign_in.error_code(sign_in.service.authenticate("shared-secret", ADDRESS)) == "token-invalid"


async def test_last_administrator_cannot_be_disabled(engine: Engine):
    for email in ("a@local", "b@local"):
        engine.run(commands.CreateUser(email=email, password=FAST_HASHER.hash(PASSWORD), role="admin"))
    first, second = (row["id"] for row in engine.rows("SELECT id FROM user ORDER BY email"))
    engine.run(commands.DisableUser(user=first))
    with pytest.raises(SafetyCheckFailed):
        engine.run(commands.DisableUser(user=second))
    engine.run(commands.EnableUser(user=first))
    engine.run(commands.DisableUser(user=second))


async def test_users_may_not_send_internal_commands(sign_in: SignIn):
    from girginosvm.core import access

    for kind in (
        sessions.OpenSession,
        token_commands.RecordToken,
        commands.CreateFirstAdministrator,
        sessions.RecordSignInAttempt,
    ):
        with pytest.raises(Forbidden):
            access.authorize(Actor("session", "u", "u", Role.ADMIN), kind.action.permission)
    assert not access.is_allowed(Role.OPERATOR, commands.CreateUser.action.permission)
    assert not access.is_allowed(Role.OPERATOR, token_commands.RevokeToken.action.permission)


async def test_database_has_no_secrets(sign_in: SignIn):
    session = await sign_in.login("jo@example.net")
    root = Caller(actor=Actor("local", "local", "root", Role.ADMIN))
    token = (await sign_in.service.handle(token_commands.CreateToken(name="billing"), root)).value
    stored = b"".join(file.read_bytes() for file in sign_in.engine.path.parent.iterdir())
    for secret in (session.token, token.token, PASSWORD):
        assert secret.encode() not in stored
    assert digest(session.token).encode() in stored


async def test_lists_show_states_without_hashes(sign_in: SignIn):
    from girginosvm.features.access.auth.queries import ListTokens, ListUsers, resolve_user

    await sign_in.login("jo@example.net")
    root = Caller(actor=Actor("local", "local", "root", Role.ADMIN))
    token = (await sign_in.service.handle(token_commands.CreateToken(name="billing"), root)).value
    sign_in.engine.run(token_commands.RevokeToken(token=token.id))
    user_list = ListUsers().fetch(sign_in.engine.reader)
    token_list = ListTokens(filter="state=revoked").fetch(sign_in.engine.reader)
    assert [(user.email, user.sessions) for user in user_list.items] == [("jo@example.net", 1)]
    assert [(token.name, token.state, token.expires_at) for token in token_list.items] == [("billing", "revoked", None)]
    encoded = msgspec.json.encode([user_list, token_list])
    assert b"argon2" not in encoded
    assert digest(token.token).encode() not in encoded
    assert resolve_user(sign_in.engine.reader, "JO@example.net") == user_list.items[0].id
