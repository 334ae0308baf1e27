"""Which events a role may read, and what they show about the actor."""

from __future__ import annotations

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.features.access.auth import commands as auth
from girginosvm.features.access.auth import token_commands as auth_tokens
from girginosvm.features.administration.event.queries import ListEvents, events_of_entry, visible_events
from girginosvm.features.administration.event.responses import Event
from girginosvm.features.cluster.membership.join_tokens import RecordJoinToken
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.state.reader import Reader
from tests.support.feature_engine import Engine
from tests.support.log_recorder import ADA, HASH


@pytest.fixture
def recorded(engine: Engine) -> Engine:
    """Create users, tokens and networks as several actors."""
    engine.furnish()
    engine.run(auth.CreateUser(email="ada@example.org", password=HASH, role="admin"))
    token = engine.run(auth_tokens.RecordToken(name="billing", role="operator", token_hash="a" * 64))["token"]
    engine.run(RecordJoinToken(token_hash="b" * 64))
    engine.run(AddNetwork(name="by-root", bridge="br1"))
    engine.run(AddNetwork(name="by-token", bridge="br2"), actor=Actor("token", token, "billing", Role.OPERATOR, "::1"))
    engine.run(AddNetwork(name="by-ada", bridge="br3"), actor=ADA)
    return engine


def events(engine: Engine, role: Role, **query: str) -> list[Event]:
    reader = Reader(engine.reader_db)
    reader.role = role
    return ListEvents(limit=500, **query).fetch(reader).items


@pytest.mark.parametrize("role", [Role.OPERATOR, Role.VIEWER])
def test_events_of_users_and_tokens_need_permission_to_list_them(recorded: Engine, role: Role) -> None:
    all_events, visible = events(recorded, Role.ADMIN), events(recorded, role)
    hidden_kinds = {event.kind for event in all_events} - {event.kind for event in visible}
    assert hidden_kinds == {"user.created", "token.created", "membership.token-created"}
    assert events(recorded, role, filter="text~ada@example") == []
    assert {event.actor_address for event in visible} == {""}
    assert "192.0.2.7" in {event.actor_address for event in all_events}
    live = [
        event
        for index in range(1, len(recorded.log) + 1)
        for event in visible_events(events_of_entry(recorded.reader, index), role)
    ]
    assert sorted(live, key=lambda event: event.id) == sorted(visible, key=lambda event: event.id)


def test_filter_finds_text_that_users_see(recorded: Engine) -> None:
    (event,) = events(recorded, Role.ADMIN, filter="subject_id=" + events(recorded, Role.ADMIN)[-1].subject_id)
    assert event.text != recorded.rows("SELECT text FROM event ORDER BY log_index DESC LIMIT 1")[0]["text"]
    assert event in events(recorded, Role.ADMIN, filter=f"text~{event.text.upper()}")


def test_event_has_kind_of_actor_and_node(recorded: Engine) -> None:
    actors = {
        event.text.split()[1]: (event.actor, event.actor_kind, event.node)
        for event in events(recorded, Role.ADMIN, filter="kind=network.added")
    }
    del actors["default"]
    for name in ("sign-in", "ada@example.org"):
        actor = Actor("node", "sign-in", name, Role.ADMIN)
        recorded.run(AddNetwork(name=f"n{len(name)}", bridge=f"br-{len(name)}"), actor=actor)
    assert [event.actor_kind for event in events(recorded, Role.ADMIN)[-2:]] == ["node", "user"]
    assert actors == {
        "by-root": ("root", "root", "h1"),
        "by-token": ("billing", "token", "h1"),
        "by-ada": ("ada@example.org", "user", "h1"),
    }
