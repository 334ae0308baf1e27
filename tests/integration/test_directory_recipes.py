"""The recipes for Active Directory and FreeIPA, against slapd. Only the address of the server differs from the page."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.access.auth.commands import CreateUser, UnlockUser
from girginosvm.features.access.auth.sessions import Login
from girginosvm.features.access.auth.sign_in_attempts import MAX_ATTEMPTS
from tests.support.alert_receivers import server_tls
from tests.support.feature_engine import Engine
from tests.support.identity_servers import BASE_DN, SEARCH_PASSWORD, USER_PASSWORD, Directory
from tests.support.imitated_directories import EVE_PASSWORD, run_active_directory, run_freeipa
from tests.support.log_recorder import HASH
from tests.support.ports import free_port
from tests.support.recipes import Reader, section

NAMES_OF_ADA = ("ada", "ADA@ad", "Example\\Ada", "example.com\\ada@ad", "ada@example.com", "Ada.Smith@Example.com")


@pytest.fixture(scope="module")
def active_directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Directory]:
    with run_active_directory(tmp_path_factory.mktemp("ad")) as directory:
        yield directory


@pytest.fixture
def reader(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Reader]:
    with closing(Engine()) as engine:
        (tmp_path / "password.txt").write_text(f"{SEARCH_PASSWORD}\n")
        yield Reader(engine, tmp_path, monkeypatch)


@pytest.fixture
async def ad(reader: Reader, active_directory: Directory) -> Reader:
    Path("ca.pem").write_text(active_directory.ca_cert)
    recipe = section("security/identity-providers", "Active Directory")
    assert (await reader.follow(recipe, {"ldaps://dc1.example.com": active_directory.url})).role == "admin"
    return reader


@pytest.fixture
async def ipa(reader: Reader, tmp_path_factory: pytest.TempPathFactory):
    with run_freeipa(tmp_path_factory.mktemp("ipa")) as directory:
        Path("ca.crt").write_text(directory.ca_cert)
        recipe = section("security/identity-providers", "FreeIPA")
        assert (await reader.follow(recipe, {"ldaps://ipa.example.com": directory.url})).role == "admin"
        yield reader


async def log_in(reader: Reader, name: str, password: str = USER_PASSWORD, address: str = "192.0.2.1") -> str:
    """Return the user and the role of the new session, or the code of the error unless that reveals an entry."""
    try:
        session = (await reader.passwords.log_in(Login(email=name, password=password), address)).value
    except Problem as problem:
        return problem.detail if "dc=" in problem.detail else problem.code
    return f"{session.email} {session.role}"


async def test_all_names_of_a_user_open_one_account(ad: Reader) -> None:
    assert {await log_in(ad, name) for name in NAMES_OF_ADA} == {"ada@ad admin"}
    assert await log_in(ad, "ada@ad") == "ada@ad admin"  # also after a sign-in by the mail address
    assert {await log_in(ad, name) for name in ("OTHER\\ada", "ada@other.com", "example\\")} == {"sign-in-failed"}


@pytest.mark.parametrize("has_account", [False, True])
async def test_all_names_of_a_user_have_one_count_of_failed_attempts(ad: Reader, has_account: bool) -> None:
    if has_account:
        await log_in(ad, "ada")
    for name in (NAMES_OF_ADA * 2)[:MAX_ATTEMPTS]:
        assert await log_in(ad, name, "a guess") == "sign-in-failed"
    assert {await log_in(ad, name) for name in NAMES_OF_ADA} == {"locked-out"}
    assert await log_in(ad, "ada", address="192.0.2.2") == "ada@ad admin"
    ad.engine.run(UnlockUser(user=ad.engine.rows("SELECT id FROM user WHERE email = 'ada@ad'")[0]["id"]))
    assert await log_in(ad, "ada.smith@example.com") == "ada@ad admin"


async def test_unknown_name_is_locked_like_a_user_and_stays_out_of_the_log(ad: Reader) -> None:
    for name in ("planted", "example\\planted") * (MAX_ATTEMPTS // 2):
        assert await log_in(ad, name) == "sign-in-failed"
    assert await log_in(ad, "planted@example.com") == "locked-out"
    assert ("finds no such user" in ad.log.getvalue(), "planted" in ad.log.getvalue()) == (True, False)


async def test_mail_address_that_a_user_has_chosen_never_stands_for_another_user(ad: Reader) -> None:
    assert await log_in(ad, "ada@example.com", EVE_PASSWORD) == "sign-in-failed"
    assert await log_in(ad, "ada@example.com") == "ada@ad admin"
    shared = [await log_in(ad, "lin.smith@example.com", password) for password in (USER_PASSWORD, EVE_PASSWORD)]
    assert (shared, await log_in(ad, "lin")) == (["sign-in-failed"] * 2, "lin@ad admin")
    assert "more than one user: cn=lin Smith" in ad.log.getvalue()
    await ad.run("auth provider set ad --user-filter (&(sAMAccountName={name})(!(sAMAccountName=ada)))")
    assert await log_in(ad, "ada.smith@example.com") == "sign-in-failed"
    await ad.run("auth provider set ad --user-filter (mail={name}) --map unix-admins=admin")
    assert await log_in(ad, "ada", EVE_PASSWORD) == "role-missing"


async def test_local_user_comes_before_an_address_of_the_directory(ad: Reader) -> None:
    ad.engine.run(CreateUser(email="ada.smith@example.com", password=HASH))
    assert await log_in(ad, "ada.smith@example.com") == "sign-in-failed"


async def test_provider_with_the_settings_of_an_earlier_release_lets_nobody_else_in(ad: Reader) -> None:
    await ad.run("auth provider set ad --domains '' --no-primary-group")
    names = ("lin", "example\\ada", "ada.smith@example.com", "ada.smith@example.com@ad", "ada")
    assert [await log_in(ad, name) for name in names] == ["role-missing", *["sign-in-failed"] * 3, "ada@ad admin"]
    assert "counts only with --primary-group" in ad.log.getvalue()
    assert (await ad.run("auth provider test ad --user lin")).uncounted_group == f"cn=vm-admins,cn=Users,{BASE_DN}"
    assert "--login-domain does not list" in await ad.failure_of("auth provider test ad --user 'EXAMPLE\\ada'")


async def test_primary_group_of_active_directory_is_not_taken_from_gid_number(ad: Reader) -> None:
    await ad.run("auth provider set ad --map unix-admins=admin --map 'Domain Users=viewer'")
    assert await log_in(ad, "eve", EVE_PASSWORD) == "eve@ad viewer"


async def test_check_of_a_directory_names_the_cause(ad: Reader, active_directory: Directory, tmp_path: Path) -> None:
    Path("other.pem").write_text(server_tls(tmp_path)[1])
    refused, plain = f"ou=refused,{BASE_DN}", active_directory.start_tls_url
    for options, words in (
        (f"--bind-dn cn=expired,{refused}", "the password has expired"),
        (f"--bind-dn cn=disabled,{refused}", "the account is disabled"),
        (f"--bind-dn cn=inactive,{refused}", "the account is disabled"),
        (f"--bind-dn cn=locked,{refused}", "the account is locked"),
        (f"--bind-dn '' --bind-password '' --base-dn cn=anonymous,{refused}", "allows no anonymous search"),
        ("--ca-cert other.pem", "is not accepted: unable to get local issuer certificate"),
        (f"--server {plain}", "is not accepted: unable to get local issuer certificate"),
        (f"--server {plain.replace('ldap:', 'ldaps:')}", "check that this port expects TLS"),
        (f"--server ldaps://127.0.0.1:{free_port()}", "Connection refused"),
    ):
        assert words in await ad.failure_of(f"auth provider set ad {options}", "auth provider test ad")


async def test_users_of_freeipa_get_roles_from_groups_only(ipa: Reader) -> None:
    assert [await log_in(ipa, name) for name in ("ada", "eve", "lin")] == ["ada@ipa admin", *["role-missing"] * 2]
    await ipa.run("auth provider set ipa --primary-group")
    assert [await log_in(ipa, name) for name in ("eve", "lin")] == ["role-missing", "lin@ipa admin"]


async def test_whole_domain_of_freeipa_as_base_is_named_by_the_check_and_the_log(ipa: Reader) -> None:
    advice = f"use --base-dn cn=users,cn=accounts,{BASE_DN}"
    assert advice in await ipa.failure_of(f"auth provider set ipa --base-dn {BASE_DN}", "auth provider test ipa")
    assert (await log_in(ipa, "ada"), advice in ipa.log.getvalue()) == ("sign-in-failed", True)
