"""Which ID tokens are accepted, which role groups give, and which settings a provider may have."""

from __future__ import annotations

from typing import Any

import pytest
from joserfc import jwk, jwt

from girginosvm.core.access import Role
from girginosvm.core.errors import Invalid
from girginosvm.features.access.identity_provider.protocols import id_token
from girginosvm.features.access.identity_provider.records import ProviderSettings
from girginosvm.features.access.identity_provider.roles import role_of
from girginosvm.features.access.identity_provider.validation import with_changes

ISSUER = "https://id.example.com"
NOW_S = 1_800_000_000
KEY = jwk.ECKey.generate_key("P-256")
CLAIMS = {"iss": ISSUER, "aud": "ours", "sub": "u1", "nonce": "n", "iat": NOW_S, "exp": NOW_S + 60}
LDAP = {"server": "ldap.example.com", "base_dn": "dc=example", "map": ("admins=admin",)}


def verify(claims: dict[str, Any], key: Any = KEY, algorithm: str = "ES256") -> dict[str, Any]:
    token, keys = jwt.encode({"alg": algorithm}, claims, key), {"keys": [KEY.as_dict(private=False)]}
    return id_token.verify(token, keys, issuer=ISSUER, client_id="ours", nonce="n", now_s=NOW_S)


def test_token_of_the_provider_for_this_sign_in_is_accepted() -> None:
    assert verify(CLAIMS) == CLAIMS


@pytest.mark.parametrize(
    "wrong",
    [
        {"iss": "https://other.example.com"},
        {"aud": "theirs"},
        {"aud": ["ours", "theirs"], "azp": "theirs"},
        {"nonce": "other"},
        {"sub": ""},
        {"exp": NOW_S - 600},
        {"exp": None},
        {"nbf": NOW_S + 600},
    ],
)
def test_token_with_a_wrong_claim_is_rejected(wrong: dict[str, Any]) -> None:
    with pytest.raises(id_token.RejectedError):
        verify(CLAIMS | wrong)


def test_token_with_another_key_or_a_shared_one_is_rejected() -> None:
    for key, algorithm in ((jwk.ECKey.generate_key("P-256"), "ES256"), (jwk.OctKey.generate_key(256), "HS256")):
        with pytest.raises(id_token.RejectedError):
            verify(CLAIMS, key, algorithm)


@pytest.mark.parametrize(
    ("group", "role"),
    [
        ("CN=Admins, OU=Groups, DC=example", Role.ADMIN),
        ("cn=admins,ou=guests,dc=example", None),
        ("cn=x\\,cn=admins,ou=groups,dc=example", None),
    ],
)
def test_name_of_an_ldap_group_counts_only_below_the_base_of_groups(group: str, role: Role | None) -> None:
    settings, _ = with_changes(ProviderSettings(kind="ldap"), "", LDAP | {"group_base_dn": "ou=groups,dc=example"})
    assert role_of(settings, [group]) is role


@pytest.mark.parametrize(
    "wrong",
    [
        {"server": "https://ldap.example.com"},
        {"map": ()},
        {"map": ("admins",)},
        {"map": ("admins=billing",)},
        {"base_dn": "example.com"},
        {"user_filter": "(uid=ada)"},
        {"client_id": "ours"},
        {"bind_password": "without a user"},
    ],
)
def test_wrong_setting_is_refused(wrong: dict[str, Any]) -> None:
    with pytest.raises(Invalid):
        with_changes(ProviderSettings(kind="ldap"), "", LDAP | wrong)
