"""The passkeys of tenants, with a device in software. Those of operators have the tests of what both share."""

import pytest

from girginosvm.features.access.auth.second_factor import totp
from girginosvm.features.access.customer.commands import ChangeCustomer
from girginosvm.features.access.portal.commands import EnablePortal
from girginosvm.features.access.portal.service import list_warnings
from girginosvm.features.tenants.suspension.commands import SuspendCustomer
from girginosvm.features.tenants.tenant.requests import ChangeTenant, CreateSignInLink
from girginosvm.features.tenants.tenant.user_commands import RemoveTenant
from tests.support.passkeys import PRESENT, VERIFIED, Device
from tests.support.tenant_api import ORIGIN
from tests.support.tenant_users import (
    EMAIL,
    NEW_PASSWORD,
    PASSWORD,
    add_user,
    is_signed_in,
    sign_in,
    signed_in,
    use_link,
)
from tests.unit.features.tenants.tenant.test_tenant_sessions import TOKEN, confirm, wait

PATH, REFUSED = "/v1/auth/passkeys", "passkey-refused"


async def add(browser, name="phone", flags=PRESENT | VERIFIED, **proof):
    """Give the browser a new ``device``, and return the recovery codes."""
    browser.device = Device(ORIGIN)
    browser.device.flags = flags
    options = await browser.send("POST", f"{PATH}/options", {"origin": ORIGIN, "name": name, **proof})
    attestation = browser.device.create(options.json["public_key"])
    return (await browser.send("POST", PATH, {"name": name, "attestation": attestation})).json["recovery_codes"]


async def sign(browser):
    return browser.device.get((await browser.send("POST", f"{PATH}/challenge", {"origin": ORIGIN})).json["public_key"])


async def alone(portal, assertion):
    return await portal.visitor().send("POST", f"{PATH}/login", {"assertion": assertion})


@pytest.fixture
async def ada(portal):
    browser = await signed_in(portal)
    browser.codes = await add(browser, password=PASSWORD)
    return browser


async def test_passkey_alone_opens_its_own_customer_once(portal, ada):
    await add_user(portal, "other")
    assertion = await sign(ada)
    assert (await alone(portal, assertion)).json["customer"] == "acme"
    index = portal.engine.reader.applied_index
    ada.device.flags = PRESENT
    assert [(await alone(portal, each)).code for each in (assertion, await sign(ada))] == [REFUSED] * 2
    assert portal.engine.reader.applied_index == index


async def test_password_needs_the_own_passkey_or_a_new_recovery_code(portal, ada):
    visitor, eve = portal.visitor(), portal.tenant(portal.other)
    await add(eve)
    ada.device.flags = PRESENT
    for factor, code in [
        ({}, "code-required"),
        ({"assertion": await sign(eve)}, REFUSED),
        ({"assertion": await sign(ada), "password": NEW_PASSWORD}, "sign-in-failed"),
        ({"assertion": await sign(ada)}, ""),
        ({"code": ada.codes[0]}, ""),
        ({"code": ada.codes[0]}, "code-wrong"),
    ]:
        assert (await sign_in(visitor, **factor)).code == code


async def test_links_and_new_passwords_do_not_replace_the_passkey(portal, ada):
    link = (await portal.as_operator(CreateSignInLink(customer="acme"))).url
    invitation = (await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, invite=True))).invitation_url
    for url, fields in [(link, {}), (invitation, {"password": NEW_PASSWORD})]:
        assert (await use_link(portal.visitor(), url, **fields)).code == "code-required"
        assert (await use_link(portal.visitor(), url, assertion=await sign(ada), **fields)).code == ""
    assert (await alone(portal, await sign(ada))).code == ""


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", f"{PATH}/options", {"origin": ORIGIN, "name": "new"}),
        ("DELETE", f"{PATH}/Phone", {}),
        ("POST", f"{PATH}/recovery-codes", {}),
        ("POST", "/v1/auth/totp", {}),
    ],
)
async def test_change_of_second_factors_needs_what_a_sign_in_needs(portal, ada, method, path, body):
    eve = portal.tenant(portal.acme)
    await add(eve)
    ada.device.flags = PRESENT
    for proof, code in [
        ({"password": PASSWORD}, "code-wrong"),
        ({"password": PASSWORD, "code": "123456"}, "code-wrong"),
        ({"code": ada.codes[0]}, "password-wrong"),
        ({"assertion": await sign(eve)}, REFUSED),
        ({"assertion": await sign(ada)}, REFUSED),
        ({"assertion": await sign(ada), "password": NEW_PASSWORD}, "password-wrong"),
        ({"password": PASSWORD, "code": ada.codes[0]}, ""),
    ]:
        portal.clock.passed_ms += 30_000  # for the limit of changes
        assert (await ada.send(method, path, body | proof)).code == code
    assert await confirm(ada, code=ada.codes[0]) == "code-wrong"


async def test_user_without_a_password_adds_one_only_soon_after_the_link_and_confirms_with_it(portal):
    early, late = portal.tenant(portal.acme), portal.tenant(portal.acme)
    await add(early)
    wait(portal, 6)
    assert (await late.send("POST", f"{PATH}/options", {"origin": ORIGIN, "name": "a"})).code == "identity-unconfirmed"
    assert (await early.send(*TOKEN)).code == "identity-unconfirmed"
    assert [await confirm(early, assertion=await sign(early)), (await early.send(*TOKEN)).code] == ["", ""]


async def test_passkey_is_the_required_second_factor_also_while_suspended(portal):
    ada, earlier = await signed_in(portal), portal.visitor()
    await sign_in(earlier)
    portal.engine.run(ChangeCustomer(customer=portal.acme, require_second_factor=True))
    portal.engine.run(SuspendCustomer(customer=portal.acme))
    await add(ada, password=PASSWORD)
    assert ((await ada.send("GET", "/v1/vms")).code, await is_signed_in(earlier)) == ("", False)
    assert (await alone(portal, await sign(ada))).json["suspended"]
    await ada.send("DELETE", f"{PATH}/phone", {"assertion": await sign(ada)})
    assert (await ada.send("GET", "/v1/vms")).code == "second-factor-required"
    assert portal.engine.rows("SELECT * FROM tenant_recovery_code") == []


async def test_app_comes_and_goes_beside_the_passkey(portal, ada):
    secret = (await ada.send("POST", "/v1/auth/totp", {"assertion": await sign(ada)})).json["secret"]
    code = totp.code_at(secret, portal.clock.wall_ms() // totp.STEP_MS)
    codes = (await ada.send("POST", "/v1/auth/totp/confirm", {"code": code})).json["recovery_codes"]
    assert (await sign_in(portal.visitor(), assertion=await sign(ada))).code == ""
    assert (await ada.send("POST", "/v1/auth/totp/disable", {"password": PASSWORD, "code": codes[0]})).code == ""
    answers = [(await sign_in(portal.visitor(), code=each)).code for each in ("", ada.codes[0], codes[1])]
    assert answers == ["code-required", "code-wrong", ""]


async def test_lock_and_reset_end_the_passkey(portal, ada):
    await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, locked=True))
    assert (await alone(portal, await sign(ada))).code == "tenant-locked"
    await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, locked=False, reset_second_factor=True))
    assert [(await alone(portal, await sign(ada))).code, (await sign_in(ada)).code] == [REFUSED, ""]


async def test_removed_user_leaves_no_passkey(portal, ada):
    portal.engine.run(RemoveTenant(customer=portal.acme, user=ada.user))
    assert portal.engine.rows("SELECT * FROM passkey") == []


async def test_copied_passkey_is_refused_and_shown_in_the_activity(portal, ada):
    ada.device.count = 3
    assert [(await alone(portal, await sign(ada))).code for _ in range(2)] == ["", REFUSED]
    assert (await ada.send("GET", "/v1/account-events")).json["items"][0]["kind"] == "tenant.passkey-refused"


async def test_no_sign_in_without_a_leader(portal, ada):
    portal.has_leader = False
    assert (await alone(portal, await sign(ada))).status == 503


async def test_another_name_warns_the_operator_and_the_host_header_changes_nothing(portal, ada):
    assertion = await sign(ada)
    assert "old-passkeys" not in list_warnings(portal.engine.reader)
    portal.engine.run(EnablePortal(public_url="https://cloud.example"))
    assert "old-passkeys" in list_warnings(portal.engine.reader)
    refusal = await alone(portal, assertion)
    assert refusal.json["detail"] == "passkeys do not work at this address; open https://cloud.example"
    assert [(await sign_in(ada, code=code)).code for code in ("", ada.codes[0])] == ["code-required", ""]


@pytest.mark.parametrize("change", [{"password": NEW_PASSWORD}, {"invite": True}])
async def test_after_a_reset_the_passkey_needs_the_new_password_once(portal, ada, change):
    changed = await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, **change))
    if changed.invitation_url:
        await use_link(ada, changed.invitation_url, password=NEW_PASSWORD, code=ada.codes[0])
    link = (await portal.as_operator(CreateSignInLink(customer="acme"))).url
    assert (await use_link(ada, link, assertion=await sign(ada))).code == ""
    assert (await alone(portal, await sign(ada))).code == REFUSED
    await sign_in(ada, password=NEW_PASSWORD, assertion=await sign(ada))
    assert (await alone(portal, await sign(ada))).code == ""


async def test_misused_account_is_unlocked_without_its_passkeys_and_password(portal, ada):
    for change in ({"locked": True}, {"locked": False, "reset_second_factor": True, "password": NEW_PASSWORD}):
        await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, **change))
    assert [(await alone(portal, await sign(ada))).code, (await sign_in(ada)).code] == [REFUSED, "sign-in-failed"]
    assert (await sign_in(ada, password=NEW_PASSWORD)).code == ""


@pytest.mark.parametrize(("password", "last"), [(PASSWORD, ""), (NEW_PASSWORD, "locked-out")])
async def test_only_wrong_passwords_in_a_confirmation_lock_out(portal, ada, password, last):
    for _ in range(12):
        portal.clock.passed_ms += 30_000  # for the limit of changes
        body = {"origin": ORIGIN, "name": "new", "password": password, "assertion": await sign(ada)}
        answer = await ada.send("POST", f"{PATH}/options", body)
    assert answer.code == last


@pytest.mark.parametrize("password", [PASSWORD, ""])
async def test_later_pin_counts_after_the_password_or_after_the_link_of_a_user_who_has_none(portal, password):
    ada = await signed_in(portal) if password else portal.tenant(portal.acme)
    await add(ada, flags=PRESENT, password=password)

    async def by_link():
        url = (await portal.as_operator(CreateSignInLink(customer="acme", user=ada.user))).url
        assert (await use_link(portal.visitor(), url, assertion=await sign(ada))).code == ""

    async def by_password():
        assert (await sign_in(portal.visitor(), assertion=await sign(ada))).code == ""

    as_owner = by_password if password else by_link
    await as_owner()
    ada.device.flags = PRESENT | VERIFIED
    if password:
        await by_link()
    assert (await alone(portal, await sign(ada))).code == REFUSED
    if password:
        assert (await ada.send("POST", f"{PATH}/recovery-codes", {"assertion": await sign(ada)})).code == REFUSED
    await as_owner()
    assert (await alone(portal, await sign(ada))).code == ""
