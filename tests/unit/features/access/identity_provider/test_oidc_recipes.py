"""The recipes for Keycloak, Entra ID and Google as the documentation prints them, against imitations."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Conflict, Problem
from girginosvm.features.access.identity_provider.commands import StoreIdentityProvider
from girginosvm.features.access.identity_provider.records import ProviderSettings
from girginosvm.features.access.identity_provider.requests import FinishProviderSignIn, StartProviderSignIn
from tests.support.feature_engine import Engine
from tests.support.imitated_providers import SECRET, EntraId, Google, Keycloak, Provider
from tests.support.recipes import ORIGIN, Reader, section

RECIPES = {
    "keycloak": (Keycloak, "Keycloak", {}),
    "entra": (EntraId, "Entra ID", {"TENANT_ID": EntraId.tenant, "APPLICATION_ID": EntraId.client_id}),
    "google": (Google, "Google", {"CLIENT_ID": Google.client_id}),
}
ADA = {"email": "ada@example.com", "email_verified": True}


class Site:
    """A cluster whose administrator has followed one recipe."""

    def __init__(self, reader: Reader, name: str, provider: Provider) -> None:
        self.reader, self.name, self.provider = reader, name, provider

    async def sign_in(self, **claims: Any) -> str:
        """Return the role of the new session, or the code and the text of the error."""
        place = {"provider": self.name, "origin": ORIGIN}
        begun = (await self.reader.providers.start(StartProviderSignIn(**place), "192.0.2.1")).value
        returned = self.provider.sign_in(begun.url, {"sub": "u1", "preferred_username": "ada"} | claims)
        request = FinishProviderSignIn(**place, verifier=begun.verifier, **returned)
        try:
            return (await self.reader.providers.finish(request, "192.0.2.1")).value.role
        except Problem as problem:
            return f"{problem.code}: {problem.detail}"

    async def cause_with(self, options: str = "--label Staff") -> str:
        """Change the provider, and return why its test fails."""
        cause = await self.reader.failure_of(
            f"auth provider set {self.name} {options}", f"auth provider test {self.name}"
        )
        assert "planted" not in cause
        return cause

    @property
    def last_log_line(self) -> str:
        return self.reader.log.getvalue().splitlines()[-1]


NO_ROLE = "role-missing: ada is in no group that has a role in this cluster"


@pytest.fixture
def follow(engine: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    reader = Reader(engine, tmp_path, monkeypatch)
    Path("secret.txt").write_text(f"{SECRET}\n")

    async def follow(name: str) -> Site:
        kind, heading, values = RECIPES[name]
        provider = stack.enter_context(kind(tmp_path, f"{ORIGIN}/sign-in-{name}"))
        reader.imitate(provider.host, provider)
        checked = await reader.follow(section("security/identity-providers", heading), values)
        assert checked.redirect_uris == [provider.redirect_uri]
        return Site(reader, name, provider)

    with ExitStack() as stack:
        yield follow
    assert "planted" not in reader.log.getvalue()


async def test_keycloak_is_asked_for_the_scope_groups_only_if_the_client_has_it(follow) -> None:
    site = await follow("keycloak")
    assert await site.sign_in(groups=["/vm-admins"]) == "admin"
    assert await site.sign_in(groups=["/guests/vm-admins"]) == NO_ROLE
    site.provider.scopes.add("groups")
    begun = await site.reader.providers.start(StartProviderSignIn(provider="keycloak", origin=ORIGIN), "192.0.2.1")
    assert "scope=openid+profile+email+groups&" in begun.value.url


async def test_check_of_keycloak_names_the_cause(follow) -> None:
    site = await follow("keycloak")
    assert "may not ask for one of the scopes openid, groups" in await site.cause_with("--scopes groups")
    site.provider.has_standard_flow = False
    assert "Standard flow is disabled" in await site.cause_with()
    site.provider.redirect_uri = "https://old.example.org/sign-in-keycloak"
    assert f"refuses the redirect URI {ORIGIN}/sign-in-keycloak" in await site.cause_with()
    assert "Invalid client credentials" in await site.cause_with("--client-secret planted-wrong")
    realm = "--server https://id.example.com/realms/stuff --client-secret-file secret.txt"
    cause = await site.cause_with(realm)
    assert ("404 Realm does not exist" in cause, "--server" in cause) == (True, True)


@pytest.mark.parametrize("method", ["basic", "post"])
async def test_client_that_may_send_its_secret_in_one_way_only_works(follow, method: str) -> None:
    site = await follow("keycloak")
    site.provider.methods = {method}
    await site.reader.run("auth provider test keycloak")
    assert await site.sign_in(groups=["/support"]) == "viewer"
    assert "Invalid client credentials" in await site.cause_with("--client-secret planted-wrong")


async def test_entra_id_gives_roles_to_a_user_with_too_many_groups(follow) -> None:
    site = await follow("entra")
    overage = {"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {"endpoint": "https://graph.invalid"}}}
    assert await site.sign_in(roles=["vm-admins"], **overage) == "admin"
    assert (await site.sign_in(), "no claim roles" in site.last_log_line) == (NO_ROLE, True)
    await site.reader.run("auth provider set entra --groups-claim groups")
    assert (await site.sign_in(**overage), "more than 200 groups" in site.last_log_line) == (NO_ROLE, True)


async def test_check_of_entra_id_names_the_cause_and_a_user_is_not_told(follow) -> None:
    site = await follow("entra")
    assert "AADSTS7000215: Invalid client secret" in await site.cause_with("--client-secret planted-id")
    assert (await site.cause_with("--client-secret planted-expired")).endswith("secret keys are expired.")
    refusal = await site.sign_in(roles=["vm-admins"])
    assert (
        refusal == "provider-unavailable: the identity provider entra is not available; local users can still sign in"
    )
    assert "AADSTS7000222" in site.last_log_line
    assert "AADSTS700016" in await site.cause_with("--client-id other")
    common = "--server https://login.microsoftonline.com/common/v2.0 --client-secret-file secret.txt"
    assert "put the ID of your tenant" in await site.cause_with(common)


async def test_google_lets_in_only_the_accounts_that_own_a_mapped_address(follow) -> None:
    site = await follow("google")
    assert await site.sign_in(**ADA, hd="example.com") == "admin"
    for stranger in (
        {"email": "eve@gmail.com", "email_verified": True},
        {"email": "eve@example.com", "email_verified": True, "hd": "example.com"},
        ADA,  # a private account that was registered with this address
        ADA | {"email_verified": False, "hd": "other.com"},
    ):
        assert await site.sign_in(sub="u2", **stranger) == NO_ROLE
    await site.reader.run("auth provider set google --map ada@gmail.com=operator")
    assert await site.sign_in(email="ada@gmail.com", email_verified=True) == "operator"
    await site.reader.run("auth provider set google --groups-claim hd --map example.com=viewer")
    accounts = (ADA | {"hd": "example.com"}, ADA | {"hd": "other.com"}, ADA)
    assert [await site.sign_in(**account) for account in accounts] == ["viewer", NO_ROLE, NO_ROLE]
    await site.reader.run("auth provider set google --groups-claim name --map Ada=admin")
    assert await site.sign_in(name="Ada") == NO_ROLE


async def test_check_of_google_names_the_cause(follow) -> None:
    site = await follow("google")
    assert "Google sends no groups" in await site.cause_with("--groups-claim groups")
    site.provider.redirect_uri = "https://old.example.org/sign-in-google"
    assert "refuses the redirect URI" in await site.cause_with()
    assert "client_secret is missing" in await site.cause_with("--client-id 1234 --client-secret ''")


async def test_address_that_is_not_verified_gives_no_role(follow) -> None:
    site = await follow("keycloak")
    await site.reader.run("auth provider set keycloak --groups-claim email --map ada@example.com=admin")
    users = (ADA, ADA | {"email_verified": False}, ADA | {"email_verified": "false"}, {"email": ADA["email"]})
    assert [await site.sign_in(**user) for user in users] == ["admin", *[NO_ROLE] * 3]
    assert "email_verified" in site.last_log_line


@pytest.mark.parametrize("later", [{"domains": ("example",)}, {"primary_group": True}])
def test_setting_that_an_earlier_release_would_drop_waits_for_level_4(later: dict[str, Any]) -> None:
    with closing(Engine(level=3)) as engine:
        engine.run(StoreIdentityProvider(name="old", settings=ProviderSettings(kind="ldap")))
        assert engine.rows("SELECT settings FROM identity_provider") == [{"settings": '{"kind":"ldap"}'}]
        with pytest.raises(Conflict, match="requires feature level 4"):
            engine.run(StoreIdentityProvider(name="new", settings=ProviderSettings(kind="ldap", **later)))
