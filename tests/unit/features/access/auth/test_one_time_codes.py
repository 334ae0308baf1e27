"""One-time codes agree with ``oathtool``, and are accepted as people type them."""

from __future__ import annotations

from urllib.parse import parse_qs, unquote, urlsplit

import pytest

from girginosvm.core.clock import SystemRandomSource
from girginosvm.features.access.auth.second_factor import recovery_codes, totp
from tests.support.identity_servers import oathtool

SECRET = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"  # RFC 6238, appendix B
NOW_MS = 1_111_111_109_000
STEP = NOW_MS // totp.STEP_MS


@pytest.mark.parametrize(("steps", "is_accepted"), [(-2, False), (-1, True), (0, True), (1, True), (2, False)])
def test_a_code_of_oathtool_is_accepted_within_one_step(steps: int, is_accepted: bool) -> None:
    secret = totp.new_secret(SystemRandomSource())
    code = oathtool(secret, NOW_MS + steps * totp.STEP_MS)
    assert totp.matching_step(secret, code, wall_ms=NOW_MS) == (STEP + steps if is_accepted else None)


@pytest.mark.parametrize("typed", ["081804", " 081 804\r\n", "081-804", "081\u00a0804", "\u202a081804\u202c"])
def test_a_code_is_accepted_as_it_is_typed_or_pasted(typed: str) -> None:
    assert totp.matching_step(SECRET, typed, wall_ms=NOW_MS) == STEP


@pytest.mark.parametrize("typed", ["", "81804", "0818040", "çççççç", "\ud800"])
def test_other_text_is_no_code(typed: str) -> None:
    assert totp.matching_step(SECRET, typed, wall_ms=NOW_MS) is None


def test_a_code_of_a_used_step_is_refused() -> None:
    assert totp.matching_step(SECRET, "081804", wall_ms=NOW_MS, last_step=STEP - 1) == STEP
    assert totp.matching_step(SECRET, "081804", wall_ms=NOW_MS, last_step=STEP) is None


def test_names_cannot_change_the_parameters_of_the_uri() -> None:
    uri = urlsplit(totp.otpauth_uri(SECRET, account="a?secret=X@example.org", issuer="Çağ: A&B"))
    assert parse_qs(uri.query) == {"secret": [SECRET], "issuer": ["Çağ  A&B"]}
    assert unquote(uri.path) == "/Çağ  A&B:a?secret=X@example.org"
    assert totp.qr_code_image(uri.geturl()).startswith("data:image/png;base64,iVBORw0KGgo")


def test_recovery_codes_differ_and_are_recognized_in_any_spelling() -> None:
    assert len({recovery_codes.digest(code) for code in recovery_codes.new_codes(SystemRandomSource())}) == 10
    assert recovery_codes.digest(" AB0 1İI-oO\n") == recovery_codes.digest("ab0111-00")
