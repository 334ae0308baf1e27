"""The stored reason why a process could not start."""

from pathlib import Path

from girginosvm.core.system import start_failure
from girginosvm.core.system.start_failure import StartFailure

JOURNAL_LOST = StartFailure(
    "raft", "journal-lost", "the journal of this node is gone", "girginosvm explain journal-lost"
)


def test_start_failure_is_kept_until_process_runs(tmp_path: Path) -> None:
    assert start_failure.load(tmp_path) is None
    start_failure.save(tmp_path, StartFailure("agent", "port-taken", "cannot listen", ""))
    start_failure.save(tmp_path, JOURNAL_LOST)
    assert start_failure.load(tmp_path) == JOURNAL_LOST
    start_failure.clear(tmp_path, "raft")
    start_failure.clear(tmp_path, "raft")
    failure = start_failure.load(tmp_path)
    assert failure is not None
    assert failure.text == "the agent process cannot start: cannot listen (port-taken)"


def test_missing_or_damaged_file_is_no_start_failure(tmp_path: Path) -> None:
    start_failure.save(tmp_path / "none", JOURNAL_LOST)
    assert list(tmp_path.iterdir()) == []
    for text in ("", "{", '["raft"]', "5"):
        (tmp_path / "raft.refusal").write_text(text)
        assert start_failure.load(tmp_path) is None
