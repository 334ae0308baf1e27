"""The users and API tokens of a customer, and the end of their access."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.customer.commands import RemoveCustomer
from girginosvm.features.tenants.tenant.requests import AddTenant, ChangeTenant, CreateSignInLink
from girginosvm.features.tenants.tenant.user_commands import RecordTenant, RemoveTenant
from girginosvm.state import restores
from tests.support.tenant_api import TenantClient
from tests.support.tenant_users import EMAIL, NEW_PASSWORD, add_user, is_signed_in, sign_in, signed_in, use_link


async def create_token(portal, browser, **fields):
    answer = await browser.send("POST", "/v1/tokens", {"name": "ci", **fields})
    return TenantClient(portal, token=answer.json["token"])


async def test_owner_invites_changes_and_removes_a_user_whose_address_another_customer_has(portal):
    await add_user(portal, "other")
    owner = portal.tenant(portal.acme)
    invited = await owner.send("POST", "/v1/users", {"email": EMAIL, "role": "reader"})
    assert (invited.status, invited.json["state"]) == (201, "invited")
    assert (await owner.send("POST", "/v1/users", {"email": EMAIL.upper()})).code == "tenant-exists"
    assert (await owner.send("PATCH", f"/v1/users/{EMAIL}", {"role": "member"})).json["role"] == "member"
    accepted = await use_link(portal.visitor(), invited.json["invitation_url"], password=NEW_PASSWORD)
    assert (accepted.json["customer"], accepted.json["role"]) == ("acme", "member")
    assert (await owner.send("DELETE", f"/v1/users/{invited.json['id']}")).status == 204
    assert [user["id"] for user in (await owner.send("GET", "/v1/users")).json["items"]] == [owner.user]
    assert (await sign_in(portal.visitor())).json["customer"] == "other"


async def test_users_and_tokens_of_others_look_like_none(portal):
    owner, stranger = portal.tenant(portal.acme), portal.tenant(portal.other)
    token = (await stranger.send("POST", "/v1/tokens", {"name": "ci"})).json["id"]
    unknown = "11111111-1111-4111-8111-111111111111"
    for method, path, body, foreign in (
        ("PATCH", "/v1/users/{}", {"role": "reader"}, stranger.user),
        ("DELETE", "/v1/users/{}", None, stranger.user),
        ("POST", "/v1/users/{}/invitation", None, stranger.user),
        ("DELETE", "/v1/tokens/{}", None, token),
    ):
        answer, for_unknown = [await owner.send(method, path.format(each), body) for each in (foreign, unknown)]
        assert (answer.status, answer.text.replace(foreign, unknown)) == (404, for_unknown.text)


async def test_apply_refuses_the_command_of_a_tenant_for_another_customer(portal):
    actor = Tenant(customer=portal.other, user="u", name="eve", role=TenantRole.OWNER).actor
    with pytest.raises(Problem) as refusal:
        portal.engine.run(RecordTenant(customer=portal.acme, email=EMAIL, role="owner"), actor=actor)
    assert refusal.value.code == "customer-missing"


async def test_last_owner_stays_even_if_another_one_is_invited(portal):
    owner = portal.tenant(portal.acme)
    await owner.send("POST", "/v1/users", {"email": EMAIL, "role": "owner"})
    assert (await owner.send("DELETE", f"/v1/users/{owner.user}")).code == "last-owner"
    assert (await owner.send("PATCH", f"/v1/users/{owner.user}", {"role": "member"})).code == "last-owner"
    portal.tenant(portal.acme)
    assert (await owner.send("DELETE", f"/v1/users/{owner.user}")).status == 204


async def test_customer_has_at_most_fifty_users(portal):
    owner = portal.tenant(portal.acme)
    for number in range(49):
        portal.engine.run(RecordTenant(customer=portal.acme, email=f"u{number}@example.org", role="reader"))
    assert (await owner.send("POST", "/v1/users", {"email": EMAIL})).code == "tenant-limit"


async def test_token_has_at_most_the_role_of_its_user_and_creates_no_access(portal):
    member = portal.tenant(portal.acme, "member")
    assert (await member.send("POST", "/v1/tokens", {"name": "ci", "role": "owner"})).code == "tenant-role-low"
    owner = portal.tenant(portal.acme)
    reader = await create_token(portal, owner, name="read", role="reader")
    assert (await reader.send("GET", "/v1/users")).code == "tenant-role-low"
    script = await create_token(portal, owner, days=1)
    assert (await script.send("POST", "/v1/tokens", {"name": "more"})).code == "not-a-session"
    assert (await script.send("POST", "/v1/users", {"email": EMAIL})).code == "not-a-session"
    assert (await owner.send("DELETE", "/v1/tokens/read")).status == 204
    assert (await is_signed_in(reader), await is_signed_in(script)) == (False, True)
    portal.engine.ahead_ms += 24 * 3600 * 1000
    assert not await is_signed_in(script)


async def test_repeated_request_shows_no_secret_that_does_not_work(portal):
    owner, key = portal.tenant(portal.acme), {"Idempotency-Key": "one"}
    answers = [await owner.send("POST", "/v1/tokens", {"name": "ci"}, key) for _ in range(2)]
    assert [answer.code for answer in answers] == ["", "secret-shown-once"]
    await portal.as_operator(AddTenant(customer="acme", email=EMAIL), key="two")
    with pytest.raises(Problem, match="shown only once"):
        await portal.as_operator(AddTenant(customer="acme", email=EMAIL), key="two")


ENDINGS = {
    "role": ChangeTenant(customer="acme", user=EMAIL, role="member"),
    "password": ChangeTenant(customer="acme", user=EMAIL, password=NEW_PASSWORD),
    "lock": ChangeTenant(customer="acme", user=EMAIL, locked=True),
    "user": lambda customer: RemoveTenant(customer=customer, user=EMAIL),
    "customer": lambda customer: RemoveCustomer(customer=customer),
}


@pytest.mark.parametrize("ending", ENDINGS.values(), ids=ENDINGS)
async def test_change_ends_sessions_tokens_and_the_links_that_the_user_has_seen(portal, ending):
    browser, bystander = await signed_in(portal), portal.tenant(portal.other)
    script = await create_token(portal, browser)
    invitation = (await browser.send("POST", "/v1/users", {"email": "bo@example.org", "role": "owner"})).json
    link = await portal.as_operator(CreateSignInLink(customer="acme"))
    if callable(ending):
        portal.engine.run(ending(portal.acme))
    else:
        await portal.as_operator(ending)
    assert [await is_signed_in(client) for client in (browser, script, bystander)] == [False, False, True]
    for url in (link.url, invitation["invitation_url"]):
        assert (await use_link(portal.visitor(), url, password=NEW_PASSWORD)).code == "link-invalid"


async def test_locked_user_gets_in_by_no_way_until_an_operator_unlocks(portal):
    await signed_in(portal)
    owner, path = portal.tenant(portal.acme), f"/v1/users/{EMAIL}"
    assert (await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, locked=True))).state == "locked"
    assert (await sign_in(portal.visitor())).code == "tenant-locked"
    assert (await sign_in(portal.visitor(), NEW_PASSWORD)).code == "sign-in-failed"
    with pytest.raises(Problem, match="has locked"):
        await portal.as_operator(CreateSignInLink(customer="acme"))
    assert (await owner.send("POST", f"{path}/invitation")).code == "tenant-locked"
    assert (await owner.send("PATCH", path, {"role": "owner", "locked": False})).code == "body-invalid"
    assert (await owner.send("DELETE", path)).code == "tenant-locked"  # a new invitation would have no lock
    assert (await owner.send("DELETE", f"/v1/users/{owner.user}")).code == "last-owner"
    unlocked = await portal.as_operator(ChangeTenant(customer="acme", user=EMAIL, locked=False, invite=True))
    assert (unlocked.state, bool(unlocked.invitation_url)) == ("active", True)
    assert (await sign_in(portal.visitor())).status == 200


async def test_restore_of_the_center_ends_sessions_and_links(portal, monkeypatch):
    browser = await signed_in(portal)
    link = await portal.as_operator(CreateSignInLink(customer="acme"))
    with monkeypatch.context() as patch:  # any command can carry the step of a restore that applies the holdings
        patch.setattr(RemoveTenant, "apply", lambda _, tx: restores.forget_hosts(tx, ()))
        portal.engine.run(RemoveTenant(customer=portal.acme, user=EMAIL))
    assert not await is_signed_in(browser)
    assert (await use_link(portal.visitor(), link.url)).code == "link-invalid"
    assert (await sign_in(browser)).status == 200
