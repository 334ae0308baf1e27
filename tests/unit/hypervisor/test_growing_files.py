"""Writing a file to the disk while it grows."""

import os
import queue
import threading

from girginosvm.hypervisor.storage import growing_files


def test_file_that_appears_later_is_written_until_the_block_ends(tmp_path, monkeypatch):
    path, written, start = tmp_path / "memory", queue.Queue(), growing_files._start_writing

    def record(descriptor):
        start(descriptor)
        written.put(os.fstat(descriptor).st_ino)

    def open_after_a_miss(*arguments, **options):
        try:
            return open(*arguments, **options)
        finally:
            path.touch()

    monkeypatch.setattr(growing_files, "_start_writing", record)
    monkeypatch.setattr(growing_files, "open", open_after_a_miss, raising=False)
    with growing_files.writing_behind(str(path)):
        assert written.get(timeout=10) == written.get(timeout=10) == path.stat().st_ino
    assert "write-behind" not in {thread.name for thread in threading.enumerate()}
