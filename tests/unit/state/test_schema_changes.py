"""Migration steps are never changed, and only log entries run them."""

from pathlib import Path

import msgspec
import pytest

from girginosvm.core import codec
from girginosvm.core.errors import Conflict
from girginosvm.core.log_entries import ApplyHalted, Entry
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Feature, Registry, SchemaChange
from girginosvm.state.schema_changes import MigrateSchema, SchemaStep, checksum
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support.sample_feature import SAMPLE_FEATURE, MakeToy
from tests.support.sample_state_machine import StateMachineHarness, code

FIRST, SECOND = "CREATE TABLE a (x INTEGER) STRICT", "ALTER TABLE a ADD COLUMN y INTEGER"
ID = "01a00000-0000-7000-8000-000000000001"


def release(*steps: str) -> Registry:
    """A release with the sample feature and another one with these steps."""
    feature = Feature(name="room", schema=tuple(SchemaChange(number, sql) for number, sql in enumerate(steps, 1)))
    return Registry((SAMPLE_FEATURE, feature))


def applied_steps(harness: StateMachineHarness) -> list[str]:
    return [f"{row['room']}.{row['number']}" for row in harness.rows("SELECT * FROM migration ORDER BY room, number")]


def migrate(harness: StateMachineHarness, *steps: SchemaStep) -> None:
    harness.run(MigrateSchema(steps=steps))


def proposed_steps(command: bytes | None) -> tuple[SchemaStep, ...]:
    """The steps in a proposed command."""
    assert command is not None
    return msgspec.msgpack.decode(codec.decode_envelope(command).body, type=MigrateSchema).steps


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "state.db"


def test_first_entry_runs_all_steps_and_an_upgrade_the_new_ones(path: Path):
    StateMachineHarness(path, release(FIRST)).close()
    upgraded = StateMachineHarness(path, release(FIRST, SECOND))
    assert applied_steps(upgraded) == ["room.1", "room.2", "toy.1"]
    assert [str(step) for step in proposed_steps(upgraded.log[0].commands[0])] == ["room.2"]
    assert upgraded.log[0].index == 2
    assert upgraded.machine.schema_command(ID, "n1") is None
    upgraded.close()


def test_opening_a_database_runs_no_migration(path: Path):
    machine = SqliteStateMachine(path, release(FIRST), Logger(), incarnation="harness")
    assert len(proposed_steps(machine.schema_command(ID, "n1"))) == 2
    machine.close()
    later = SqliteStateMachine(path, release(FIRST), Logger(), incarnation="harness")
    assert len(proposed_steps(later.schema_command(ID, "n1"))) == 2
    later.close()


def test_command_before_the_first_migration_halts(path: Path):
    machine = SqliteStateMachine(path, release(), Logger(), incarnation="harness")
    harness = StateMachineHarness(path.with_name("other.db"), release())
    entry = Entry(1, 1, harness.at_ms, "n1", (codec.encode(harness.envelope(MakeToy(name="top"))),))
    with pytest.raises(ApplyHalted, match="the log has MakeToy before the first migration"):
        machine.apply(entry)
    assert machine.applied_index() == 0
    machine.close()
    harness.close()


def test_repeated_step_runs_once(path: Path):
    harness = StateMachineHarness(path, release(FIRST))
    steps = proposed_steps(harness.log[0].commands[0])
    migrate(harness, *steps)
    assert applied_steps(harness) == ["room.1", "toy.1"]
    harness.close()


def test_unknown_step_halts_until_the_node_is_upgraded(path: Path):
    newer = StateMachineHarness(path, release(FIRST))
    StateMachineHarness(path.with_name("old.db"), release(FIRST)).close()
    older = StateMachineHarness(path.with_name("old.db"), release(FIRST))
    newer.close()
    newer = StateMachineHarness(path, release(FIRST, SECOND))
    entry = newer.log[-1]
    with pytest.raises(ApplyHalted, match=r"does not have migration room\.2 .*upgrade this node"):
        older.machine.apply(entry)
    assert older.machine.applied_index() == 1
    older.close()
    upgraded = SqliteStateMachine(older.path, release(FIRST, SECOND), Logger(), incarnation="harness")
    upgraded.apply(entry)
    assert upgraded.applied_index() == newer.machine.applied_index()
    upgraded.close()
    newer.close()


def test_newer_release_uses_the_old_tables_before_the_migration(path: Path):
    StateMachineHarness(path, release(FIRST)).close()
    machine = SqliteStateMachine(path, release(FIRST, SECOND), Logger(), incarnation="harness")
    harness = StateMachineHarness(path.with_name("other.db"), release(FIRST))
    entry = Entry(2, 1, harness.at_ms + 1, "n1", (codec.encode(harness.envelope(MakeToy(name="top"))),))
    assert code(codec.decode_outcome(machine.apply(entry).outcomes[0])) == ""
    assert len(proposed_steps(machine.schema_command(ID, "n1"))) == 1
    machine.close()
    harness.close()


@pytest.mark.parametrize(
    ("step", "message"),
    [
        (SchemaStep("room", 1, "0" * 64), "upgrade this node"),
        (SchemaStep("room", 3, ""), "migration between them is missing"),
    ],
)
def test_changed_or_skipped_step_halts(path: Path, step: SchemaStep, message: str):
    StateMachineHarness(path, release(FIRST)).close()
    third = release(FIRST, SECOND, "CREATE TABLE b (x INTEGER) STRICT")
    machine = SqliteStateMachine(path, third, Logger(), incarnation="harness")
    missing = {missing_step.number: missing_step for missing_step in proposed_steps(machine.schema_command(ID, "n1"))}
    requested = missing.get(step.number, step)
    harness = StateMachineHarness(path.with_name("other.db"))
    entry = Entry(2, 1, harness.at_ms, "n1", (codec.encode(harness.envelope(MigrateSchema(steps=(requested,)))),))
    with pytest.raises(ApplyHalted, match=message):
        machine.apply(entry)
    assert machine.applied_index() == 1
    machine.close()
    harness.close()


def test_edited_step_is_refused_at_start(path: Path):
    StateMachineHarness(path, release(FIRST)).close()
    with pytest.raises(Conflict, match=r"migration room\.1 differs"):
        StateMachineHarness(path, release(FIRST.replace("INTEGER", "TEXT")))


def test_older_release_does_not_open_a_newer_database(path: Path):
    StateMachineHarness(path, release(FIRST, SECOND)).close()
    with pytest.raises(Conflict, match=r"newer release: migrations room\.2"):
        StateMachineHarness(path, release(FIRST))


@pytest.mark.parametrize(
    ("sql", "message"),
    [
        (f"{FIRST}; CREATE TABLE nonsense", "room.1 failed: SQLError"),
        ("CREATE TABLE a (x INTEGER DEFAULT (random())) STRICT", "not authorized to use function: random"),
        ("CREATE TABLE a (x INTEGER) STRICT; COMMIT", "room.1 failed: AuthError"),
    ],
)
def test_failing_step_is_not_proposed(path: Path, sql: str, message: str):
    with pytest.raises(Conflict, match=message) as error_info:
        StateMachineHarness(path, release(sql))
    assert error_info.value.code == "migration-failed"
    repaired = StateMachineHarness(path, release(FIRST))
    assert (repaired.machine.applied_index(), applied_steps(repaired)) == (1, ["room.1", "toy.1"])
    repaired.close()


def test_failing_step_in_the_log_halts_and_changes_nothing(path: Path):
    twice = release(FIRST, FIRST)
    machine = SqliteStateMachine(path, twice, Logger(), incarnation="harness")
    with pytest.raises(Conflict, match=r"room\.2 failed"):
        machine.schema_command(ID, "n1")
    steps = tuple(
        SchemaStep(feature.name, migration.number, checksum(migration))
        for feature in twice.features
        for migration in feature.schema
    )
    harness = StateMachineHarness(path.with_name("other.db"))
    entry = Entry(1, 1, harness.at_ms, "n1", (codec.encode(harness.envelope(MigrateSchema(steps=steps))),))
    with pytest.raises(ApplyHalted, match=r"room\.2 failed: SQLError: table a already exists"):
        machine.apply(entry)
    machine.close()
    harness.close()
    repaired = StateMachineHarness(path, release(FIRST))
    assert (repaired.machine.applied_index(), applied_steps(repaired)) == (1, ["room.1", "toy.1"])
    repaired.close()


def test_lost_database_is_rebuilt_from_the_log(path: Path):
    harness = StateMachineHarness(path, release(FIRST))
    harness.run(MakeToy(name="top"))
    harness.close()
    upgraded = StateMachineHarness(path, release(FIRST, SECOND))
    upgraded.run(MakeToy(name="kite"))
    replayed = SqliteStateMachine(path.with_name("again.db"), release(FIRST, SECOND), Logger(), incarnation="harness")
    for entry in (*harness.log, *upgraded.log):
        replayed.apply(entry)
    replayed.close()
    rebuilt = StateMachineHarness(path.with_name("again.db"), release(FIRST, SECOND))
    assert rebuilt.fingerprint() == upgraded.fingerprint()
    upgraded.close()
    rebuilt.close()


def test_repeated_migration_request_returns_the_recorded_result(path: Path):
    harness = StateMachineHarness(path, release(FIRST))
    repeated = codec.decode_outcome(harness.apply(harness.log[0].commands[0]).outcomes[0])
    assert repeated.replayed
    assert msgspec.msgpack.decode(repeated.value) == ["toy.1", "room.1"]
    harness.close()
