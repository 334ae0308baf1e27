"""Invitations and forgotten passwords: whom their links let in, and how often a mailbox can be written to."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.features.access.auth.second_factor import totp
from girginosvm.features.tenants.mail import limits
from girginosvm.features.tenants.mail.addresses import smtp_address
from girginosvm.features.tenants.mail.deliveries import RecordForgottenPassword
from girginosvm.features.tenants.mail.settings_commands import ChangeMail, SetMailLanguage
from girginosvm.features.tenants.tenant.requests import AddTenant, ChangeTenant
from girginosvm.features.tenants.tenant.user_commands import RemoveTenant
from tests.support.customer_mail import BRAND, MINUTE_MS, MailCluster, links_in
from tests.support.tenant_api import ORIGIN, Answer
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


async def forget(cloud: MailCluster, email: str = EMAIL, client: str = "", **headers: str) -> Answer:
    return await cloud.portal.visitor(client).send("POST", "/v1/auth/reset", {"email": email}, headers)


async def reset_link(cloud: MailCluster) -> str:
    await forget(cloud)
    (mail,) = await cloud.deliver()
    return links_in(mail)[0]


async def choose_password(cloud: MailCluster, link: str, **fields: str) -> Answer:
    return await use_link(cloud.portal.visitor(), link, password=NEW_PASSWORD, **fields)


def is_stored(cloud: MailCluster, link: str) -> bool:
    files = b"".join(file.read_bytes() for file in cloud.engine.path.parent.iterdir())
    entries = b"".join(command for entry in cloud.engine.log for command in entry.commands)
    return link.rpartition("/")[2][:12].encode() in files + entries


async def test_invitation_has_the_brand_and_the_language_and_a_link_that_is_not_stored(cloud: MailCluster) -> None:
    cloud.run(SetMailLanguage(customer=cloud.acme, language="tr"))
    shown = await cloud.portal.as_operator(AddTenant(customer="acme", email=EMAIL))
    (mail,) = await cloud.deliver()
    message, (link,) = mail.message, links_in(mail)
    assert (mail.recipients, message["Subject"]) == ([EMAIL], f"{BRAND}: Davetiniz")
    assert (message["From"], message["Reply-To"]) == (f"{BRAND} <cloud@example.net>", "help@example.net")
    assert not is_stored(cloud, link)
    assert (await choose_password(cloud, link)).status == 200
    assert [(await choose_password(cloud, each)).code for each in (link, shown.invitation_url)] == ["link-invalid"] * 2


async def test_mailed_invitation_ends_with_its_inviter_and_with_the_next_one(cloud: MailCluster) -> None:
    owner = await signed_in(cloud.portal)
    for name in ("bob", "eve"):
        await owner.send("POST", "/v1/users", {"email": f"{name}@example.org"})
    links = {mail.recipients[0]: links_in(mail)[0] for mail in await cloud.deliver()}
    await cloud.portal.as_operator(ChangeTenant(customer="acme", user="bob@example.org", invite=True))
    assert (await choose_password(cloud, links["bob@example.org"])).code == "link-invalid"
    cloud.run(RemoveTenant(customer=cloud.acme, user=EMAIL))
    assert (await choose_password(cloud, links["eve@example.org"])).code == "link-invalid"
    assert [mail.recipients for mail in await cloud.deliver()] == [["bob@example.org"]]


async def test_tenant_can_neither_flood_a_mailbox_nor_choose_a_text(cloud: MailCluster) -> None:
    owner = cloud.portal.tenant(cloud.acme, email="pay-at-evil.example@example.org")
    for email in ("victim", "vic.tim", "Victim+1", "victim+2", "victim+3", "x<victim"):
        assert (await owner.send("POST", "/v1/users", {"email": f"{email}@example.org"})).status == 201
    mails = await cloud.deliver()
    assert (len(mails), [mail for mail in mails if "evil" in mail.text + str(mail.message)]) == (3, [])
    assert sorted(row.error[:17] for row in cloud.listed("failed")) == ["no e-mail can be ", "too many e-mails "]
    for number in range(20):
        await owner.send("POST", "/v1/users", {"email": f"stranger{number}@example.org"})
    assert len(await cloud.deliver()) == limits.INVITATIONS_OF_CUSTOMER.most - 4


@pytest.mark.parametrize(
    "text", ["a@b.org,c@d.org", "a@b.org>", "=?utf-8?q?a?=@b.org", '"a b"@c.org', "a%b.org@c.org", "a@b.org\n", "a@b"]
)
def test_only_one_plain_address_gets_into_a_header(text: str) -> None:
    assert (smtp_address(text), smtp_address("ada@örnek.com.tr")) == ("", "ada@xn--rnek-4qa.com.tr")


async def test_reset_link_works_once_and_ends_the_sessions(cloud: MailCluster) -> None:
    browser = await signed_in(cloud.portal)
    cloud.run(SetMailLanguage(customer=cloud.acme, language="tr", user=EMAIL))
    await forget(cloud, " ADA@example.org", Host="evil.example", **{"X-Forwarded-Host": "evil.example"})
    (mail,) = await cloud.deliver()
    (link,) = links_in(mail)
    assert (link.startswith(f"{ORIGIN}/#/reset/"), mail.message["Content-Language"]) == (True, "tr")
    assert (is_stored(cloud, link), await is_signed_in(browser)) == (False, True)
    assert (await use_link(cloud.portal.visitor(), link)).code == "password-weak"
    assert [(await choose_password(cloud, link)).status for _ in range(2)] == [200, 401]
    assert not await is_signed_in(browser)
    assert [(await sign_in(browser, password)).status for password in (PASSWORD, NEW_PASSWORD)] == [401, 200]


async def test_reset_link_expires_and_does_not_replace_an_invitation(cloud: MailCluster) -> None:
    await add_user(cloud.portal)
    invited = await cloud.portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, invite=True))
    await cloud.deliver()
    link = await reset_link(cloud)
    cloud.pass_time(30 * MINUTE_MS)
    assert (await choose_password(cloud, link)).code == "link-invalid"
    assert (await choose_password(cloud, invited.invitation_url)).status == 200


async def test_reset_link_does_not_bypass_the_second_factor(cloud: MailCluster) -> None:
    browser = await signed_in(cloud.portal)
    secret = (await browser.send("POST", "/v1/auth/totp", {"password": PASSWORD})).json["secret"]
    step = cloud.engine.now_ms // totp.STEP_MS
    confirmed = await browser.send("POST", "/v1/auth/totp/confirm", {"code": totp.code_at(secret, step)})
    link = await reset_link(cloud)
    assert [(await choose_password(cloud, link, code=code)).code for code in ("", "x")] == [
        "code-required",
        "code-wrong",
    ]
    assert await is_signed_in(browser)
    assert (await choose_password(cloud, link, code=confirmed.json["recovery_codes"][0])).json["second_factor"]


async def test_locked_user_and_user_without_password_get_no_link(cloud: MailCluster) -> None:
    await add_user(cloud.portal)
    link = await reset_link(cloud)
    cloud.portal.tenant(cloud.acme, email="links-only@example.org")
    await cloud.portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, locked=True))
    assert [(await forget(cloud, email)).status for email in (EMAIL, "links-only@example.org")] == [204, 204]
    assert (await cloud.deliver(), (await choose_password(cloud, link)).code) == ([], "link-invalid")


async def test_user_of_several_customers_gets_one_mail_with_a_link_for_each(cloud: MailCluster) -> None:
    for customer in ("acme", "beta"):
        await add_user(cloud.portal, customer)
    await forget(cloud)
    (mail,) = await cloud.deliver()
    assert [(await choose_password(cloud, link)).json["customer"] for link in links_in(mail)] == ["acme", "beta"]


async def test_request_does_the_same_work_for_every_address(cloud: MailCluster) -> None:
    """Neither the route nor its command reads a table of users, so their time cannot depend on one."""
    await add_user(cloud.portal)
    statements: list[str] = []
    for db in (cloud.engine.reader_db, cloud.engine.machine._db):
        db.exec_trace = lambda _, sql, __: statements.append(sql) or True
    await forget(cloud, "first@example.org")
    traces = []
    for email in (EMAIL, "eve@example.org"):
        statements.clear()
        answer = await forget(cloud, email)
        traces.append((answer.status, answer.text, sorted(answer.headers), list(statements)))
    assert traces[0] == traces[1]
    assert any("mail_request" in sql for sql in statements)
    assert [sql for sql in statements if "tenant_" in sql] == []


async def test_mailbox_gets_few_links_whoever_asks(cloud: MailCluster) -> None:
    await add_user(cloud.portal)
    counts = []
    for _ in range(5):
        assert {(await forget(cloud, client=f"192.0.2.{number}")).status for number in range(5)} == {204}
        counts.append(len(await cloud.deliver()))
        cloud.change_leader()
        cloud.pass_time(61 * MINUTE_MS)
    assert counts == [3, 3, 3, 1, 0]


async def test_requests_above_a_limit_do_not_enter_the_log(cloud: MailCluster) -> None:
    entries = len(cloud.engine.log)
    answers = await asyncio.gather(*(forget(cloud, client=f"2001:db8::{number:x}") for number in range(14)))
    assert sorted(answer.code for answer in answers) == [""] * 10 + ["too-many"] * 4
    assert len(cloud.engine.log) == entries + 10
    for number in range(limits.REQUESTS_IN_ALL.most - 10):  # as other centers propose them
        cloud.run(RecordForgottenPassword(email=EMAIL, client=f"{number:064x}"))
    cloud.expect_refusal("too-many", RecordForgottenPassword(email=EMAIL, client="f" * 64))
    entries = len(cloud.engine.log)
    assert ((await forget(cloud)).code, len(cloud.engine.log)) == ("too-many", entries)
    cloud.pass_time(60 * MINUTE_MS)
    assert (await forget(cloud)).status == 204


async def test_form_is_not_offered_while_mail_is_off(cloud: MailCluster) -> None:
    visitor = cloud.portal.visitor()
    assert (await visitor.send("GET", "/v1/auth/reset")).json == {"available": True}
    assert (await forget(cloud, "my password")).code == "body-invalid"
    cloud.run(ChangeMail(enabled=False))
    assert (await visitor.send("GET", "/v1/auth/reset")).json == {"available": False}
    assert (await forget(cloud)).code == "provider-only"


async def test_refusal_that_quotes_the_link_is_not_stored_and_ends_the_link(cloud: MailCluster) -> None:
    await add_user(cloud.portal)
    cloud.server.data_reply = f"554 5.7.1 blocked: {ORIGIN}/#/reset/planted-secret"
    await forget(cloud)
    await cloud.deliver()
    assert cloud.listed("failed")[0].error.endswith("has answered 554 5.7.1")
    assert (is_stored(cloud, "planted-secret"), cloud.engine.rows("SELECT * FROM tenant_link")) == (False, [])


@pytest.mark.parametrize("domain", ["straße.de", "STRA\u1e9eE.de", "οδός.gr", "a\u200cb.org", "a\u200db.org"])
def test_domain_never_becomes_another_one(domain: str) -> None:
    assert smtp_address(f"ada@{domain}") == ""
    assert smtp_address("ada@Örnek.XN--strae-oqa.de") == "ada@xn--rnek-4qa.xn--strae-oqa.de"
