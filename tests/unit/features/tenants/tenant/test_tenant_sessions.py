"""What the cookie of a session is worth by itself, when it ends, and how its user notices a stranger."""

import pytest

from girginosvm.features.access.auth.second_factor import totp
from girginosvm.features.access.portal.commands import ChangePortal
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.tenant.requests import CreateSignInLink
from tests.support.tenant_users import EMAIL, NEW_PASSWORD, PASSWORD, is_signed_in, sign_in, signed_in, use_link

STRANGER = {"email": "stranger@example.org", "role": "owner"}
TOKEN = ("POST", "/v1/tokens", {"name": "ci"})
UNATTENDED = {"X-Requested-With": "unattended"}


def wait(portal, minutes):
    portal.engine.ahead_ms += minutes * 60_000
    portal.engine.run(ChangePortal(name=f"after {portal.engine.ahead_ms}"))  # the log's time passes only with an entry


async def confirm(browser, **proof):
    return (await browser.send("POST", "/v1/auth/confirm", proof)).code


async def add_second_factor(portal, browser, **password):
    secret = (await browser.send("POST", "/v1/auth/totp", password)).json["secret"]
    code = totp.code_at(secret, portal.clock.wall_ms() // totp.STEP_MS)
    return (await browser.send("POST", "/v1/auth/totp/confirm", {"code": code})).json["recovery_codes"]


def test_every_change_that_needs_a_session_needs_more_unless_it_gives_no_access():
    names = {
        kind.__name__
        for kind in REGISTRY.tenant_actions
        if kind.needs_session and kind.acts() and not kind.needs_confirmation
    }
    with_own_proof = {
        "ChangeOwnPassword",
        "ConfirmOwnIdentity",
        *(f"{verb}OwnSecondFactor" for verb in ("Begin", "Confirm", "Remove")),
        *(f"{verb}OwnPasskey" for verb in ("Begin", "Add", "Remove")),
        "ReplaceOwnCodes",
    }
    assert names - with_own_proof == {
        "SignOut",
        "RenameOwnPasskey",
        "RemoveOwnToken",
        "SetOwnLanguage",
        "SetOwnCustomerLanguage",
    }


async def test_old_session_alone_changes_no_user_and_creates_no_token(portal):
    owner, other = await signed_in(portal), f"/v1/users/{portal.tenant(portal.acme, 'member').user}"
    requests = [
        ("POST", "/v1/users", STRANGER),
        ("POST", f"{other}/invitation"),
        ("PATCH", other, {"role": "owner"}),
        ("DELETE", other),
        TOKEN,
    ]
    wait(portal, 6)
    assert [await confirm(owner, **proof) for proof in ({}, {"password": NEW_PASSWORD}, {"code": "123456"})] == [
        "password-wrong",
        "password-wrong",
        "code-wrong",
    ]
    assert {(await owner.send(*request)).code for request in requests} == {"identity-unconfirmed"}
    assert await confirm(owner, password=PASSWORD) == ""
    assert {(await owner.send(*request)).code for request in requests} == {""}
    wait(portal, 6)
    assert (await owner.send(*TOKEN)).code == "identity-unconfirmed"


async def test_confirmation_counts_for_its_own_session_only(portal):
    owner, thief = await signed_in(portal), portal.visitor()
    await sign_in(thief)
    wait(portal, 6)
    await confirm(owner, password=PASSWORD)
    assert (await thief.send(*TOKEN)).code == "identity-unconfirmed"


async def test_session_cannot_guess_the_password_and_correct_ones_lock_nobody_out(portal):
    owner = await signed_in(portal)
    portal.ms_per_request = 5000
    assert {await confirm(owner, password=PASSWORD) for _ in range(11)} == {""}
    assert [await confirm(owner, password=NEW_PASSWORD) for _ in range(11)] == ["password-wrong"] * 10 + ["locked-out"]


async def test_code_confirms_once_also_for_a_user_without_a_password(portal):
    owner = portal.tenant(portal.acme)
    code, *_ = await add_second_factor(portal, owner)
    wait(portal, 6)
    assert [await confirm(owner, **proof) for proof in ({}, {"code": "000000"})] == [
        "identity-unconfirmed",
        "code-wrong",
    ]
    assert (await owner.send("POST", "/v1/auth/password", {"new": PASSWORD})).code == "identity-unconfirmed"
    assert [await confirm(owner, code=code) for _ in range(2)] == ["", "code-wrong"]
    assert (await owner.send(*TOKEN)).status == 201


async def test_user_without_password_and_code_needs_a_new_link_of_the_billing_system(portal):
    owner = portal.tenant(portal.acme)
    assert await confirm(owner) == "identity-unconfirmed"  # or else a session could keep itself confirmed
    wait(portal, 6)
    for request in (TOKEN, ("POST", "/v1/auth/password", {"new": PASSWORD}), ("POST", "/v1/auth/totp")):
        answer = await owner.send(*request)
        assert (answer.code, "open the portal again" in answer.json["detail"]) == ("identity-unconfirmed", True)
    await use_link(owner, (await portal.as_operator(CreateSignInLink(customer="acme"))).url)
    assert (await owner.send("POST", "/v1/auth/password", {"new": PASSWORD})).status == 200


async def test_session_ends_unless_somebody_uses_it(portal):
    used, unattended = portal.tenant(portal.acme), portal.tenant(portal.acme)
    script = portal.tenant(portal.acme, token=True)
    for status in (200, 401, 401):
        wait(portal, 29)
        assert await is_signed_in(used)
        assert (await unattended.send("GET", "/v1/auth/whoami", None, UNATTENDED)).status == status
    assert (await is_signed_in(unattended), await is_signed_in(script)) == (False, True)
    entries = len(portal.engine.log)
    assert (await is_signed_in(used), len(portal.engine.log)) == (True, entries)
    await used.send("POST", "/v1/auth/logout")
    assert portal.engine.rows("SELECT * FROM tenant_session_use") == []


async def test_script_with_an_old_session_keeps_working_without_strict_contracts(portal):
    portal.engine.run(ChangePortal(strict_contracts=False))
    owner = await signed_in(portal)
    wait(portal, 120)
    assert (await owner.send("POST", "/v1/users", STRANGER)).status == 201


async def test_user_lists_and_ends_own_sessions_only(portal):
    idle = await signed_in(portal)
    wait(portal, 40)
    owner, thief, colleague = portal.visitor(), portal.visitor("203.0.113.9"), portal.tenant(portal.acme)
    for browser in (owner, thief):
        await sign_in(browser)
    sessions = {each["address"]: each for each in (await owner.send("GET", "/v1/sessions")).json["items"]}
    assert {address: each["current"] for address, each in sessions.items()} == {
        owner.address: True,
        thief.address: False,
    }
    path = f"/v1/sessions/{sessions[thief.address]['id']}"
    assert [(await client.send("DELETE", path)).code for client in (colleague, owner)] == ["session-missing", ""]
    assert [await is_signed_in(client) for client in (idle, thief, owner)] == [False, False, True]


@pytest.mark.parametrize(("role", "sees_others"), [("owner", True), ("member", False)])
async def test_activity_has_sign_ins_invitations_and_tokens(portal, role, sees_others):
    browser, colleague = await signed_in(portal, role), portal.tenant(portal.acme)
    await colleague.send("POST", "/v1/users", STRANGER)
    await browser.send(*TOKEN)
    await portal.tenant(portal.other, email="foreign@example.org").send(*TOKEN)
    answer = await browser.send("GET", "/v1/account-events")
    own = [(each["kind"], each["address"]) for each in answer.json["items"] if each["actor"] == EMAIL]
    assert own == [("tenant.token-created", browser.address), ("tenant.signed-in", browser.address)]
    assert (STRANGER["email"] in answer.text, "foreign" in answer.text) == (sees_others, False)
