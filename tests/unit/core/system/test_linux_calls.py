"""The calls of Linux that Python lacks behave like its own ones."""

import os
import select
import signal
import subprocess

import pytest

from girginosvm.core.system import linux_calls


def test_file_in_memory_keeps_data_and_is_not_inherited():
    with open(linux_calls.memfd_create("secret"), "r+b", buffering=0) as file:
        file.write(b"key")
        assert (os.pread(file.fileno(), 9, 0), os.get_inheritable(file.fileno())) == (b"key", False)


def test_descriptor_of_a_process_takes_a_signal_and_shows_the_end():
    with subprocess.Popen(["sleep", "60"]) as process:
        handle = linux_calls.pidfd_open(process.pid)
        assert select.select([handle], [], [], 0)[0] == []
        linux_calls.pidfd_send_signal(handle, signal.SIGKILL)
        assert select.select([handle], [], [], 30)[0] == [handle]
    assert process.returncode == -signal.SIGKILL
    with pytest.raises(ProcessLookupError):
        linux_calls.pidfd_send_signal(handle, signal.SIGKILL)
    with pytest.raises(ProcessLookupError):
        linux_calls.pidfd_open(process.pid)
    os.close(handle)
