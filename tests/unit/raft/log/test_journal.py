"""The journal keeps flushed entries, cuts off interrupted writes, and refuses damaged files."""

import random
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.log_entries import Entry
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import EntryId, HardState
from tests.support.power_loss_disk import PowerLossDisk

SEGMENT_BYTES = 8192


def entry(index: int, size: int = 100) -> Entry:
    return Entry(index, 1, 1000 + index, "n1", (bytes([index % 251]) * size,))


def flushed_entries_survive(seed: int, *, honest: bool) -> bool:
    """Write, flush and lose power at random. True if all flushed entries are there, and no partial ones."""
    random_source = random.Random(seed)
    disk = PowerLossDisk(honest=honest)
    flushed: list[Entry] = []
    for _ in range(3):
        journal = Journal(disk, segment_bytes=SEGMENT_BYTES)
        if journal.recovered_entries[: len(flushed)] != flushed:
            return False
        written = list(journal.recovered_entries)
        for _ in range(random_source.randrange(1, 30)):
            written.append(entry(journal.last_index + 1, random_source.randrange(1, 3000)))
            journal.append(written[-1])
            if random_source.random() < 0.4:
                journal.flush()
                flushed = list(written)
        disk = disk.lose_power(random_source)
    recovered = Journal(disk, segment_bytes=SEGMENT_BYTES).recovered_entries
    indexes = [entry.index for entry in recovered]
    return recovered[: len(flushed)] == flushed and indexes == list(range(1, len(recovered) + 1))


@pytest.mark.parametrize("seed", range(120))
def test_power_loss_keeps_flushed_entries(seed: int) -> None:
    assert flushed_entries_survive(seed, honest=True)


def test_disk_without_flush_fails_the_power_loss_check() -> None:
    def survives(seed: int) -> bool:
        try:
            return flushed_entries_survive(seed, honest=False)
        except HostError:
            return False

    assert not all(survives(seed) for seed in range(20))


def filled_journal(path: Path, count: int = 20) -> Journal:
    journal = Journal(DirectoryDisk(path), segment_bytes=SEGMENT_BYTES)
    for index in range(1, count + 1):
        journal.append(entry(index, 700))
        journal.flush()
    return journal


def test_reopened_journal_has_entries_and_hard_state(tmp_path: Path) -> None:
    journal = filled_journal(tmp_path)
    journal.save_hard_state(HardState(7, "n3"))
    journal.flush()
    journal.close()
    reopened = Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)
    assert [entry.index for entry in reopened.recovered_entries] == list(range(1, 21))
    assert (reopened.hard_state, reopened.last_index, reopened.truncated_bytes) == (HardState(7, "n3"), 20, 0)


def test_compaction_keeps_hard_state_and_later_entries(tmp_path: Path) -> None:
    journal = Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)
    journal.save_hard_state(HardState(3, "n1"))
    for index in range(1, 41):
        journal.append(entry(index, 700))
    journal.flush()
    assert journal.compact(25) > 0
    journal.close()
    reopened = Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)
    assert reopened.first_index <= 26
    assert [entry.index for entry in reopened.recovered_entries] == list(range(reopened.first_index, 41))
    assert reopened.hard_state == HardState(3, "n1")


@pytest.mark.parametrize("number", [0, 1])
def test_flipped_byte_in_flushed_data_is_refused(tmp_path: Path, number: int) -> None:
    filled_journal(tmp_path).close()
    segment = sorted(tmp_path.iterdir())[number]
    data = bytearray(segment.read_bytes())
    data[1200] ^= 0x40
    segment.write_bytes(data)
    with pytest.raises(HostError, match="is damaged and has lost data"):
        Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)


def test_missing_segment_is_refused(tmp_path: Path) -> None:
    filled_journal(tmp_path, 40).close()
    sorted(tmp_path.iterdir())[1].unlink()
    with pytest.raises(HostError, match="does not follow"):
        Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)


def test_append_on_full_disk_fails_and_can_be_repeated() -> None:
    disk = PowerLossDisk(room=SEGMENT_BYTES)
    journal = Journal(disk, segment_bytes=SEGMENT_BYTES)
    for index in range(1, 11):
        journal.append(entry(index, 700))
    with pytest.raises(OSError, match="No space left"):
        journal.append(entry(11, 700))
    disk.room = 10 * SEGMENT_BYTES
    journal.append(entry(11, 700))
    journal.flush()
    assert [entry.index for entry in Journal(disk, segment_bytes=SEGMENT_BYTES).recovered_entries] == list(range(1, 12))


def test_second_process_cannot_open_the_journal(tmp_path: Path) -> None:
    first = DirectoryDisk(tmp_path)
    with pytest.raises(BlockingIOError):
        DirectoryDisk(tmp_path)
    first.close()
    DirectoryDisk(tmp_path).close()


@pytest.mark.parametrize("seed", range(60))
def test_power_loss_keeps_truncations_and_flushed_entries(seed: int) -> None:
    """After each power loss the log is the flushed one, perhaps followed by entries that were being written."""
    random_source = random.Random(seed)
    disk = PowerLossDisk()
    flushed: list[tuple[int, int]] = []
    term = 0
    for _ in range(4):
        journal = Journal(disk, segment_bytes=SEGMENT_BYTES)
        recovered = [(entry.index, entry.term) for entry in journal.recovered_entries]
        assert recovered[: len(flushed)] == flushed
        assert journal.hard_state.term >= max((term for _, term in flushed), default=0)
        log = list(recovered)
        for _ in range(random_source.randrange(1, 12)):
            term += 1
            journal.save_hard_state(HardState(term, "n2"))
            if log and random_source.random() < 0.5:
                kept = random_source.randrange(0, len(log) + 1)
                journal.truncate_after(EntryId(kept, log[kept - 1][1] if kept else 0))
                del log[kept:]
            for _ in range(random_source.randrange(0, 6)):
                index = len(log) + 1
                journal.append(Entry(index, term, 1, "n1", (bytes(random_source.randrange(1, 2000)),)))
                log.append((index, term))
            journal.flush()
            flushed = list(log)
        disk = disk.lose_power(random_source)
    reopened = Journal(disk, segment_bytes=SEGMENT_BYTES)
    assert [(entry.index, entry.term) for entry in reopened.recovered_entries] == flushed
    assert reopened.hard_state == HardState(term, "n2")


def test_compaction_after_truncation_removes_segments(tmp_path: Path) -> None:
    journal = Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)
    for index in range(1, 41):
        journal.append(entry(index, 700))
    journal.truncate_after(EntryId(20, 1))
    journal.flush()
    for index in range(21, 61):
        journal.append(Entry(index, 2, 1, "n1", (bytes(700),)))
    journal.flush()
    assert journal.compact(45) > 0
    journal.close()
    reopened = Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)
    assert reopened.first_index <= 46
    assert reopened.recovered_entries[0].index == reopened.base_entry_id.index + 1
    assert [entry.term for entry in reopened.recovered_entries[-16:]] == [2] * 16
    assert reopened.base_entry_id.term == (1 if reopened.base_entry_id.index <= 20 else 2)


def test_reset_after_snapshot_removes_earlier_entries(tmp_path: Path) -> None:
    journal = filled_journal(tmp_path)
    journal.save_hard_state(HardState(4, "n2"))
    journal.reset_after(EntryId(500, 3))
    journal.append(Entry(501, 4, 1, "n1", (b"x",)))
    journal.flush()
    assert journal.compact(500) > 0
    journal.close()
    reopened = Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)
    assert ([entry.index for entry in reopened.recovered_entries], reopened.base_entry_id, reopened.last_index) == (
        [501],
        EntryId(500, 3),
        501,
    )
    assert reopened.hard_state == HardState(4, "n2")
    with pytest.raises(HostError, match="begins at 501"):
        reopened.check_no_gap(20)


def test_payloads_are_kept_unchanged(tmp_path: Path) -> None:
    """An entry of a newer release may have a field that this release does not know."""
    payload = msgspec.msgpack.encode({**msgspec.to_builtins(entry(1), builtin_types=(bytes,)), "later": 7})
    journal = Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES)
    journal.append_encoded(1, 1, payload)
    journal.flush()
    journal.close()
    assert Journal(DirectoryDisk(tmp_path), segment_bytes=SEGMENT_BYTES, keep_payloads=True).recovered_payloads == [
        payload
    ]
