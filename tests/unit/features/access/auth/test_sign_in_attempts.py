"""Limits on sign-in attempts, and what lifts a lock."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest

from girginosvm.core.errors import Unauthenticated
from girginosvm.features.access.auth import commands, sessions, sign_in_attempts
from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.cluster.membership.commands import ReportMember
from tests.support.feature_engine import Engine
from tests.unit.features.access.auth.conftest import FAST_HASHER, PASSWORD, SignIn

N1 = "11111111-1111-4111-8111-111111111111"
EMAIL = "jo@example.net"
HASH = FAST_HASHER.hash(PASSWORD)


def attempt(engine: Engine, times: int, email: str = EMAIL, address: str = "192.0.2.9") -> int:
    """Make a number of attempts, and return how many were allowed."""
    allowed = 0
    for _ in range(times):
        with contextlib.suppress(Unauthenticated):
            engine.run(sessions.RecordSignInAttempt(email=email, address=address))
            allowed += 1
    return allowed


def create_user(engine: Engine) -> str:
    return str(engine.run(commands.CreateUser(email=EMAIL, password=HASH))["user"])


def lifting_commands() -> list[Any]:
    return [
        commands.SetPassword(user="", password=HASH),
        commands.EnableUser(user=""),
        commands.UnlockUser(user=""),
        PromoteCenter(node=N1, public_url="https://c.example:1997", admin_email=EMAIL, admin_password=HASH),
    ]


@pytest.mark.parametrize("command", lifting_commands(), ids=lambda command: type(command).__name__)
def test_administrator_action_lifts_lock(engine: Engine, command: Any) -> None:
    engine.run(ReportMember(member=N1, name="n1", address="192.0.2.1:1995", api="192.0.2.1:1996"), node=N1)
    jo = create_user(engine)
    assert attempt(engine, 12) == sign_in_attempts.MAX_ATTEMPTS
    if "user" in command.__struct_fields__:
        command = type(command)(**{name: getattr(command, name) for name in command.__struct_fields__} | {"user": jo})
    engine.run(command)
    assert attempt(engine, 1) == 1


def test_new_account_starts_without_failed_attempts(engine: Engine) -> None:
    assert attempt(engine, 12) == sign_in_attempts.MAX_ATTEMPTS
    create_user(engine)
    assert attempt(engine, 1) == 1


def test_ipv6_network_counts_as_one_source(engine: Engine) -> None:
    create_user(engine)
    assert sum(attempt(engine, 4, address=f"2001:db8::{n:x}") for n in range(1, 6)) == sign_in_attempts.MAX_ATTEMPTS
    assert attempt(engine, 1, address="2001:db8:0:1::1") == 1
    assert attempt(engine, 1, address="::ffff:192.0.2.9") == 1
    assert (
        sum(attempt(engine, 5, address=f"{prefix}192.0.2.9") for prefix in ("", "::ffff:"))
        == sign_in_attempts.MAX_ATTEMPTS - 1
    )


def test_attempts_from_many_addresses_slow_account_down(engine: Engine) -> None:
    create_user(engine)
    assert (
        sum(attempt(engine, 1, address=f"198.51.100.{n}") for n in range(40)) == sign_in_attempts.MAX_ACCOUNT_ATTEMPTS
    )
    engine.ahead_ms += sign_in_attempts.PAUSE_MS
    assert sum(attempt(engine, 1, address=f"203.0.113.{n}") for n in range(5)) == 1
    assert attempt(engine, 1, email="other@example.net", address="203.0.113.9") == 1


async def test_known_source_is_exempt_from_slowdown(sign_in: SignIn) -> None:
    office = "192.0.2.20"
    await sign_in.login(EMAIL, address=office)
    for n in range(sign_in_attempts.MAX_ADDRESS_ATTEMPTS):
        sign_in.engine.run(sessions.RecordSignInAttempt(email=f"u{n}@example.net", address=office))
    for n in range(sign_in_attempts.MAX_ACCOUNT_ATTEMPTS):
        sign_in.engine.run(sessions.RecordSignInAttempt(email=EMAIL, address=f"198.51.100.{n}"))
    assert await sign_in.error_code(sign_in.login("new@example.net", address=office)) == "locked-out"
    assert await sign_in.error_code(sign_in.login(EMAIL, address="203.0.113.1")) == "locked-out"
    assert (await sign_in.login(EMAIL, address=office)).email == EMAIL
    sign_in.engine.ahead_ms += sign_in_attempts.PAUSE_MS
    assert (await sign_in.login(EMAIL, address="203.0.113.1")).email == EMAIL


async def test_event_log_reports_locks_and_failures_once(sign_in: SignIn) -> None:
    for _ in range(2):
        assert await sign_in.error_code(sign_in.login(EMAIL, "wrong")) == "sign-in-failed"
    await sign_in.login(EMAIL)
    attempt(sign_in.engine, 50)
    attempt(sign_in.engine, 50, email="my password, typed in the wrong field")
    assert sign_in.engine.event_texts("s%") == [
        "jo@example.net signed in from 192.0.2.1 after 2 failed attempts",
        "sign-in of jo@example.net from 192.0.2.9 was blocked for 15 minutes after 10 attempts",
        "sign-in of an unknown user from 192.0.2.9 was blocked for 15 minutes after 10 attempts",
    ]


@pytest.mark.parametrize("email", ["a" * 255, "", " "])
async def test_impossible_address_adds_no_log_entry(sign_in: SignIn, email: str) -> None:
    assert await sign_in.error_code(sign_in.login(email, "x")) == "sign-in-failed"
    assert sign_in.proposed == []


def test_feature_level_1_keeps_rules_of_release_0_1_0() -> None:
    engine = Engine(level=1)
    jo = create_user(engine)
    assert attempt(engine, 12) == sign_in_attempts.MAX_ATTEMPTS
    engine.run(commands.SetPassword(user=jo, password=HASH))
    assert attempt(engine, 1) == 0
    assert attempt(engine, 12, address="2001:db8::1") == sign_in_attempts.MAX_ATTEMPTS
    assert attempt(engine, 1, address="2001:db8::2") == 1
    engine.close()
