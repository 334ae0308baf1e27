"""How tenants sign in: with a password, a link and a second factor, and what limits guessing."""

import asyncio
import unicodedata

import argon2
import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.access.auth.second_factor import totp
from girginosvm.features.access.auth.sign_in_settings import SetSignInSettings
from girginosvm.features.access.customer.commands import ChangeCustomer
from girginosvm.features.access.portal.commands import ChangePortal
from girginosvm.features.tenants.tenant.requests import AddTenant, ChangeTenant, CreateSignInLink
from tests.support.node_records import create_vm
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

MINUTE_MS = 60_000


async def test_sign_in_sets_a_cookie_that_scripts_cannot_read_and_sign_out_ends_it(portal):
    await add_user(portal)
    browser = portal.visitor()
    answer = await sign_in(browser, email=" ADA@Example.org ")
    assert (answer.json["email"], answer.json["customer"], answer.json["role"]) == (EMAIL, "acme", "owner")
    assert {"HttpOnly", "Secure", "SameSite=Strict", "Path=/"} <= set(answer.headers["Set-Cookie"].split("; "))
    secret = browser.session
    assert secret not in answer.text
    assert (await browser.send("POST", "/v1/auth/logout")).status == 204
    assert browser.session == ""
    browser.session = secret
    assert not await is_signed_in(browser)


@pytest.mark.parametrize(("length", "minutes"), [("", 480), ("2h", 120)])
async def test_session_expires_after_eight_hours_or_the_set_length(portal, length, minutes):
    portal.engine.run(ChangePortal(strict_contracts=False))  # or else it would end earlier, as an idle one
    if length:
        portal.engine.run(SetSignInSettings(session_length=length))
    browser = await signed_in(portal)
    portal.engine.ahead_ms += (minutes - 1) * MINUTE_MS
    assert await is_signed_in(browser)
    portal.engine.ahead_ms += 2 * MINUTE_MS
    assert not await is_signed_in(browser)


async def test_open_session_keeps_its_end_when_the_length_is_shortened(portal):
    browser = await signed_in(portal)
    portal.engine.run(SetSignInSettings(session_length="2h"))
    portal.engine.ahead_ms += 479 * MINUTE_MS
    assert await is_signed_in(browser)


async def test_password_fits_however_the_keyboard_sends_its_accents(portal):
    await add_user(portal, password="şişli güneş çiçeği yolu")
    assert (await sign_in(portal.visitor(), unicodedata.normalize("NFD", "şişli güneş çiçeği yolu"))).status == 200


async def test_failed_sign_ins_lock_one_source_without_a_log_entry(portal):
    await add_user(portal)
    entries, guesser = len(portal.engine.log), portal.visitor("2001:db8::1")
    assert [(await sign_in(guesser, "wrong")).code for _ in range(10)] == ["sign-in-failed"] * 10
    assert (await sign_in(portal.visitor("2001:db8::2"))).status == 429
    assert len(portal.engine.log) == entries
    assert (await sign_in(portal.visitor("192.0.2.9"))).status == 200
    portal.engine.ahead_ms += 15 * MINUTE_MS
    assert (await sign_in(guesser)).status == 200


async def test_guesses_from_many_sources_slow_down_strangers_but_not_the_user(portal):
    browser = await signed_in(portal)
    for number in range(30):
        await sign_in(portal.visitor(f"192.0.2.{number}"), "wrong")
    assert (await sign_in(portal.visitor("192.0.2.99"))).code == "locked-out"
    assert (await sign_in(browser)).status == 200


async def test_sign_in_with_the_same_address_in_another_customer_resets_no_counter(portal):
    await add_user(portal)
    await add_user(portal, "other", password=NEW_PASSWORD)
    guesser = portal.visitor()
    for _ in range(9):
        await sign_in(guesser, "wrong")
        assert (await sign_in(guesser, NEW_PASSWORD)).json["customer"] == "other"
    await sign_in(guesser, "wrong")
    assert (await sign_in(guesser)).code == "locked-out"


async def test_sign_in_takes_one_hash_however_many_customers_have_the_address(portal, monkeypatch):
    hashes, original = [], argon2.PasswordHasher.hash
    monkeypatch.setattr(
        argon2.PasswordHasher, "hash", lambda *args, **kw: hashes.append(1) or original(*args, **kw), raising=True
    )
    answers = []
    for customer in ("", "acme", "other"):
        if customer:
            await add_user(portal, customer, password=f"{PASSWORD} {customer}")
        hashes.clear()
        answers.append(((await sign_in(portal.visitor(), "wrong")).text, len(hashes)))
    assert answers == [(answers[0][0], 1)] * 3


async def test_user_with_the_same_password_in_two_customers_chooses_one(portal):
    await add_user(portal)
    await add_user(portal, "other")
    answer = await sign_in(portal.visitor())
    assert (answer.code, [error["detail"] for error in answer.json["errors"]]) == (
        "customer-required",
        ["acme", "other"],
    )
    assert (await sign_in(portal.visitor(), customer="Other")).json["customer"] == "other"
    assert (await sign_in(portal.visitor(), customer="third")).code == "sign-in-failed"


async def test_without_a_leader_nobody_signs_in(portal):
    browser = await signed_in(portal)
    link = await portal.as_operator(CreateSignInLink(customer="acme"))
    portal.has_leader = False
    answers = [await sign_in(portal.visitor()), await use_link(portal.visitor(), link.url)]
    assert [answer.status for answer in (*answers, await browser.send("GET", "/v1/tokens"))] == [503] * 3


async def test_link_creates_the_first_owner_and_works_once(portal):
    vm = create_vm(portal.engine, "web", project="acme")["vm"]
    link = await portal.as_operator(CreateSignInLink(customer="acme", vm="web"))
    assert link.url.startswith("https://portal.example/#/sign-in/")
    answers = await asyncio.gather(*(use_link(portal.visitor(), link.url) for _ in range(5)))
    (identity,) = (answer.json for answer in answers if answer.status == 200)
    assert (identity["email"], identity["role"], identity["vm"]) == ("ops@acme.example", "owner", vm)
    assert {answer.code for answer in answers} == {"", "link-invalid"}
    assert (await sign_in(portal.visitor(), "", email="ops@acme.example")).code == "sign-in-failed"


async def test_link_expires_after_a_minute(portal):
    link = await portal.as_operator(CreateSignInLink(customer="acme"))
    portal.engine.ahead_ms += MINUTE_MS
    assert (await use_link(portal.visitor(), link.url)).code == "link-invalid"


async def test_link_opens_no_vm_of_another_customer(portal):
    create_vm(portal.engine, "web", project="other")
    with pytest.raises(Problem, match="customer acme has no VM web"):
        await portal.as_operator(CreateSignInLink(customer="acme", vm="web"))


async def test_invitation_needs_a_good_password_and_works_once(portal):
    url = (await portal.as_operator(AddTenant(customer="acme", email=EMAIL))).invitation_url
    assert (await use_link(portal.visitor(), url)).code == "password-weak"
    assert (await use_link(portal.visitor(), url, password=PASSWORD)).json["role"] == "member"
    assert (await use_link(portal.visitor(), url, password=NEW_PASSWORD)).code == "link-invalid"
    assert (await sign_in(portal.visitor())).status == 200


async def test_password_change_needs_the_current_one_and_keeps_only_the_new_session(portal):
    browser, phone = await signed_in(portal), portal.visitor()
    await sign_in(phone)
    refused = await browser.send("POST", "/v1/auth/password", {"current": "wrong", "new": NEW_PASSWORD})
    assert (refused.status, refused.code) == (403, "password-wrong")
    await browser.send("POST", "/v1/auth/password", {"current": PASSWORD, "new": NEW_PASSWORD})
    assert (await is_signed_in(browser), await is_signed_in(phone)) == (True, False)
    assert [(await sign_in(phone, password)).status for password in (PASSWORD, NEW_PASSWORD)] == [401, 200]


def code_of(portal, secret, steps_ahead=0):
    return totp.code_at(secret, portal.clock.wall_ms() // totp.STEP_MS + steps_ahead)


async def enable_second_factor(portal, browser):
    secret = (await browser.send("POST", "/v1/auth/totp", {"password": PASSWORD})).json["secret"]
    answer = await browser.send("POST", "/v1/auth/totp/confirm", {"code": code_of(portal, secret)})
    return secret, answer.json["recovery_codes"]


async def test_each_code_and_each_recovery_code_works_once(portal):
    secret, codes = await enable_second_factor(portal, await signed_in(portal))
    assert len(set(codes)) == 10
    assert (await sign_in(portal.visitor())).code == "code-required"
    assert (await sign_in(portal.visitor(), "wrong")).code == "sign-in-failed"
    assert (await sign_in(portal.visitor(), code=code_of(portal, secret))).code == "code-wrong"
    for code in (code_of(portal, secret, 1), codes[0].upper()):
        answers = await asyncio.gather(*(sign_in(portal.visitor(), code=code) for _ in range(3)))
        assert sorted(answer.code for answer in answers) == ["", "code-wrong", "code-wrong"]


async def test_wrong_codes_from_any_source_lock_the_user(portal):
    secret, _ = await enable_second_factor(portal, await signed_in(portal))
    for number in range(10):
        assert (await sign_in(portal.visitor(f"192.0.2.{number}"), code="guess")).code == "code-wrong"
    entries = len(portal.engine.log)
    assert (await sign_in(portal.visitor(), code=code_of(portal, secret, 1))).code == "locked-out"
    assert len(portal.engine.log) == entries


async def test_links_are_no_way_around_the_second_factor(portal):
    _, codes = await enable_second_factor(portal, await signed_in(portal))
    link = (await portal.as_operator(CreateSignInLink(customer="acme"))).url
    invitation = (await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, invite=True))).invitation_url
    for url, code in zip((link, invitation), codes, strict=False):
        for typed, expected in (("", "code-required"), ("123", "code-wrong"), (code, "")):
            assert (await use_link(portal.visitor(), url, password=NEW_PASSWORD, code=typed)).code == expected


async def test_required_second_factor_leaves_only_its_set_up_until_it_is_there(portal):
    browser = await signed_in(portal)
    portal.engine.run(ChangeCustomer(customer=portal.acme, require_second_factor=True))
    assert (await browser.send("GET", "/v1/auth/whoami")).json["must_enable_second_factor"]
    assert (await browser.send("GET", "/v1/users")).code == "second-factor-required"
    assert (await browser.send("POST", "/v1/tokens", {"name": "ci"})).code == "second-factor-required"
    await enable_second_factor(portal, browser)
    assert (await browser.send("GET", "/v1/users")).status == 200


async def test_second_factor_is_removed_with_a_code_or_by_an_operator(portal):
    browser = await signed_in(portal)
    _, codes = await enable_second_factor(portal, browser)
    for password, code, expected in (("x", codes[0], 403), (PASSWORD, "", 403), (PASSWORD, codes[0], 204)):
        body = {"password": password, "code": code}
        assert (await browser.send("POST", "/v1/auth/totp/disable", body)).status == expected
    await enable_second_factor(portal, browser)
    await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, reset_second_factor=True))
    assert not await is_signed_in(browser)
    assert (await sign_in(browser)).json["recovery_codes_left"] == 0


async def test_no_secret_enters_the_log(portal):
    browser = await signed_in(portal)
    secret, codes = await enable_second_factor(portal, browser)
    token = (await browser.send("POST", "/v1/tokens", {"name": "ci"})).json["token"]
    url = (await browser.send("POST", "/v1/users", {"email": "bo@example.org"})).json["invitation_url"]
    log = b"".join(command for entry in portal.engine.log for command in entry.commands)
    secrets = (PASSWORD, browser.session, secret, *codes, token, url.rpartition("/")[2])
    assert [text for text in secrets if text.encode() in log] == []
