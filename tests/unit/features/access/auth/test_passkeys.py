"""The passkeys of operators, with a device in software."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from contextlib import closing
from typing import Any

import pytest
from fido2.utils import websafe_decode, websafe_encode

from girginosvm.core.clock import LogClock, SystemRandomSource
from girginosvm.core.errors import Forbidden
from girginosvm.daemon.passkeys.challenges import DURATION_MS
from girginosvm.daemon.passkeys.checker import PasskeyChecker
from girginosvm.daemon.passkeys.operator_sign_in import MAX_SIGN_INS
from girginosvm.features.access.auth import commands, sessions
from girginosvm.features.access.auth.queries import ShowUser
from girginosvm.features.access.auth.records import find_account
from girginosvm.features.access.auth.second_factor import requests as app
from girginosvm.features.access.auth.second_factor import totp
from girginosvm.features.access.auth.second_factor.commands import ResetSecondFactor
from girginosvm.features.access.auth.sign_in_settings import SetSignInSettings
from girginosvm.features.access.auth.user_changes import ChangeUser, RemoveUser
from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.access.passkey import requests
from girginosvm.features.access.passkey.commands import OpenPasskeySession, StorePasskey
from girginosvm.features.access.portal.commands import EnablePortal
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.monitoring.checklist.operation_lines import second_factor_line
from girginosvm.http.backend import Caller
from tests.support.feature_engine import ADMIN, Engine
from tests.support.passkeys import ALGORITHMS, PRESENT, VERIFIED, Device, checked_key
from tests.unit.features.access.auth.conftest import ADDRESS, FAST_HASHER, PASSWORD, SignIn

EMAIL, ORIGIN, REFUSED = "jo@example.net", "https://center.example:1997", "passkey-refused"
NODE = "00000000-0000-7000-8000-000000000001"


class Operator:
    """A user at a browser, with one device."""

    def __init__(self, sign_in: SignIn, email: str = EMAIL) -> None:
        self.node, self.engine, self.error, self.email = sign_in, sign_in.engine, sign_in.error_code, email
        self.id, self.device = find_account(self.engine.reader, email).id, Device(ORIGIN)

    async def enrol(self) -> Operator:
        self.token = (await self.node.login(self.email)).token
        self.codes = (await self.add(self.device, "Laptop", password=PASSWORD)).recovery_codes
        return self

    async def send(self, request: Any) -> Any:
        return await self.node.send_as(self.token, request)

    async def visit(self, request: Any) -> Any:
        return (await self.node.service.handle(request, Caller(address=ADDRESS))).value

    async def add(self, device: Device, name: str = "Phone", **proof: str) -> Any:
        options = await self.send(requests.BeginPasskey(origin=device.origin, name=name, **proof))
        return await self.send(requests.AddPasskey(name=name, attestation=device.create(options.public_key)))

    async def challenge(self, origin: str = ORIGIN) -> dict[str, Any]:
        return (await self.visit(requests.CreatePasskeyChallenge(origin=origin))).public_key

    async def sign(self) -> str:
        return self.device.get(await self.challenge())

    async def alone(self, assertion: str = "") -> Any:
        return await self.visit(requests.PasskeyLogin(assertion=assertion or await self.sign()))

    async def login(self, password: str = PASSWORD, **factor: str) -> Any:
        return await self.visit(sessions.Login(email=self.email, password=password, **factor))


def publish(sign_in: SignIn, url: str) -> dict[str, str]:
    sign_in.engine.run(ReportMember(member=NODE, name="h1", address="192.0.2.9:1995", api="192.0.2.9:1996"), node=NODE)
    return sign_in.engine.run(PromoteCenter(node=NODE, public_url=url))


@pytest.fixture
async def jo(sign_in: SignIn) -> Operator:
    publish(sign_in, "https://Center.Example:1997/")
    return await Operator(sign_in).enrol()


@pytest.fixture
def eve(jo: Operator) -> Operator:
    jo.engine.run(commands.CreateUser(email="eve@example.net", password=FAST_HASHER.hash(PASSWORD), must_change=False))
    return Operator(jo.node, "eve@example.net")


@pytest.mark.parametrize("algorithm", ALGORITHMS)
async def test_passkey_signs_in_alone_or_after_the_password(jo: Operator, algorithm: str) -> None:
    device = Device(ORIGIN, algorithm)
    assert (await jo.add(device, assertion=await jo.sign())).recovery_codes == ()
    jo.device = device
    assert [(await jo.alone()).email, (await jo.login(assertion=await jo.sign())).email] == [EMAIL] * 2
    assert await jo.error(jo.login()) == "code-required"
    assert await jo.error(jo.login("wrong", assertion=await jo.sign())) == "sign-in-failed"


async def test_passkey_without_user_verification_is_only_a_second_factor(jo: Operator) -> None:
    jo.device.flags = PRESENT
    assert await jo.error(jo.alone()) == REFUSED
    assert await jo.error(jo.add(Device(ORIGIN), assertion=await jo.sign())) == REFUSED
    assert (await jo.login(assertion=await jo.sign())).email == EMAIL


@pytest.mark.parametrize(
    ("attribute", "value", "code"),
    [
        ("origin", "https://center.example:1998", "passkey-address"),
        ("origin", "https://sub.center.example:1997", "passkey-address"),
        ("host", "example", REFUSED),
        ("key", Device(ORIGIN).key, REFUSED),
        ("id", b"unknown", REFUSED),
        ("flags", VERIFIED, REFUSED),
        ("user_handle", "b3RoZXI", REFUSED),
        ("client_data", {"type": "webauthn.create"}, REFUSED),
        ("client_data", {"crossOrigin": True}, REFUSED),
        ("client_data", {"challenge": "AAAA"}, REFUSED),
        ("client_data", {"challenge": 7}, "body-invalid"),
    ],
)
async def test_wrong_answer_is_refused_without_a_log_entry(jo: Operator, attribute: str, value: Any, code: str) -> None:
    setattr(jo.device, attribute, value)
    jo.node.proposed.clear()
    assert (await jo.error(jo.alone()), jo.node.proposed) == (code, [])


async def test_malformed_answers_are_refused(jo: Operator) -> None:
    for text in ("x", "[]", "{}", '{"response": 1}', '{"response": {"clientDataJSON": "ğ"}}', '{"a":' + "[" * 7000):
        assert await jo.error(jo.alone(text)) == "body-invalid"
    for value in (None, 1, "", "AAAA"):
        answer = json.loads(await jo.sign())
        answer["response"]["authenticatorData"] = value
        assert await jo.error(jo.alone(json.dumps(answer))) == REFUSED


async def test_challenge_works_once_also_at_two_centers_at_the_same_time(jo: Operator) -> None:
    assertion, elsewhere = await jo.sign(), Operator(SignIn(jo.engine))
    results = await asyncio.gather(jo.alone(assertion), elsewhere.alone(assertion), return_exceptions=True)
    assert sorted(getattr(result, "code", "") for result in results) == ["", REFUSED]
    jo.node.proposed.clear()
    assert (await jo.error(jo.alone(assertion)), jo.node.proposed) == (REFUSED, [])
    assert (await elsewhere.alone(await jo.sign())).email == EMAIL


async def test_challenge_expires_cannot_be_extended_and_is_then_forgotten(jo: Operator) -> None:
    options = await jo.challenge()
    jo.engine.ahead_ms += DURATION_MS
    extended = bytearray(websafe_decode(options["challenge"]))
    extended[18] += 1
    for each in (options, {"challenge": websafe_encode(extended)}):
        assert await jo.error(jo.alone(jo.device.get(each))) == REFUSED
    await jo.alone()
    assert len(jo.engine.rows("SELECT * FROM passkey_challenge")) == 1


async def test_counter_that_has_not_grown_is_refused_and_reported_once(jo: Operator) -> None:
    jo.device.count = 5
    await jo.alone()
    for jo.device.count in (5, 4, 0):
        assert await jo.error(jo.alone()) == REFUSED
    assert len(jo.engine.rows("SELECT 1 FROM event WHERE kind = 'user.passkey-refused'")) == 1
    assert (await jo.send(requests.ListPasskeys())).items[0].counter_failed_at
    jo.device.count = 6
    assert (await jo.alone()).email == EMAIL


async def test_session_and_password_change_no_second_factor(jo: Operator) -> None:
    for proof, code in [
        ({}, "body-invalid"),
        ({"code": jo.codes[0]}, "body-invalid"),
        ({"password": PASSWORD}, "code-wrong"),
        ({"password": PASSWORD, "code": "123456"}, "code-wrong"),
        ({"password": "wrong", "code": jo.codes[0]}, "password-wrong"),
    ]:
        changes = [
            requests.BeginPasskey(origin=ORIGIN, name="new", **proof),
            requests.DeletePasskey(passkey="laptop", **proof),
            requests.ReplacePasskeyCodes(**proof),
            app.EnableTotp(**proof),
        ]
        assert {await jo.error(jo.send(change)) for change in changes} == {code}


async def test_options_add_one_passkey_in_their_own_session(jo: Operator) -> None:
    options = (await jo.send(requests.BeginPasskey(origin=ORIGIN, name="a", assertion=await jo.sign()))).public_key
    public = options | {"challenge": (await jo.challenge())["challenge"]}

    async def add(token: str, name: str, chosen: dict[str, Any]) -> Any:
        return await jo.node.send_as(token, requests.AddPasskey(name=name, attestation=Device(ORIGIN).create(chosen)))

    assert await jo.error(add(jo.token, "a", public)) == REFUSED
    assert await jo.error(add((await jo.alone()).token, "a", options)) == REFUSED
    await add(jo.token, "a", options)
    assert await jo.error(add(jo.token, "b", options)) == REFUSED


async def test_passkey_of_another_user_proves_nothing_and_cannot_be_changed(jo: Operator, eve: Operator) -> None:
    await eve.enrol()
    assert await jo.error(jo.login(assertion=await eve.sign())) == REFUSED
    assert await jo.error(jo.add(Device(ORIGIN), assertion=await eve.sign())) == REFUSED
    passkey = (await jo.send(requests.ListPasskeys())).items[0].id
    assert await jo.error(eve.send(requests.RenamePasskey(passkey=passkey, name="mine"))) == "passkey-missing"
    assert await jo.error(eve.send(requests.ListPasskeys(user=EMAIL))) == "permission-missing"
    assert await jo.error(eve.add(jo.device, assertion=await eve.sign())) == "passkey-exists"


async def test_portal_with_the_same_host_name_neither_accepts_nor_obtains_a_signature(jo: Operator) -> None:
    jo.device.origin = "https://center.example:1998"
    jo.engine.run(EnablePortal(public_url=jo.device.origin))
    portal = PasskeyChecker("portal", jo.node.read, bytes, LogClock(jo.node), SystemRandomSource())
    assertion = jo.device.get((await portal.request_options(jo.device.origin)).public_key)
    assert await jo.error(portal.check_signature(assertion, None, is_alone=True)) == REFUSED
    assert await jo.error(jo.alone()) == "passkey-address"


async def test_first_passkey_ends_other_sessions_and_counts_as_a_second_factor(eve: Operator) -> None:
    eve.engine.run(ChangeUser(user=eve.id, role="admin"))
    eve.engine.run(SetSignInSettings(require_totp=("admin",)))
    earlier = await eve.login()
    assert (earlier.must_enable_second_factor, second_factor_line(eve.engine.reader).state) == (True, "open")
    await eve.enrol()
    assert await eve.error(eve.node.send_as(earlier.token, sessions.WhoAmI())) == "token-invalid"
    identity = await eve.send(sessions.WhoAmI())
    assert (identity.must_enable_second_factor, identity.second_factor) == (False, True)
    assert second_factor_line(eve.engine.reader).state == "ok"
    assert ShowUser(user=eve.id).fetch(eve.engine.reader).second_factor


async def test_recovery_codes_work_once_and_last_as_long_as_any_second_factor(jo: Operator) -> None:
    secret = (await jo.send(app.EnableTotp(assertion=await jo.sign()))).secret
    await jo.login(code=jo.codes[0].upper())
    assert await jo.error(jo.login(code=jo.codes[0])) == "code-wrong"
    step = jo.node.wall_ms() // totp.STEP_MS
    codes = (await jo.send(app.ConfirmTotp(code=totp.code_at(secret, step)))).recovery_codes
    await jo.login(code=totp.code_at(secret, step + 1))
    await jo.login(assertion=await jo.sign())
    await jo.send(app.DisableTotp(code=codes[0]))
    other = await jo.login(code=codes[1])
    await jo.send(requests.DeletePasskey(passkey=" LAPTOP", password=PASSWORD, code=codes[2]))
    assert await jo.error(jo.node.send_as(other.token, sessions.WhoAmI())) == "token-invalid"
    assert (jo.engine.rows("SELECT * FROM recovery_code"), (await jo.login()).email) == ([], EMAIL)


async def test_passkey_works_during_a_lockout_and_does_not_end_it(jo: Operator) -> None:
    for _ in range(10):
        await jo.error(jo.login("wrong"))
    assert (await jo.alone()).email == EMAIL
    assert await jo.error(jo.login()) == "locked-out"


@pytest.mark.parametrize(("change", "left"), [(commands.DisableUser, 1), (RemoveUser, 0), (ResetSecondFactor, 0)])
async def test_lock_deletion_and_reset_end_the_passkey(jo: Operator, change: Any, left: int) -> None:
    jo.engine.run(change(user=jo.id))
    jo.node.proposed.clear()
    assert (await jo.error(jo.alone()), jo.node.proposed) == (REFUSED, [])
    assert len(jo.engine.rows("SELECT * FROM passkey")) == left


async def test_one_time_password_needs_the_passkey_and_the_reverse(jo: Operator) -> None:
    jo.engine.run(commands.SetPassword(user=jo.id, password=FAST_HASHER.hash("only once")))
    assert [await jo.error(jo.alone()), await jo.error(jo.login("only once"))] == [REFUSED, "code-required"]
    jo.token = (await jo.login("only once", assertion=await jo.sign())).token
    await jo.send(sessions.ChangePassword(current="only once", new="cedar window tiger salt"))
    assert (await jo.alone()).email == EMAIL


async def test_after_a_reset_each_passkey_needs_the_new_password_once(jo: Operator) -> None:
    other = Device(ORIGIN)
    added = await jo.add(other, assertion=await jo.sign())
    jo.engine.run(commands.SetPassword(user=jo.id, password=FAST_HASHER.hash("new"), must_change=False))
    jo.token = (await jo.login("new", code=jo.codes[0])).token
    assert await jo.error(jo.login(assertion=await jo.sign())) == "sign-in-failed"
    assert await jo.error(jo.alone()) == REFUSED
    assert await jo.error(jo.send(requests.ReplacePasskeyCodes(assertion=await jo.sign()))) == REFUSED
    await jo.login("new", assertion=await jo.sign())
    assert (await jo.alone()).email == EMAIL
    with pytest.raises(Forbidden):  # its signature was checked just before the reset
        jo.engine.run(OpenPasskeySession(user=jo.id, passkey=added.id, token_hash="0" * 64, address=ADDRESS))
    for jo.node.is_isolated in (False, True):
        assert await jo.error(jo.alone(other.get(await jo.challenge()))) == REFUSED


async def test_sign_ins_of_one_user_are_limited(jo: Operator, eve: Operator) -> None:
    await eve.enrol()
    for _ in range(MAX_SIGN_INS):
        await jo.alone()
    jo.node.proposed.clear()
    assert (await jo.error(jo.alone()), jo.node.proposed) == ("too-many", [])
    assert (await eve.alone()).email == eve.email
    jo.engine.ahead_ms += 60_000
    assert (await jo.alone()).email == EMAIL


@pytest.mark.parametrize("is_isolated", [False, True])
async def test_wrong_second_factor_is_logged_as_a_failed_sign_in(jo: Operator, is_isolated: bool) -> None:
    jo.node.is_isolated, jo.device.key = is_isolated, Device(ORIGIN).key
    for count, factor in enumerate([{}, {"code": "123456"}, {"assertion": await jo.sign()}, {"assertion": "x"}]):
        await jo.error(jo.login(**factor))
        assert jo.node.log_output.getvalue().count("sign-in.failed") == count


async def test_another_name_needs_a_recovery_code_and_a_new_passkey(jo: Operator) -> None:
    assert publish(jo.node, "https://192.0.2.1:1997")["unusable_passkeys"] == "1"
    assert await jo.error(jo.challenge("https://192.0.2.1:1997")) == "passkey-address"
    publish(jo.node, "https://new.example:443")
    assert [await jo.error(jo.challenge()), await jo.error(jo.login())] == ["passkey-address", "code-required"]
    jo.device.origin = "https://new.example"
    assert await jo.error(jo.alone(jo.device.get(await jo.challenge(jo.device.origin)))) == REFUSED
    replaced = await jo.node.service.handle(requests.ReplacePasskeyCodes(user=EMAIL), Caller(actor=ADMIN))
    jo.token = (await jo.login(code=replaced.value.recovery_codes[0])).token
    await jo.add(Device("https://new.example"), password=PASSWORD, code=replaced.value.recovery_codes[1])
    assert [each.usable for each in (await jo.send(requests.ListPasskeys())).items] == [False, True]


async def test_without_a_leader_a_signature_gives_one_read_only_session(jo: Operator, eve: Operator) -> None:
    await eve.enrol()
    jo.node.has_leader, jo.node.is_isolated = False, True
    assertion, restarted = await jo.sign(), Operator(SignIn(jo.engine))
    restarted.node.is_isolated = True
    jo.token = (await jo.alone(assertion)).token
    assert [(await jo.send(sessions.WhoAmI())).role, (await jo.login(assertion=await jo.sign())).role] == ["viewer"] * 2
    assert [await jo.error(jo.login()), await jo.error(jo.login(code=jo.codes[0]))] == ["code-required", "code-wrong"]
    assert await jo.error(jo.login(assertion=await eve.sign())) == REFUSED
    assert [await jo.error(each.alone(assertion)) for each in (jo, restarted)] == [REFUSED] * 2
    jo.node.has_leader, jo.node.is_isolated = True, False
    assert await jo.error(jo.alone(assertion)) == REFUSED
    assert await jo.error(jo.send(requests.RenamePasskey(passkey="laptop", name="new"))) == "token-invalid"
    jo.engine.run(ResetSecondFactor(user=jo.id))
    assert await jo.error(jo.send(sessions.WhoAmI())) == "token-invalid"


async def test_names_and_number_are_checked_before_any_proof(jo: Operator) -> None:
    refusals = [await jo.error(jo.add(Device(ORIGIN), name, password="wrong")) for name in (" ", "a\nb", "laptop ")]
    assert refusals == ["body-invalid", "body-invalid", "passkey-exists"]
    for name in map(str, range(19)):
        jo.engine.run(StorePasskey(user=jo.id, session="", name=name, key=checked_key(name), hashes=()))
    assert await jo.error(jo.add(Device(ORIGIN))) == "passkey-limit"


async def test_none_is_begun_until_all_nodes_are_upgraded() -> None:
    with closing(Engine(level=3)) as engine:
        engine.run(commands.CreateUser(email=EMAIL, password=FAST_HASHER.hash(PASSWORD), must_change=False))
        jo = Operator(SignIn(engine))
        publish(jo.node, ORIGIN)
        assert (await jo.error(jo.enrol()), jo.device.host) == ("level-low", "")
        assert (await jo.send(requests.ListPasskeys())).items == []


def test_agent_does_not_import_the_library_at_its_start() -> None:
    program = "import sys, girginosvm.daemon.agent.wiring; print('fido2' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "False\n"


async def test_pin_counts_only_after_a_sign_in_with_the_password_has_shown_it(sign_in: SignIn) -> None:
    publish(sign_in, ORIGIN)
    jo = Operator(sign_in)
    jo.device.flags = PRESENT
    await jo.enrol()
    await jo.login(assertion=await jo.sign())
    jo.device.flags = PRESENT | VERIFIED
    assert await jo.error(jo.login("wrong", assertion=await jo.sign())) == "sign-in-failed"
    assert await jo.error(jo.alone()) == REFUSED
    assert await jo.error(jo.add(Device(ORIGIN), assertion=await jo.sign())) == REFUSED
    [listed] = (await jo.send(requests.ListPasskeys())).items
    assert (listed.needs_password, listed.verified) == (True, False)
    session = OpenPasskeySession(user=jo.id, passkey=listed.id, token_hash="0" * 64, address=ADDRESS)
    with pytest.raises(Forbidden, match="does not work alone yet"):
        jo.engine.run(session)

    await jo.login(assertion=await jo.sign())
    assert (await jo.alone()).email == EMAIL
    assert not (await jo.send(requests.ListPasskeys())).items[0].needs_password
    jo.engine.run(ResetSecondFactor(user=jo.id))
    assert jo.engine.rows("SELECT * FROM passkey_verified") == []


async def test_passkey_of_level_4_works_there_as_before_and_then_needs_the_password_once() -> None:
    with closing(Engine(level=4)) as engine:
        engine.run(commands.CreateUser(email=EMAIL, password=FAST_HASHER.hash(PASSWORD), must_change=False))
        jo = Operator(SignIn(engine))
        publish(jo.node, ORIGIN)
        await jo.enrol()
        await jo.login(assertion=await jo.sign())
        assert (await jo.alone()).email == EMAIL
        engine.run(ReportRelease(node=NODE, release="0.5.0", level=5), node=NODE)
        engine.raise_level(5)
        assert await jo.error(jo.alone()) == REFUSED
        await jo.login(assertion=await jo.sign())
        assert (await jo.alone()).email == EMAIL
