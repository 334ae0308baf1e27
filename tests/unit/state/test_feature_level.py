"""The active feature level: only log entries change it, and older releases halt at a level they do not support."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Annotated, Any

import msgspec
import pytest

from girginosvm.core import codec
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.fields import field
from girginosvm.core.log_entries import ApplyHalted, Entry, UpgradeRequired
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Feature, Registry, SchemaChange
from girginosvm.state import sqlite as dbs
from girginosvm.state.fingerprint import fingerprint
from girginosvm.state.schema_changes import MigrateSchema, SchemaStep
from girginosvm.state.state_machine import SqliteStateMachine
from girginosvm.state.tx import Tx
from tests.support.sample_feature import SAMPLE_FEATURE, MakeToy
from tests.support.sample_state_machine import StateMachineHarness, code, value

LATER = "CREATE TABLE coat (toy TEXT PRIMARY KEY, colour TEXT NOT NULL) STRICT, WITHOUT ROWID"
ID = "01a00000-0000-7000-8000-000000000001"


@action("POST /v1/toys/go-on", permission="toy.report", summary="go on", audit="go on", response=dict[str, Any])
class RaiseLevel(Command, frozen=True, kw_only=True):
    """Raise the level, whoever supports it."""

    level: int
    steps: tuple[SchemaStep, ...] = ()
    fail: bool = False

    def apply(self, tx: Tx) -> dict[str, Any]:
        ran = tx.raise_level(self.level, self.steps)
        if self.fail:
            raise Conflict("toy-stumbled", "at the last step")
        tx.event("toy.level", "toy", "", f"level {self.level}")
        return {"ran": ran, "was": tx.level}


class Maker(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A nested struct in a command."""

    name: str = "nobody"


@action("POST /v1/toys/coat", permission="toy.create", summary="coat", audit="coat", levels=(1, 2))
class CoatToy(Command, frozen=True, kw_only=True):
    """Version 1 makes a toy; version 2 keeps its colour in the new table, too."""

    name: str
    maker: Maker = Maker()
    colour: Annotated[str, field("Colour.", since=2)] = "white"

    def apply(self, tx: Tx) -> dict[str, Any]:
        made = MakeToy(name=self.name).apply(tx)
        if tx.version == 2:
            tx.insert("coat", toy=made["toy"], colour=self.colour)
        return made


@action("POST /v1/toys/count", permission="toy.create", summary="count", audit="count", levels=(2,))
class CountCoats(Command, frozen=True, kw_only=True):
    """Unknown to the release before."""

    def apply(self, tx: Tx) -> int:
        return len(tx.all("SELECT 1 FROM coat ORDER BY toy"))


@action("POST /v1/toys/coat", permission="toy.create", summary="coat", audit="coat", name="CoatToy")
class OldCoatToy(Command, frozen=True, kw_only=True):
    """As the release before has it."""

    name: str
    maker: Maker = Maker()

    def apply(self, tx: Tx) -> dict[str, Any]:
        return MakeToy(name=self.name).apply(tx)


FIRST = Feature(name="coat", schema=(SchemaChange(1, "CREATE TABLE peg (n INTEGER PRIMARY KEY) STRICT"),))
OLD = Registry((SAMPLE_FEATURE, msgspec.structs.replace(FIRST, actions=(RaiseLevel, OldCoatToy))), level=1)
NEW = Registry(
    (
        SAMPLE_FEATURE,
        Feature(
            name="coat",
            actions=(RaiseLevel, CoatToy, CountCoats),
            schema=(*FIRST.schema, SchemaChange(2, LATER, level=2)),
        ),
    ),
    level=2,
)


class Pair:
    """One log, applied by a release and by the next one."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.old = StateMachineHarness(directory / "old.db", OLD)
        self.log = list(self.old.log)
        self.new = SqliteStateMachine(directory / "new.db", NEW, Logger(), incarnation="harness")
        for entry in self.log:
            self.new.apply(entry)

    def entry(self, *commands: Command, at: int = 1, **fields: Any) -> Entry:
        """The next entry, with commands as the newer release encodes them for a level."""
        encoded = []
        for command in commands:
            body = encode_for_level(command, at)
            given = {"version": body.version, "feature_level": body.required_level} | fields
            envelope = self.old.envelope(command, request_digest=body.body, **given)
            encoded.append(codec.encode(msgspec.structs.replace(envelope, body=msgspec.Raw(body.body))))
        self.old.at_ms += 1
        entry = Entry(len(self.log) + 1, 1, self.old.at_ms, "n1", tuple(encoded))
        self.log.append(entry)
        return entry

    def apply_to_both(self, *commands: Command, **fields: Any) -> list[codec.Outcome]:
        """Apply commands to both, and check that the results are the same."""
        entry = self.entry(*commands, **fields)
        first, second = (list(machine.apply(entry).outcomes) for machine in (self.old.machine, self.new))
        assert first == second
        assert self.digest("old.db") == self.digest("new.db")
        return [codec.decode_outcome(data) for data in first]

    def digest(self, name: str) -> str:
        reader = dbs.open_reader(self.directory / name)
        try:
            return fingerprint(reader).digest
        finally:
            reader.close()

    def raise_level(self, **fields: Any) -> RaiseLevel:
        return RaiseLevel(level=2, steps=self.new.pending_schema_steps(2), **fields)


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    replicas = Pair(tmp_path)
    yield replicas
    replicas.old.close()
    replicas.new.close()


def test_newer_release_uses_the_tables_of_the_active_level(pair: Pair) -> None:
    assert pair.new.schema_command(ID, "n1") is None
    assert [code(outcome) for outcome in pair.apply_to_both(CoatToy(name="top"), CoatToy(name="top"))] == [
        "",
        "toy-exists",
    ]
    assert (pair.new.active_level, pair.new.supported_level, pair.old.machine.supported_level) == (1, 2, 1)


def test_command_above_the_active_level_is_rejected_by_both_releases(pair: Pair) -> None:
    migrate = MigrateSchema(steps=pair.new.pending_schema_steps(2))
    for command, fields in (
        (CountCoats(), {}),
        (CoatToy(name="top", colour="red"), {}),
        (migrate, {"feature_level": 2}),
    ):
        (outcome,) = pair.apply_to_both(command, at=2, **fields)
        assert code(outcome) == "level-low"
    assert "CoatToy version 2 requires feature level 2, but the cluster has level 1" in str(
        codec.decode_outcome(pair.new.apply(pair.entry(CoatToy(name="top"), at=2)).outcomes[0]).problem
    )


def test_level_and_tables_change_within_an_entry(pair: Pair) -> None:
    entry = pair.entry(CoatToy(name="a"), pair.raise_level(), CoatToy(name="b", colour="red"), CountCoats(), at=2)
    outcomes = [codec.decode_outcome(data) for data in pair.new.apply(entry).outcomes]
    assert [code(outcome) for outcome in outcomes] == ["level-low", "", "", ""]
    assert value(outcomes[1]) == {"ran": ["coat.2"], "was": 1}
    assert value(outcomes[3]) == 1
    assert pair.new.active_level == 2
    assert pair.new.pending_schema_steps(2) == ()


def test_older_release_halts_at_a_new_level_until_it_is_upgraded(pair: Pair) -> None:
    entry = pair.entry(CoatToy(name="a"), pair.raise_level())
    pair.new.apply(entry)
    before = pair.digest("old.db")
    with pytest.raises(
        UpgradeRequired, match="the cluster has feature level 2, but this release supports only 1: upgrade this node"
    ):
        pair.old.machine.apply(entry)
    assert pair.digest("old.db") == before  # also without the command that it knows
    assert (pair.old.machine.active_level, pair.old.machine.applied_index()) == (1, entry.index - 1)
    pair.old.machine.close()
    upgraded = SqliteStateMachine(pair.directory / "old.db", NEW, Logger(), incarnation="harness")
    after = pair.entry(CoatToy(name="b", colour="red"), at=2)
    for missing in (entry, after):
        upgraded.apply(missing)
    pair.new.apply(after)
    assert pair.digest("old.db") == pair.digest("new.db")
    upgraded.close()


def test_failed_level_change_changes_nothing(pair: Pair) -> None:
    entry = pair.entry(pair.raise_level(fail=True), CountCoats(), at=2)
    codes = [code(codec.decode_outcome(data)) for data in pair.new.apply(entry).outcomes]
    assert codes == ["toy-stumbled", "level-low"]
    assert pair.new.active_level == 1
    assert [str(step) for step in pair.new.pending_schema_steps(2)] == ["coat.2"]


def test_dry_run_finds_a_failing_migration(pair: Pair) -> None:
    broken = Feature(name="coat", schema=(*FIRST.schema, SchemaChange(2, "CREATE TABLE peg (n)", level=2)))
    machine = SqliteStateMachine(
        pair.directory / "broken.db", Registry((SAMPLE_FEATURE, broken), level=2), Logger(), incarnation="harness"
    )
    for entry in pair.log:
        machine.apply(entry)
    with pytest.raises(Conflict, match=r"migration coat\.2 failed: SQLError: table peg already exists") as error_info:
        machine.dry_run_schema_steps(machine.pending_schema_steps(2))
    assert error_info.value.code == "migration-failed"
    assert machine.active_level == 1
    machine.close()


def test_older_release_does_not_open_a_database_of_a_higher_level(pair: Pair) -> None:
    pair.new.apply(pair.entry(pair.raise_level()))
    with pytest.raises(
        Conflict, match="the database has feature level 2, but this release supports only 1"
    ) as error_info:
        SqliteStateMachine(pair.directory / "new.db", OLD, Logger(), incarnation="harness")
    assert error_info.value.code == "level-newer"


def test_level_without_migrations_is_checked_as_well(pair: Pair) -> None:
    """A level may change only the results of commands."""
    pair.new.apply(pair.entry(RaiseLevel(level=2)))
    with pytest.raises(Conflict) as error_info:
        SqliteStateMachine(pair.directory / "new.db", OLD, Logger(), incarnation="harness")
    assert error_info.value.code == "level-newer"


@pytest.mark.parametrize("steps", [True, False])
def test_snapshot_of_a_higher_level_needs_an_upgrade(pair: Pair, steps: bool) -> None:
    pair.new.apply(pair.entry(pair.raise_level() if steps else RaiseLevel(level=2)))
    pair.new.apply(pair.entry(CoatToy(name="b")))
    copy = pair.directory / "copy.db"
    pair.new.snapshot(copy)
    before = pair.digest("old.db")
    with pytest.raises(UpgradeRequired, match=r"the leader's snapshot is from a newer release.*upgrade this node"):
        pair.old.machine.install(copy)
    assert pair.digest("old.db") == before
    pair.old.machine.close()
    upgraded = SqliteStateMachine(pair.directory / "old.db", NEW, Logger(), incarnation="harness")
    upgraded.install(copy)
    assert (upgraded.active_level, pair.digest("old.db")) == (2, pair.digest("new.db"))
    upgraded.close()


def test_dry_run_and_apply_do_not_overlap(pair: Pair) -> None:
    """Both use a transaction on the same connection."""
    steps = pair.new.pending_schema_steps(2)
    errors: list[BaseException] = []
    stop = threading.Event()

    def dry_run() -> None:
        try:
            while not stop.is_set():
                pair.new.dry_run_schema_steps(steps)
                pair.new.checkpoint()
        except BaseException as error:
            errors.append(error)

    thread = threading.Thread(target=dry_run)
    thread.start()
    try:
        for entry in create_entries(pair, 200):
            pair.new.apply(entry)
    except ApplyHalted as error:
        errors.append(error)
    finally:
        stop.set()
        thread.join()
    assert errors == []
    assert pair.new.pending_schema_steps(2) == steps
    for entry in pair.log[pair.old.machine.applied_index() :]:
        pair.old.machine.apply(entry)
    assert pair.digest("old.db") == pair.digest("new.db")


def create_entries(pair: Pair, count: int) -> Iterable[Entry]:
    return (pair.entry(CoatToy(name=f"toy{number}")) for number in range(count))


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"note": 1}, "does not support the field note of CoatToy"),
        ({"maker": {"name": "Ada", "town": "London"}}, r"`town`.*maker"),
    ],
)
def test_unknown_field_halts_instead_of_being_rejected(pair: Pair, fields: dict[str, Any], message: str) -> None:
    """A newer node applies the command, so rejecting it here would make the replicas differ."""
    envelope = codec.decode_envelope(pair.entry(CoatToy(name="top")).commands[0])
    body = msgspec.Raw(msgspec.msgpack.encode({"name": "top", **fields}))
    data = codec.encode(msgspec.structs.replace(envelope, body=body))
    with pytest.raises(UpgradeRequired, match=message):
        pair.old.machine.apply(Entry(len(pair.log), 1, pair.old.at_ms, "n1", (data,)))
