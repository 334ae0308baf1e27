"""Signing in without a leader: a session that may only read, on this node, for half an hour."""

from __future__ import annotations

import pytest

from girginosvm.daemon.api.read_only_sessions import DURATION_MS
from girginosvm.features.access.auth import commands, sessions
from tests.unit.features.access.auth.conftest import ADDRESS, FAST_HASHER, PASSWORD, SignIn

EMAIL = "jo@example.net"


@pytest.fixture
def isolated(sign_in: SignIn) -> SignIn:
    """Return the service without a leader; its user is an administrator."""
    sign_in.engine.run(commands.CreateUser(email="one-time@example.net", password=FAST_HASHER.hash(PASSWORD)))
    sign_in.has_leader = False
    return sign_in


async def test_user_may_read_without_leader(isolated: SignIn) -> None:
    session = await isolated.login(EMAIL)
    assert session.role == "viewer"
    caller = await isolated.service.authenticate(session.token, ADDRESS)
    assert (caller.actor.name, caller.actor.role.value) == (EMAIL, "viewer")
    isolated.engine.ahead_ms += DURATION_MS
    assert await isolated.error_code(isolated.service.authenticate(session.token, ADDRESS)) == "token-invalid"


@pytest.mark.parametrize("change", ["lock", "password"])
async def test_read_only_session_ends_with_account_change(isolated: SignIn, change: str) -> None:
    """The cluster has a leader again, and an administrator reacts to a stolen password."""
    token = (await isolated.login(EMAIL)).token
    user = (await isolated.service.authenticate(token, ADDRESS)).actor.id
    isolated.engine.run(
        commands.DisableUser(user=user)
        if change == "lock"
        else commands.SetPassword(user=user, password=FAST_HASHER.hash("another long password"))
    )
    assert await isolated.error_code(isolated.service.authenticate(token, ADDRESS)) == "token-invalid"


async def test_read_only_session_can_be_closed(isolated: SignIn) -> None:
    token = (await isolated.login(EMAIL)).token
    await isolated.send_as(token, sessions.Logout())
    assert await isolated.error_code(isolated.service.authenticate(token, ADDRESS)) == "token-invalid"


async def test_wrong_passwords_are_limited_without_leader(isolated: SignIn) -> None:
    codes = [await isolated.error_code(isolated.login(EMAIL, "wrong")) for _ in range(11)]
    assert codes == ["sign-in-failed"] * 10 + ["locked-out"]
    assert await isolated.error_code(isolated.login(EMAIL)) == "locked-out"
    assert (await isolated.login(EMAIL, address="192.0.2.99")).role == "viewer"


async def test_sign_in_does_not_reset_the_guesses_at_another_account(isolated: SignIn) -> None:
    for _ in range(9):
        assert await isolated.error_code(isolated.login("one-time@example.net", "wrong")) == "sign-in-failed"
        await isolated.login(EMAIL)
    codes = [await isolated.error_code(isolated.login("one-time@example.net", "wrong")) for _ in range(2)]
    assert codes == ["sign-in-failed", "locked-out"]


async def test_sign_in_resets_the_users_own_mistakes(isolated: SignIn) -> None:
    for _ in range(11):
        assert await isolated.error_code(isolated.login(EMAIL, "wrong")) == "sign-in-failed"
        await isolated.login(EMAIL)


async def test_one_time_password_needs_leader(isolated: SignIn) -> None:
    assert await isolated.error_code(isolated.login("one-time@example.net")) == "no-leader"
