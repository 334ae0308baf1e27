"""A function that is declared with ``since`` takes effect only from its version or level on."""

from __future__ import annotations

import contextlib

import pytest

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.registry import Feature, Registry, SchemaChange
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since
from tests.support.feature_engine import Engine


@since(version=2)
def check_name(db: Database, name: str) -> None:
    if not name:
        raise Conflict("name-empty", "the name is empty")


def old_apply(command: Greet, tx: Tx) -> str:
    check_name(tx, command.name)
    return f"hi {command.name}"


@action("POST /v1/greet", permission="greeting.create", summary="greet", audit="greet", levels=(1, 2), response=str)
class Greet(Command, frozen=True, kw_only=True):
    """Version 2 has other words, and refuses an empty name."""

    name: str = ""

    @since(version=2, before=old_apply)
    def apply(self, tx: Tx) -> str:
        check_name(tx, self.name)
        return f"hello {self.name}"


@action("POST /v1/rise", permission="greeting.create", summary="rise", audit="rise", response=tuple[str, ...])
class Rise(Command, frozen=True, kw_only=True):
    """Raises the level to 2."""

    def apply(self, tx: Tx) -> tuple[str, ...]:
        return tx.raise_level(2, ())


@since(level=2, before=lambda _, *, word: word)
def shout(db: Database, *, word: str) -> str:
    return word.upper()


RELEASE = Registry(
    (Feature(name="greeting", actions=(Greet, Rise), schema=(SchemaChange(1, "CREATE TABLE t (n)"),)),), level=2
)


def test_old_version_skips_the_check_and_runs_its_own_function() -> None:
    with contextlib.closing(Engine(RELEASE, level=1)) as engine:
        assert engine.run(Greet()) == "hi "
        engine.run(Rise())
        assert engine.run(Greet(name="you")) == "hello you"
        with pytest.raises(Conflict, match="empty"):
            engine.run(Greet())


def test_reader_follows_the_level_and_counts_as_the_newest_version() -> None:
    with contextlib.closing(Engine(RELEASE, level=1)) as engine:
        assert shout(engine.reader, word="a") == "a"
        with pytest.raises(Conflict, match="empty"):
            check_name(engine.reader, "")
        engine.run(Rise())
        assert shout(engine.reader, word="a") == "A"
        with pytest.raises(TypeError, match="positional"):
            shout(db=engine.reader, word="a")
