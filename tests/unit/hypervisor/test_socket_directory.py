"""The directory for the sockets of QEMU, which the first VMs of a host may need at the same time."""

import contextlib
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

from girginosvm.hypervisor.libvirt import domains


def test_two_threads_that_find_no_directory_both_get_it(tmp_path, monkeypatch):
    both, mkdir = threading.Barrier(2, timeout=0.2), Path.mkdir

    def wait_for_other_thread(path, **options):
        with contextlib.suppress(threading.BrokenBarrierError):
            both.wait()
        mkdir(path, **options)

    monkeypatch.setattr(Path, "mkdir", wait_for_other_thread)
    monkeypatch.setattr(domains.file_ownership, "detect_qemu_user", lambda _: (os.getuid(), os.getgid()))
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda name: domains.create_directories(Mock(), [f"{tmp_path}/vm/{name}"], ()), "ab"))
    assert (tmp_path / "vm").stat().st_mode & 0o777 == 0o750
