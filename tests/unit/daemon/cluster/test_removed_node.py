"""Reports of other members that this node was removed are requested again before any decision."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.errors import Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.cluster import service as module
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.cluster.service import DECLARED_LOST_NOTICE, MembershipService
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.http.certificates.tls import CertificateStore

ROWS = tuple(
    MemberRow(f"id{n}", f"n{n}", f"192.0.2.{n}:1995", f"192.0.2.{n}:1996", "member", witness=False) for n in (1, 2, 3)
)
N2, N3 = "https://192.0.2.2:1996", "https://192.0.2.3:1996"
REMOVED, MEMBER = {"standing": "gone"}, {"standing": "member"}


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> dict[str, dict[str, str]]:
    """What each member answers, by URL; members without an entry are unreachable."""
    answers: dict[str, dict[str, str]] = {}

    async def request(url: str, *_: Any, **__: Any) -> dict[str, str]:
        if url not in answers:
            raise Unavailable("node-unreachable", f"{url} is not reached")
        return answers[url]

    monkeypatch.setattr(module.http_client, "request", request)
    return answers


@pytest.fixture
def membership(tmp_path: Path) -> MembershipService:
    async def query_database(fetch: Any) -> Any:
        return ROWS

    unused: Any = None
    return MembershipService(
        gate=None,
        get_context=None,
        config=Settings(root=str(tmp_path)),
        client=unused,
        query_database=query_database,
        propose=unused,
        certificates=CertificateStore(tmp_path / "pki"),
        clock=SystemClock(),
        random_source=SystemRandomSource(),
        log=Logger(level="error"),
        decrypt=str,
        restart=lambda: None,
        identity=NodeIdentity("id1", "c1", 0),
        name="n1",
    )


async def test_removal_report_is_withdrawn_by_later_answers(
    membership: MembershipService, answers: dict[str, dict[str, str]]
) -> None:
    answers[N2] = REMOVED
    assert await membership.check_if_removed()
    assert membership.removed
    answers.clear()  # without an answer, the last result stays
    assert not await membership.check_if_removed()
    assert membership.removed
    answers[N3] = MEMBER
    assert await membership.check_if_removed()
    assert not membership.removed


async def test_removal_report_of_one_member_outweighs_others(
    membership: MembershipService, answers: dict[str, dict[str, str]]
) -> None:
    """A member that does not know of the removal yet has not applied that entry."""
    answers.update({N2: MEMBER, N3: REMOVED | {"recovered": "yes"}})
    await membership.check_if_removed()
    assert (membership.removed, membership.notices) == (True, ("", DECLARED_LOST_NOTICE))


async def test_contact_with_leader_disproves_removal_report(
    membership: MembershipService, answers: dict[str, dict[str, str]]
) -> None:
    answers[N2] = REMOVED
    await membership.check_if_removed()
    membership.confirm_membership()
    assert not membership.removed
