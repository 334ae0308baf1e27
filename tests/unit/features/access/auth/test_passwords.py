"""Checking the strength of passwords."""

from __future__ import annotations

from functools import partial

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.access.auth import passwords
from girginosvm.features.access.auth.commands import SetPassword
from girginosvm.features.access.auth.handlers import check_new_password
from tests.support.feature_engine import ADMIN
from tests.unit.features.access.auth.conftest import SignIn


@pytest.mark.parametrize(
    "password",
    [
        "x",
        "elevenchars",
        "123456789012",
        "098765432109",
        "xxxxxxxxxxxx",
        "121212121212",
        "abcabcabcabc",
        "abcdefghijkl",
        "112233445566",
        "abcdef123456",
        "password1234",
        "Password2026!",
        "P@ssw0rd1234",
        "Adm1n1strator!",
        "qwertyuiop12",
        "qwertyuiopas",
        "1q2w3e4r5t6y",
        "passwordpassword",
        "iloveyou2024",
        "GirginosVM2026",
        "admin12345678901234",
        "galatasaray1905",
        "Welcome-12345",
        "sifre12345678",
        "correcthorsebatterystaple",
    ],
)
def test_common_password_is_refused(password: str) -> None:
    with pytest.raises(Invalid) as caught:
        passwords.check(password)
    assert caught.value.code == "password-weak"
    assert password not in caught.value.detail


@pytest.mark.parametrize("password", ["ada@example.org", "Ada@Example.org1", "ada.lovelace", "1.ada.lovelace.2026"])
def test_email_address_is_refused_as_password(password: str) -> None:
    email = "ada@example.org" if "@" in password else "ada.lovelace@example.org"
    assert str(passwords.weakness(password, email)) == "it is the user's own e-mail address"
    assert passwords.weakness(password, "bob@example.org") == ""


async def test_email_check_works_for_account_given_by_id(sign_in: SignIn) -> None:
    jo = sign_in.engine.rows("SELECT id FROM user")[0]["id"]
    check = partial(check_new_password, sign_in)
    with pytest.raises(Invalid, match="own e-mail address"):
        await check(SetPassword(user=jo, password="jo@example.net"), ADMIN)
    command = SetPassword(user=jo, password="correct horse battery")
    assert await check(command, ADMIN) is command


@pytest.mark.parametrize(
    "password",
    [
        "correct horse battery",
        "the old password",
        "a password of my own",
        "ChangeMe-StrongPass!",
        "Tr0ub4dor&3-moon",
        "7391048261953-june",
        "kırmızı bisiklet 7 kule",
        "x9-Vw2!kQ7_pLm4z",
        "Yk3dM0tQ9sXw1LrB5ePz",
    ],
)
def test_good_password_is_accepted(password: str) -> None:
    assert passwords.weakness(password, "ada@example.org") == ""
