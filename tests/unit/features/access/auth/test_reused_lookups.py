"""The owner of a token is read once between two commits, and a token still ends at once."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.core.clock import SystemRandomSource
from girginosvm.core.errors import Unauthenticated
from girginosvm.daemon.api.authentication import AuthService
from girginosvm.features.access.auth import tokens
from girginosvm.features.access.auth.token_commands import RecordToken, RevokeToken
from girginosvm.state import reader
from tests.unit.features.access.auth.conftest import ADDRESS, SignIn


@pytest.fixture
def service(sign_in: SignIn, monkeypatch: pytest.MonkeyPatch) -> Iterator[AuthService]:
    """Return the service with the readers of a real agent. The token `secret` is valid for one day."""
    monkeypatch.setattr(reader, "MAX_INLINE_READ_S", 60)  # a read that has to move to a thread is not reused
    sign_in.engine.run(RecordToken(name="robot", role="viewer", token_hash=tokens.digest("secret"), days=1))
    readers = reader.ReaderPool(sign_in.engine.path)
    yield AuthService(
        query_database=readers.read_inline,
        propose=sign_in.propose,
        decrypt=str,
        mac=bytes,
        clock=sign_in,
        random_source=SystemRandomSource(),
        hash_time_cost=1,
    )
    readers.close()


async def test_owner_is_read_once(service: AuthService, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[Any] = []
    find = tokens.find_token_owner
    monkeypatch.setattr(tokens, "find_token_owner", lambda *given: calls.append(given) or find(*given))
    assert [(await service.authenticate("secret", ADDRESS)).actor.name for _ in range(3)] == ["robot"] * 3
    assert len(calls) == 1
    with pytest.raises(Unauthenticated):
        await service.authenticate("another", ADDRESS)


async def test_revoked_token_is_refused_at_the_next_request(service: AuthService, sign_in: SignIn) -> None:
    caller = await service.authenticate("secret", ADDRESS)
    sign_in.engine.run(RevokeToken(token=caller.actor.id))
    with pytest.raises(Unauthenticated):
        await service.authenticate("secret", ADDRESS)


async def test_token_expires_without_a_commit(service: AuthService, sign_in: SignIn) -> None:
    await service.authenticate("secret", ADDRESS)
    sign_in.engine.ahead_ms += 86_400_000 - 1
    await service.authenticate("secret", ADDRESS)
    sign_in.engine.ahead_ms += 1
    with pytest.raises(Unauthenticated):
        await service.authenticate("secret", ADDRESS)
