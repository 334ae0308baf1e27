"""The live stream of users of single projects: what an entry costs, and when the stream ends."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Unauthenticated
from girginosvm.http.backend import Caller
from girginosvm.http.events import ACCESS_TABLES, AppliedChange
from tests.support.sample_server import SampleServer
from tests.unit.http.test_events import read_frames

OWN_ENTRY = 9


class Teams:
    """Lets each token be that of a team, and records what is asked about them. Only `shop` sees ``OWN_ENTRY``."""

    def __init__(self, server: SampleServer, monkeypatch: pytest.MonkeyPatch) -> None:
        self.server, self.asked, self.has_grants, self.expires_at = server, [], True, None
        server.hub.heartbeat_s, server.hub.pause_s = 60, 0
        monkeypatch.setattr(server.backend, "authenticate", self._authenticate)
        monkeypatch.setattr(server.backend, "authorize", self._authorize)
        monkeypatch.setattr(server.backend, "authorize_action", lambda *_: None, raising=False)
        monkeypatch.setattr(server.backend, "has_grant", self._has_grant, raising=False)
        monkeypatch.setattr(server.hub, "_load_audience", self._load_audience)
        monkeypatch.setattr(server.hub, "_load_project_events", self._load_events)

    async def _authenticate(self, token: str, address: str) -> Caller:
        self.asked.append("token")
        left_s = self.expires_at and self.expires_at - time.monotonic()
        if left_s is not None and left_s <= 0:
            raise Unauthenticated("token-invalid", "invalid or expired token")
        return Caller(actor=Actor("token", token, token, Role.NONE, "", Role.VIEWER), token=token, expires_in_s=left_s)

    async def _authorize(self, request: Any, actor: Actor) -> Any:
        return request

    async def _has_grant(self, *_: object) -> bool:
        return self.has_grants

    async def _load_audience(self, index: int) -> frozenset[str]:
        self.asked.append(f"audience of {index}")
        return frozenset({"shop"} if index == OWN_ENTRY else ())

    async def _load_events(self, index: int, actor: Actor) -> tuple[str, ...]:
        self.asked.append(f"events of {index} for {actor.id}")
        return ("own",)

    @contextlib.asynccontextmanager
    async def stream(self, token: str) -> AsyncIterator[Any]:
        url, headers = self.server.url + "/v1/events/stream", {"Authorization": f"Bearer {token}"}
        async with asyncio.timeout(10), self.server.client.get(url, headers=headers) as response:
            assert response.status == 200
            yield response


@pytest.fixture
def teams(server: SampleServer, monkeypatch: pytest.MonkeyPatch) -> Teams:
    return Teams(server, monkeypatch)


async def test_entry_costs_one_query_and_one_for_each_stream_that_it_concerns(teams: Teams) -> None:
    async with teams.stream("shop") as shop, teams.stream("lab") as lab:
        for response in (shop, lab):
            await read_frames(response, 1)
        teams.asked.clear()
        for index in (8, OWN_ENTRY):
            teams.server.hub.publish(AppliedChange(index, ("event", "vm")))
        for response, expected in ((shop, [[], ["own"]]), (lab, [[], []])):
            assert [msgspec.json.decode(each["data"])["events"] for each in await read_frames(response, 2)] == expected
    assert (teams.asked, teams.server.loaded_entries) == (
        ["audience of 8", "audience of 9", "events of 9 for shop"],
        [],
    )


@pytest.mark.parametrize("table", ["access_grant", "user_group", "session", "user", "token"])
async def test_end_of_access_does_not_wait_for_the_pause(teams: Teams, table: str) -> None:
    assert table in ACCESS_TABLES
    teams.server.hub.pause_s = 60
    async with teams.stream("shop") as response:
        teams.server.hub.publish(AppliedChange(8, ("vm",)))
        await read_frames(response, 2)
        teams.server.hub.publish(AppliedChange(OWN_ENTRY, ("event",)))
        teams.has_grants = False
        teams.server.hub.publish(AppliedChange(10, (table,)))
        assert await response.content.read() == b""


async def test_many_changes_end_the_pause_before_the_queue_is_full(teams: Teams) -> None:
    teams.server.hub.pause_s = 60
    async with teams.stream("shop") as response:
        await read_frames(response, 1)
        for first in (10, 13, 16):
            for index in range(first, first + 3):
                teams.server.hub.publish(AppliedChange(index, ("vm",)))
            assert (await read_frames(response, 3))[-1]["id"] == f"inc.{first + 2}.0"


async def test_stream_ends_when_its_session_expires(teams: Teams) -> None:
    teams.expires_at = time.monotonic() + 0.5
    async with teams.stream("shop") as response:
        await response.content.read()
    assert time.monotonic() >= teams.expires_at
