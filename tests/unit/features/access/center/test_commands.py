"""The checks of `cluster center promote` before it enters the log."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.access.center import service
from girginosvm.features.access.center.commands import PromoteCenter

URL = "https://c.example:1997"


@pytest.mark.parametrize(
    "url",
    [
        "https://[x:2997",
        "https://[::1",
        "https://c.example:99999",
        "https://c.example:x",
        "https://:1997",
        "https://a..b",
        "https://-a.example",
        "https://1.2.3.999",
        "https://" + "a" * 64,
    ],
)
def test_promote_refuses_invalid_public_url(url: str) -> None:
    with pytest.raises(Invalid) as caught:
        PromoteCenter(public_url=url).validate()
    assert [error.pointer for error in caught.value.field_errors] == ["/public_url"]
    # An invalid address of an older release must not end up in the certificate.
    assert service.DesiredCenter("0.0.0.0:1997", url, "", "").host == ""


@pytest.mark.parametrize(
    ("url", "host"),
    [
        (URL, "c.example"),
        ("https://Center.Example.net/", "center.example.net"),
        ("https://192.0.2.1:1997", "192.0.2.1"),
        ("https://[2001:DB8::1]:1997", "2001:db8::1"),
        ("https://n1", "n1"),
    ],
)
def test_promote_accepts_valid_public_url(url: str, host: str) -> None:
    PromoteCenter(public_url=url).validate()
    assert service.host_of(url) == host


@pytest.mark.parametrize(
    ("email", "password", "field", "code"),
    [
        ("x@example.org", "x", "/admin_password", "password-weak"),
        ("x@example.org", "123456789012", "/admin_password", "password-weak"),
        ("not an address <b>", "correct horse battery", "/admin_email", "body-invalid"),
    ],
)
def test_promote_checks_administrator_credentials(email: str, password: str, field: str, code: str) -> None:
    with pytest.raises(Invalid) as caught:
        PromoteCenter(public_url=URL, admin_email=email, admin_password=password).validate()
    assert (caught.value.code, caught.value.field_errors[0].pointer) == (code, field)
    PromoteCenter(public_url=URL, admin_password="ChangeMe-StrongPass!").validate()
    PromoteCenter(public_url=URL).validate()
