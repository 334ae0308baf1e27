"""When the cluster orders a certificate, and when it reminds of one that expires."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from girginosvm.features.access.center.certificates import AcmeAccount, CenterCertificate, OrderPlan

DAY_MS = 86_400_000
ACCOUNT = AcmeAccount(
    created_index=10,
    email="",
    directory="https://ca.example/dir",
    sealed_key="",
    order_number=0,
    order_node="",
    failures=0,
    retry_at_ms=0,
    problem_code="",
    problem="",
    at_ms=0,
)
CERTIFICATE = CenterCertificate(
    created_index=20,
    source="acme",
    chain="",
    sealed_key="",
    names=("a.example", "b.example"),
    issuer="",
    fingerprint="",
    valid_from_ms=0,
    valid_until_ms=90 * DAY_MS,
    warning="",
    reminded=0,
    at_ms=0,
)


def due_ms(*, names: tuple[str, ...] = ("a.example",), known: bool = False, retry_ms: int = 0, **changes: Any) -> int:
    return OrderPlan(
        account=msgspec.structs.replace(ACCOUNT, retry_at_ms=retry_ms),
        certificate=msgspec.structs.replace(CERTIFICATE, **changes),
        names=names,
        key_is_known=known,
    ).due_ms


def test_certificate_is_renewed_after_two_thirds_of_its_validity() -> None:
    assert due_ms() == 60 * DAY_MS
    assert due_ms(valid_until_ms=6 * DAY_MS) == 4 * DAY_MS


def test_failed_order_is_not_repeated_before_its_pause_ends() -> None:
    assert due_ms(retry_ms=61 * DAY_MS) == 61 * DAY_MS
    assert due_ms(known=True, retry_ms=DAY_MS) == DAY_MS


@pytest.mark.parametrize(
    "options",
    [{"names": ("a.example", "new.example")}, {"known": True}, {"source": "file"}, {"created_index": 9}],
    ids=["new-center", "removed-node-knows-key", "from-file", "of-former-account"],
)
def test_unsuitable_certificate_is_replaced_at_once(options: dict[str, Any]) -> None:
    assert due_ms(**options) == 0


@pytest.mark.parametrize(("source", "days", "first_day"), [("file", 90, 69), ("file", 30, 20), ("acme", 90, 75)])
def test_reminder_comes_in_time(source: str, days: int, first_day: int) -> None:
    certificate = msgspec.structs.replace(CERTIFICATE, source=source, valid_until_ms=days * DAY_MS)
    assert not certificate.ends_soon(first_day * DAY_MS - 1)
    assert certificate.ends_soon(first_day * DAY_MS)
