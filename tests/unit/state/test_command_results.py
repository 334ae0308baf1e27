"""Results of commands: success, rejection and bugs, and errors that halt the node."""

import apsw
import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from girginosvm.core import codec
from girginosvm.core.log_entries import ApplyHalted, Entry
from girginosvm.core.logger import Logger
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support.sample_feature import BreakToy, ClearShelf, FillShelf, HalfToy, MakeToy, OrderToys, PaintToy
from tests.support.sample_state_machine import StateMachineHarness, code, value

BUGS = [
    "key",
    "constraint",
    "answer",
    "event-fields",
    "event-text",
    "problem",
    "number",
    "SELECT * FROM nowhere",
    "SELECT",
    "SELECT ?",
    "SELECT json('{')",
    "SELECT sum(9223372036854775807) FROM (SELECT 1 UNION ALL SELECT 1)",
    "SELECT abs(-9223372036854775807 - 1)",
    "SELECT zeroblob(2000000000)",
    "COMMIT",
    "ROLLBACK",
    "SAVEPOINT other",
    "BEGIN IMMEDIATE",
    "SAVEPOINT command",
    "RELEASE command",
    "ROLLBACK TO command",  # the state machine uses these itself
    "PRAGMA foreign_keys = off",
    "ATTACH '/dev/null' AS other",
]
NONDETERMINISTIC = [
    "random()",
    "randomblob(4)",
    "current_timestamp",
    "current_date",
    "current_time",
    "date('now')",
    "time('now')",
    "datetime()",
    "julianday()",
    "unixepoch()",
    "strftime('%s', 'now')",
    "timediff('now', '2000-01-01')",
    "changes()",
    "total_changes()",
    "last_insert_rowid()",
    "sqlite_version()",
    "sqlite_source_id()",
    "RANDOM()",
    "sqlite_compileoption_get(0)",
]


def test_rejected_command_changes_nothing_but_is_recorded(harness: StateMachineHarness):
    applied = harness.apply(harness.envelope(HalfToy(name="top")))
    outcome = codec.decode_outcome(applied.outcomes[0])
    assert (code(outcome), outcome.index, harness.machine.applied_index()) == ("toy-half", 2, 2)
    assert harness.names() == []
    assert harness.rows("SELECT * FROM event") == harness.rows("SELECT * FROM shelf") == []
    assert len(harness.rows("SELECT * FROM request WHERE actor = 'ada'")) == 1
    assert harness.rows("SELECT applied_index FROM machine_state")[0]["applied_index"] == 2
    assert applied.changed_tables == ()


def test_rejection_does_not_affect_other_commands_of_the_entry(harness: StateMachineHarness):
    applied = harness.apply(*map(harness.envelope, (MakeToy(name="a"), HalfToy(name="b"), MakeToy(name="c"))))
    assert [code(codec.decode_outcome(data)) for data in applied.outcomes] == ["", "toy-half", ""]
    assert harness.names() == ["a", "c"]
    assert applied.changed_tables == ("event", "toy")
    assert [row["n"] for row in harness.rows("SELECT n FROM event ORDER BY n")] == [0, 1]


@pytest.mark.parametrize("how", BUGS)
def test_bug_is_recorded_as_internal_error_and_does_not_halt(harness: StateMachineHarness, how: str):
    outcomes = harness.apply(harness.envelope(BreakToy(how=how)), harness.envelope(MakeToy(name="next"))).outcomes
    assert [code(codec.decode_outcome(data)) for data in outcomes] == ["internal-error", ""]
    assert harness.names() == ["next"]
    assert len(harness.rows("SELECT * FROM request WHERE actor = 'ada'")) == 2


@pytest.mark.parametrize("expression", NONDETERMINISTIC)
def test_nondeterministic_sql_is_a_bug(harness: StateMachineHarness, expression: str):
    for sql in (
        f"SELECT {expression}",
        f"SELECT name FROM toy ORDER BY {expression}",
        f"INSERT INTO shelf (name) VALUES ({expression})",
        f"CREATE TABLE bad (x DEFAULT ({expression}))",
    ):
        assert code(harness.run(BreakToy(how=sql))) == "internal-error"


def test_nondeterministic_defaults_views_and_triggers_are_refused(harness: StateMachineHarness):
    with apsw.Connection(str(harness.path)) as db:
        db.execute("CREATE TABLE worse (n INTEGER PRIMARY KEY, at TEXT DEFAULT CURRENT_TIMESTAMP)")
        db.execute("CREATE TABLE worst (n INTEGER PRIMARY KEY, at INTEGER DEFAULT (random()))")
        db.execute("CREATE VIEW luck AS SELECT random() AS n")
        db.execute("CREATE TRIGGER sly AFTER INSERT ON shelf BEGIN DELETE FROM toy WHERE id = hex(randomblob(9)); END")
    for sql in (
        "INSERT INTO worse (n) VALUES (1)",
        "INSERT INTO worst (n) VALUES (1)",
        "SELECT * FROM luck",
        "INSERT INTO shelf (name) VALUES ('x')",
    ):
        assert code(harness.run(BreakToy(how=sql))) == "internal-error"
    # Only the authorizer refuses them: without it they run.
    harness.writer.authorizer = None
    assert code(harness.run(BreakToy(how="INSERT INTO worse (n) VALUES (1)"))) == ""


def _halt_reason(harness: StateMachineHarness, *commands: bytes) -> str:
    """Apply commands that halt the replica, and check that the database is unchanged."""
    before, index = harness.fingerprint(), harness.machine.applied_index()
    entry = harness.entry(*commands)
    with pytest.raises(ApplyHalted) as halt:
        harness.machine.apply(entry)
    assert harness.machine.applied_index() == index
    assert harness.fingerprint() == before
    return str(halt.value)


@pytest.mark.parametrize(("how", "error"), [("memory", "MemoryError"), ("depth", "RecursionError")])
def test_local_failure_halts_apply_and_changes_nothing(harness: StateMachineHarness, how: str, error: str):
    harness.run(MakeToy(name="top"))
    good, bad = harness.envelope(MakeToy(name="kite")), harness.envelope(BreakToy(how=how))
    assert f"could not be applied: {error}" in _halt_reason(harness, codec.encode(good), codec.encode(bad))


@pytest.mark.parametrize(
    ("words", "changes"),
    [
        ("does not support MakeToy version 2", {"version": 2}),
        ("does not support Nothing version 1", {"name": "Nothing"}),
    ],
)
def test_command_of_a_newer_release_halts(harness: StateMachineHarness, words: str, changes: dict[str, object]):
    envelope = msgspec.structs.replace(harness.envelope(MakeToy(name="top")), **changes)
    assert words in _halt_reason(harness, codec.encode(envelope))
    harness.apply(harness.envelope(MakeToy(name="top")))
    assert [row["name"] for row in harness.rows("SELECT name FROM toy")] == ["top"]


def test_unknown_field_halts_and_invalid_value_is_rejected(harness: StateMachineHarness):
    envelope = harness.envelope(MakeToy(name="top"))
    newer = msgspec.structs.replace(envelope, body=msgspec.Raw(codec.encode({"name": "top", "colour": "red"})))
    assert "does not support the field colour of MakeToy" in _halt_reason(harness, codec.encode(newer))
    wrong = msgspec.structs.replace(envelope, body=msgspec.Raw(codec.encode({"name": 7})))
    assert code(codec.decode_outcome(harness.apply(wrong).outcomes[0])) == "body-invalid"


def test_old_version_of_a_command_keeps_its_result(harness: StateMachineHarness):
    assert [value(harness.run(PaintToy(), version=version)) for version in (1, 2)] == [{"coats": 1}, {"coats": 2}]
    assert code(harness.run(PaintToy(), version=0)) == "body-invalid"


def test_missing_entry_halts(harness: StateMachineHarness):
    with pytest.raises(ApplyHalted, match="entry 3 follows entry 1"):
        harness.machine.apply(Entry(3, 1, harness.at_ms, "n1", ()))
    assert harness.machine.applied_index() == 1


def test_empty_entry_advances_the_index(harness: StateMachineHarness):
    assert harness.apply().outcomes == ()
    assert harness.machine.applied_index() == 2
    assert harness.machine.last_timestamp_ms() == harness.at_ms


def test_full_disk_halts_and_the_entry_can_be_applied_later(harness: StateMachineHarness):
    harness.run(MakeToy(name="top"))
    pages = harness.rows("PRAGMA page_count")[0]["page_count"]
    harness.writer.execute(f"PRAGMA max_page_count = {pages + 4}")
    fill = codec.encode(harness.envelope(FillShelf(rows=200)))
    assert "FullError" in _halt_reason(harness, codec.encode(harness.envelope(MakeToy(name="kite"))), fill)
    assert "FullError" in _halt_reason(harness, fill)
    harness.writer.execute("PRAGMA max_page_count = 100000")
    assert value(codec.decode_outcome(harness.apply(fill).outcomes[0])) == {"rows": 200}


class _FailingFile(apsw.VFSFile):
    def __init__(self, disk: FailingDisk, name: object, flags: list[int]) -> None:
        self._disk = disk
        super().__init__("unix", name, flags)

    def xWrite(self, data: bytes, offset: int) -> None:
        if self._disk.error is not None:
            raise self._disk.error
        super().xWrite(data, offset)


class FailingDisk(apsw.VFS):
    """A file system whose writes raise `error` if it is set."""

    def __init__(self) -> None:
        self.error: apsw.Error | None = None
        super().__init__("failing writes", "unix", makedefault=True)

    def xOpen(self, name: object, flags: list[int]) -> _FailingFile:
        return _FailingFile(self, name, flags)


@pytest.mark.parametrize("kind", [apsw.IOError, apsw.FullError])
def test_disk_error_halts_and_loses_nothing(tmp_path, kind: type[apsw.Error], capfd: pytest.CaptureFixture[str]):
    before = apsw.vfs_details()[0]["zName"]
    disk = FailingDisk()
    try:
        harness = StateMachineHarness(tmp_path / "state.db")
        harness.run(MakeToy(name="top"))
        disk.error = kind("the disk has failed")
        assert "could not be applied" in _halt_reason(harness, codec.encode(harness.envelope(FillShelf(rows=50))))
        assert harness.machine.checkpoint() == 0
        disk.error = None
        assert harness.machine.checkpoint() == 2
        assert value(harness.run(FillShelf(rows=50))) == {"rows": 50}
        harness.close()
    finally:
        disk.unregister()
        apsw.set_default_vfs(before)
    reopened = StateMachineHarness(tmp_path / "state.db")
    assert reopened.machine.applied_index() == 3
    reopened.close()


def test_database_locked_by_another_process_halts(harness: StateMachineHarness):
    harness.run(MakeToy(name="top"))
    harness.writer.set_busy_timeout(1)
    with apsw.Connection(str(harness.path)) as other:
        other.execute("INSERT INTO shelf (name) VALUES ('intruder')")
        entry = harness.entry(codec.encode(harness.envelope(MakeToy(name="kite"))))
        with pytest.raises(ApplyHalted, match="BusyError"):
            harness.machine.apply(entry)


def test_corrupt_database_halts_also_for_an_applied_entry(tmp_path):
    harness = StateMachineHarness(tmp_path / "state.db")
    for number in range(60):
        harness.run(FillShelf(rows=5), idempotency_key=str(number))
    harness.machine.checkpoint()
    harness.close()
    machine = SqliteStateMachine(harness.path, harness.registry, Logger(), incarnation="harness")
    with harness.path.open("r+b") as raw:
        raw.seek(4096)
        raw.write(b"\xff" * (harness.path.stat().st_size - 4096))
    for entry in (harness.log[0], Entry(61, 1, harness.at_ms, "n1", harness.log[0].commands)):
        with pytest.raises(ApplyHalted, match="CorruptError"):
            machine.apply(entry)
    machine.close()


def _deep(depth: int) -> bytes:
    return b"\x91" * depth + b"\x90"


@pytest.mark.parametrize("depth", [100, 5_000, 200_000])
def test_deeply_nested_body_is_rejected_and_does_not_halt(harness: StateMachineHarness, depth: int):
    envelope = msgspec.structs.replace(harness.envelope(MakeToy(name="top")), body=msgspec.Raw(_deep(depth)))
    assert code(codec.decode_outcome(harness.apply(codec.encode(envelope)).outcomes[0])) in (
        "body-invalid",
        "envelope-invalid",
    )
    assert harness.machine.applied_index() == 2


@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(data=st.binary(max_size=200) | st.none(), cut=st.integers(0, 400), flip=st.integers(0, 255))
def test_any_bytes_lead_to_a_result_or_a_halt(harness: StateMachineHarness, data: bytes | None, cut: int, flip: int):
    if data is None:
        whole = bytearray(codec.encode(harness.envelope(MakeToy(name="top"))))
        whole[cut % len(whole)] ^= flip
        data = bytes(whole)
    index = harness.machine.applied_index()
    try:
        applied = harness.machine.apply(Entry(index + 1, 1, harness.at_ms, "n1", (data,)))
    except ApplyHalted:
        assert harness.machine.applied_index() == index
    else:
        codec.decode_outcome(applied.outcomes[0])
        assert harness.machine.applied_index() == index + 1


def test_changed_tables_are_reported(harness: StateMachineHarness):
    assert harness.apply(harness.envelope(MakeToy(name="top"))).changed_tables == ("event", "toy")
    assert harness.apply(harness.envelope(FillShelf(rows=3))).changed_tables == ("shelf",)
    assert harness.apply(harness.envelope(ClearShelf())).changed_tables == ("shelf",)
    assert harness.apply(harness.envelope(ClearShelf())).changed_tables == ()
    assert harness.apply(harness.envelope(OrderToys(names=("b", "a")))).changed_tables == ("event", "shelf")


def test_sets_in_results_are_sorted(harness: StateMachineHarness):
    assert value(harness.run(OrderToys(names=("b", "c", "a"))))["names"] == ["a", "b", "c"]
