"""What a backup, its copy and a scan cost after 100 and after 1,000 backups of one VM.

The work of the workers runs in this process, on append-only directories. Nothing is flushed, since only requests and
processor time are measured."""

from __future__ import annotations

import os
import shutil
import statistics
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

from girginosvm.backup.restic.index_files import MAX_LOOSE_FILES
from tests.benchmarks.result_table import print_row, ratio
from tests.support.backup_history import CountedStore, add_history, back_up, back_up_full_disk, copy, scan

_SHORT, _LONG = 100, 1000
_SCANS = 3
_ROWS = (
    ("one more backup", "requests", "goal: 1.5x"),
    ("one more backup", "names", ""),
    ("one more backup", "ms", ""),
    ("its copy", "requests", "goal: 1.5x"),
    ("its copy", "ms", ""),
    ("first scan", "ms", "goal: 11x"),
    ("first scan, backups of 0.4.0", "ms", "goal: 11x"),
    ("first backup after 0.4.0", "requests", ""),
)
_UNITS = {"requests": "requests", "names": "names listed", "ms": "ms of processor time"}


class _Costs:
    """The runs of each kind of work on repositories with ``count`` backups."""

    def __init__(self, folder: Path, count: int) -> None:
        self._runs: defaultdict[str, list[Counter[str]]] = defaultdict(list)
        folder.mkdir()
        source, target, old = (CountedStore(folder / name, "append-only") for name in ("source", "target", "old"))
        parent, old_parent = add_history(source, count)[-1], add_history(old, count, as_0_4_0=True)[-1]
        shutil.copytree(source.path, target.path, copy_function=os.link)
        for work, store in (("first scan", source), ("first scan, backups of 0.4.0", old)) * _SCANS:
            with self._counting(work, store):
                assert len(scan(store).manifests) == count
        for _ in range(MAX_LOOSE_FILES):  # some of them add a bundle
            with self._counting("one more backup", source):
                parent = back_up(source, parent)
            with self._counting("its copy", source, target):
                copy(source, target, parent)
        with self._counting("first backup after 0.4.0", old):
            back_up(old, old_parent)

    def mean(self, work: str, unit: str) -> float:
        return statistics.mean(run[unit] for run in self._runs[work])

    @contextmanager
    def _counting(self, work: str, *stores: CountedStore) -> Iterator[None]:
        for store in stores:
            store.counts.clear()
        began_s = time.process_time()
        yield
        used = Counter(ms=round(1000 * (time.process_time() - began_s)))
        self._runs[work].append(sum((store.counts for store in stores), used))


def measure(folder: Path) -> None:
    """Print the rows."""
    folder.mkdir()
    with patch.object(os, "fsync", lambda _: None):
        short, long = (_Costs(folder / str(count), count) for count in (_SHORT, _LONG))
        large = CountedStore(folder / "large")
        back_up_full_disk(large, 200 << 30)
    for work, unit, goal in _ROWS:
        before, after = short.mean(work, unit), long.mean(work, unit)
        comparison = f"{before:,.0f} with {_SHORT} backups: {ratio(after, before)}" + (goal and f"; {goal}")
        print_row(f"{_LONG:,} backups: {work}", f"{after:,.0f} {_UNITS[unit]}", comparison)
    large.counts.clear()
    assert len(scan(large).manifests) == 1
    print_row("scan of a backup of a full disk of 200 GiB", f"{large.counts['bytes'] / 1024:.1f} KiB", "goal: 64 KiB")
