"""Kills a QEMU that does not answer. A stopped process of the test stands for it."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import libvirt
import pytest

from girginosvm.hypervisor.libvirt import hung_qemu

VM = "11111111-2222-3333-4444-555555555555"
OTHER_VM = VM.replace("1", "9")


@pytest.fixture
def qemu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[subprocess.Popen[bytes]]:
    monkeypatch.setattr(hung_qemu, "STATUS_DIRECTORY", tmp_path)
    argv = [sys.executable, "-c", "import time; print(flush=True); time.sleep(600)", "-uuid", VM]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.send_signal(signal.SIGSTOP)
        yield process
        process.kill()


def domain_of(vm: str, pid: int, *, unanswered_ms: int) -> Any:
    status = f"<domstatus pid='{pid}'><domain><uuid>{vm}</uuid></domain></domstatus>"
    (hung_qemu.STATUS_DIRECTORY / "web.xml").write_text(status)
    control = (libvirt.VIR_DOMAIN_CONTROL_OCCUPIED, 0, unanswered_ms)
    return SimpleNamespace(name=lambda: "web", UUIDString=lambda: vm, controlInfo=lambda: control)


def test_qemu_that_does_not_answer_is_killed(qemu: subprocess.Popen[bytes]) -> None:
    hung_qemu.kill_if_hung(domain_of(VM, qemu.pid, unanswered_ms=5000))
    assert qemu.poll() == -signal.SIGKILL


@pytest.mark.parametrize(("vm", "unanswered_ms"), [(VM, 10), (OTHER_VM, 5000)], ids=["answers", "other-process"])
def test_no_other_process_is_killed(qemu: subprocess.Popen[bytes], vm: str, unanswered_ms: int) -> None:
    hung_qemu.kill_if_hung(domain_of(vm, qemu.pid, unanswered_ms=unanswered_ms))
    assert qemu.poll() is None
