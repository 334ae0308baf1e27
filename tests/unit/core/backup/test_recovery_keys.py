"""Recovery keys are `age` identities, and are found in whatever people type or save."""

from __future__ import annotations

import pyrage
import pytest
from hypothesis import given
from hypothesis import strategies as st

from girginosvm.core.backup.recovery_keys import PREFIX, key_from_bytes, key_id, parse_key, parse_keys
from girginosvm.core.errors import Invalid

KEY, OTHER = key_from_bytes(bytes(range(32))), key_from_bytes(bytes(32))
BODY = KEY.removeprefix(PREFIX)


@given(st.binary(min_size=32, max_size=32))
def test_age_accepts_our_keys_and_we_accept_its(secret: bytes) -> None:
    key, theirs = key_from_bytes(secret), str(pyrage.x25519.Identity.generate())
    assert str(pyrage.x25519.Identity.from_str(key)) == key
    assert parse_key(theirs) == theirs


@pytest.mark.parametrize(
    "text",
    [
        f"\ufeff{KEY}\r\n",
        f'  "{KEY.lower()}" ',
        " ".join(KEY[n : n + 4] for n in range(0, len(KEY), 4)),
        f"{KEY[:40]}\n   {KEY[40:]}",
        PREFIX + BODY.replace("0", "O").replace("L", "1"),
        f"# created: 2026-05-18\n# {OTHER}\n{KEY}\n{KEY}\n",
        f"ID         {key_id(KEY)}\nKEY        {KEY}\nCONFIRMED  no\n",
        f'{{"id": "{key_id(KEY)}", "key": "{KEY}", "confirmed": false}}',
    ],
)
def test_key_is_found_in_another_form(text: str) -> None:
    assert parse_key(text) == KEY


@pytest.mark.parametrize(
    ("text", "reason"),
    [("", "begins with"), (BODY, "begins with"), (KEY[:-1], "57 of 58"), (KEY + OTHER, "2 recovery")],
)
def test_error_names_the_reason_and_not_the_text(text: str, reason: str) -> None:
    with pytest.raises(Invalid, match=reason) as raised:
        parse_key(text)
    assert BODY[:8] not in str(raised.value.body())


def test_each_wrong_character_is_noticed() -> None:
    for n, character in enumerate(BODY):
        with pytest.raises(Invalid, match="checksum"):
            parse_key(f"{PREFIX}{BODY[:n]}{'P' if character == 'Q' else 'Q'}{BODY[n + 1 :]}")


def test_file_may_have_several_keys() -> None:
    assert parse_keys(f"{KEY}\n{OTHER}\n") == (KEY, OTHER)
