"""The second factor of operators, and the settings for signing in. ``oathtool`` is the authenticator app."""

from __future__ import annotations

from typing import Any, NamedTuple

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.access.auth import commands, sessions
from girginosvm.features.access.auth.second_factor import requests
from girginosvm.features.access.auth.second_factor.commands import ResetSecondFactor
from girginosvm.features.access.auth.second_factor.service import MAX_FAILURES, PAUSE_MS
from girginosvm.features.access.auth.second_factor.totp import STEP_MS
from girginosvm.features.access.auth.sign_in_settings import SetSignInSettings
from girginosvm.http.backend import Caller
from tests.support.identity_servers import oathtool
from tests.unit.features.access.auth.conftest import ADDRESS, FAST_HASHER, PASSWORD, SignIn

EMAIL = "jo@example.net"
HOUR_MS = 3_600_000


class Enrolled(NamedTuple):
    """A user with a second factor, and the session in which it was set up."""

    sign_in: SignIn
    user: str
    token: str
    secret: str
    recovery_codes: tuple[str, ...]

    def next_code(self) -> str:
        self.sign_in.engine.ahead_ms += STEP_MS
        return oathtool(self.secret, self.sign_in.wall_ms())

    async def login(self, code: str, password: str = PASSWORD, address: str = ADDRESS) -> Any:
        request = sessions.Login(email=EMAIL, password=password, code=code)
        return (await self.sign_in.service.handle(request, Caller(address=address))).value

    async def refusal(self, code: str, password: str = PASSWORD, address: str = ADDRESS) -> str:
        return await self.sign_in.error_code(self.login(code, password, address))


async def enroll(sign_in: SignIn) -> Enrolled:
    token = (await sign_in.login(EMAIL)).token
    secret = (await sign_in.send_as(token, requests.EnableTotp(password=PASSWORD))).secret
    confirmed = await sign_in.send_as(token, requests.ConfirmTotp(code=oathtool(secret, sign_in.wall_ms())))
    user = (await sign_in.service.authenticate(token, ADDRESS)).actor.id
    return Enrolled(sign_in, user, token, secret, confirmed.recovery_codes)


@pytest.fixture
async def jo(sign_in: SignIn) -> Enrolled:
    return await enroll(sign_in)


async def test_sign_in_needs_password_and_code_and_a_code_works_once(jo: Enrolled) -> None:
    code = jo.next_code()
    assert await jo.refusal("") == "code-required"
    assert await jo.refusal(code, "wrong") == "sign-in-failed"
    assert (await jo.login(f"{code[:3]} {code[3:]}")).email == EMAIL
    assert await jo.refusal(code) == "code-wrong"


async def test_asking_for_the_code_is_no_failed_attempt(jo: Enrolled) -> None:
    assert {await jo.refusal("") for _ in range(11)} == {"code-required"}


async def test_set_up_needs_the_password_and_counts_only_when_confirmed(sign_in: SignIn) -> None:
    token = (await sign_in.login(EMAIL)).token
    assert await sign_in.error_code(sign_in.send_as(token, requests.EnableTotp(password="no"))) == "password-wrong"
    await sign_in.send_as(token, requests.EnableTotp(password=PASSWORD))
    assert await sign_in.error_code(sign_in.send_as(token, requests.ConfirmTotp(code="12345"))) == "code-wrong"
    await enroll(sign_in)  # signs in without a code, and ends the other session
    assert await sign_in.error_code(sign_in.service.authenticate(token, ADDRESS)) == "token-invalid"


async def test_recovery_code_works_once_and_until_new_ones_are_made(jo: Enrolled) -> None:
    first, second = jo.recovery_codes[:2]
    await jo.login(first.upper())
    assert await jo.refusal(first) == "code-wrong"
    assert (await jo.sign_in.send_as(jo.token, sessions.WhoAmI())).recovery_codes_left == 9
    new = await jo.sign_in.send_as(jo.token, requests.ReplaceRecoveryCodes(code=jo.next_code()))
    assert await jo.refusal(second) == "code-wrong"
    await jo.login(new.recovery_codes[0])


@pytest.mark.parametrize("way_out", ["wait", "unlock", "recovery code"])
async def test_wrong_codes_from_any_address_cause_a_pause(jo: Enrolled, way_out: str) -> None:
    assert {await jo.refusal("1", address=f"192.0.2.{n + 10}") for n in range(MAX_FAILURES)} == {"code-wrong"}
    assert await jo.refusal(jo.next_code()) == "locked-out"
    if way_out == "wait":
        jo.sign_in.engine.ahead_ms += PAUSE_MS
    elif way_out == "unlock":
        jo.sign_in.engine.run(commands.UnlockUser(user=jo.user))
    await jo.login(jo.recovery_codes[0] if way_out == "recovery code" else jo.next_code())


async def test_only_a_code_or_somebody_else_removes_the_second_factor(jo: Enrolled) -> None:
    sign_in = jo.sign_in
    assert await sign_in.error_code(sign_in.send_as(jo.token, requests.DisableTotp(code="1"))) == "code-wrong"
    sign_in.engine.run(commands.SetPassword(user=jo.user, password=FAST_HASHER.hash(PASSWORD), must_change=False))
    assert await jo.refusal("") == "code-required"
    await sign_in.send_as((await jo.login(jo.next_code())).token, requests.DisableTotp(code=jo.next_code()))
    again = await enroll(sign_in)
    sign_in.engine.run(ResetSecondFactor(user=jo.user))
    assert await sign_in.error_code(sign_in.service.authenticate(again.token, ADDRESS)) == "token-invalid"
    await jo.login("")


async def test_session_cannot_act_for_another_user(jo: Enrolled) -> None:
    jo.sign_in.engine.run(commands.CreateUser(email="al@example.net", password=FAST_HASHER.hash(PASSWORD)))
    request = requests.EnableTotp(user="al@example.net", password=PASSWORD)
    assert await jo.sign_in.error_code(jo.sign_in.send_as(jo.token, request)) == "permission-missing"


async def test_new_password_does_not_prolong_a_session_without_a_code(jo: Enrolled) -> None:
    jo.sign_in.engine.ahead_ms += 7 * HOUR_MS
    changed = await jo.sign_in.send_as(jo.token, sessions.ChangePassword(current=PASSWORD, new="another long password"))
    jo.sign_in.engine.ahead_ms += 2 * HOUR_MS
    assert await jo.sign_in.error_code(jo.sign_in.service.authenticate(changed.token, ADDRESS)) == "token-invalid"


async def test_sign_in_without_a_leader_needs_a_code_of_the_app(jo: Enrolled) -> None:
    jo.sign_in.has_leader, code = False, jo.next_code()
    assert await jo.refusal("") == "code-required"
    assert await jo.refusal(jo.recovery_codes[0]) == "code-wrong"
    assert (await jo.login(code)).role == "viewer"
    assert await jo.refusal(code) == "code-wrong"


async def test_right_password_does_not_reset_wrong_codes_without_a_leader(jo: Enrolled) -> None:
    jo.sign_in.has_leader = False
    assert {await jo.refusal("1", address=f"192.0.2.{n + 10}") for n in range(MAX_FAILURES)} == {"code-wrong"}
    assert await jo.refusal("") == "code-required"
    assert await jo.refusal(jo.next_code()) == "locked-out"


async def test_requirement_applies_to_open_sessions_of_its_roles(sign_in: SignIn) -> None:
    token = (await sign_in.login(EMAIL)).token
    for roles, is_required in ((("admin",), False), (("Operator", "admin"), True), (("none",), False)):
        sign_in.engine.run(SetSignInSettings(require_totp=roles))
        assert (await sign_in.service.authenticate(token, ADDRESS)).must_enable_second_factor is is_required


async def test_session_length_applies_to_new_and_open_sessions(sign_in: SignIn) -> None:
    tokens = [(await sign_in.login(EMAIL)).token]
    sign_in.engine.run(SetSignInSettings(session_length="2h"))
    tokens.append((await sign_in.login(EMAIL)).token)
    sign_in.engine.ahead_ms += HOUR_MS
    for token in tokens:
        await sign_in.service.authenticate(token, ADDRESS)
    sign_in.engine.ahead_ms += HOUR_MS + 60_000
    for token in tokens:
        assert await sign_in.error_code(sign_in.service.authenticate(token, ADDRESS)) == "token-invalid"


@pytest.mark.parametrize(
    "given",
    [{}, {"session_length": "9m"}, {"session_length": "25h"}, {"session_length": "long"}, {"require_totp": ("x",)}],
)
def test_wrong_settings_are_refused(given: dict[str, Any]) -> None:
    with pytest.raises(Invalid):
        SetSignInSettings(**given).validate()
