"""The serial console log of a VM arrives on the target before the VM continues there."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.features.vm.migration import serial_log_transfer
from girginosvm.features.vm.migration.serial_log_transfer import SerialLogReceiver, SerialLogSender
from girginosvm.features.vm.vm.on_host import serial_log


@pytest.fixture
def socket() -> Iterator[str]:
    with tempfile.TemporaryDirectory(prefix="gvm-") as directory:  # the path of a socket has to be short
        yield f"{directory}/log"


def read(log: Path) -> bytes:
    reader = serial_log.read_all(log)
    return b"".join(iter(lambda: reader.read(1000), b""))


async def test_old_lines_precede_new_ones_on_the_target(tmp_path: Path, socket: str) -> None:
    source, target = tmp_path / "source/vm.log", tmp_path / "target/vm.log"
    source.parent.mkdir()
    source.with_name("vm.log.0").write_bytes(b"first\n")
    source.write_bytes(b"second\n")
    target.parent.mkdir()
    target.write_bytes(b"from an earlier stay\n")
    receiver = SerialLogReceiver(socket, target)
    await receiver.start()
    sender = SerialLogSender(socket, source)
    await asyncio.sleep(0)
    with source.open("ab") as log:
        log.write(b"third\n")
    assert await sender.finish() == ""
    receiver.close()
    with target.open("ab") as log:
        log.write(b"on the target\n")
    assert read(target) == b"first\nsecond\nthird\non the target\n"
    assert read(source) == b"first\nsecond\nthird\n"


async def test_target_that_does_not_answer_delays_vm_only_briefly(
    tmp_path: Path, socket: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(serial_log_transfer, "_LAST_LINES_TIMEOUT_S", 0.01)
    assert "No such file" in await SerialLogSender(socket, tmp_path / "vm.log").finish()
    has_ended = asyncio.Event()

    async def never_answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()
        has_ended.set()

    server = await asyncio.start_unix_server(never_answer, socket)
    assert await SerialLogSender(socket, tmp_path / "vm.log").finish() == "the target does not answer"
    await has_ended.wait()
    server.close()
