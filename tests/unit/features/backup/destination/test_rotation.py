"""When new backups begin to use a rotated recovery key."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.backup.destination.key_commands import RecordKeyConfirmation, RemoveRecoveryKey, SetKeyRotation
from girginosvm.features.backup.destination.queries import ListRecoveryKeys
from girginosvm.features.backup.destination.service import new_key
from tests.support.feature_engine import Engine


def uses(engine: Engine) -> dict[str, str]:
    keys = ListRecoveryKeys().fetch(engine.reader).items
    return {"current" if key.current else "waiting": key.id for key in keys if key.current or key.waiting}


def confirmed_first_key(engine: Engine) -> str:
    return str(engine.run(RecordKeyConfirmation(id=engine.run(new_key("first"))["id"]))["id"])


def test_new_cluster_uses_a_rotated_key_when_it_is_confirmed(engine: Engine) -> None:
    first = confirmed_first_key(engine)
    forgotten, second = (engine.run(new_key("rotated"))["id"] for _ in range(2))
    assert uses(engine) == {"current": first, "waiting": second}
    with pytest.raises(Invalid, match=f"{second} waits"):
        engine.run(RecordKeyConfirmation(id=first))
    engine.run(RecordKeyConfirmation(id=second))
    engine.run(RecordKeyConfirmation(id=forgotten))
    assert uses(engine) == {"current": second}


def test_rotation_is_given_up_with_its_key(engine: Engine) -> None:
    first = confirmed_first_key(engine)
    engine.run(RemoveRecoveryKey(id=engine.run(new_key("rotated"))["id"]))
    assert uses(engine) == {"current": first}


def test_upgraded_cluster_uses_it_at_once_until_an_administrator_changes_that() -> None:
    engine = Engine(level=3)
    confirmed_first_key(engine)
    engine.run(new_key("rotated"))
    engine.raise_level(4)
    third = engine.run(new_key("rotated"))["id"]
    assert uses(engine) == {"current": third}
    engine.run(SetKeyRotation(confirm_first=True))
    fourth = engine.run(new_key("rotated"))["id"]
    assert uses(engine) == {"current": third, "waiting": fourth}
    engine.run(SetKeyRotation(confirm_first=False))
    fifth = engine.run(new_key("rotated"))["id"]
    assert uses(engine) == {"current": fifth}
