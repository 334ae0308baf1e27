"""The question whether the installed QEMU has a command."""

import pytest

from girginosvm.hypervisor.shared_disks import qemu_commands
from girginosvm.hypervisor.shared_disks.qemu_commands import QemuCommand


@pytest.mark.host
async def test_real_qemu_is_asked_and_its_version_does_not_count():
    assert await QemuCommand("query-block", since=999).exists()
    assert not await QemuCommand("command-of-a-later-qemu", since=1).exists()


async def test_version_counts_for_a_qemu_that_cannot_start_and_an_upgrade_is_noticed(tmp_path, monkeypatch):
    command, answers, program = QemuCommand("blockdev-set-active", since=10), [], tmp_path / "qemu"
    monkeypatch.setattr(qemu_commands, "qemu_binary", lambda: str(program))
    for version in ("9.1.0", "10.1.0"):
        new = tmp_path / version
        new.write_text(f'#!/bin/sh\n[ "$1" = --version ] && echo "QEMU emulator version {version}"\n')
        new.chmod(0o755)
        new.replace(program)
        answers.append(await command.exists())
    assert answers == [False, True]
