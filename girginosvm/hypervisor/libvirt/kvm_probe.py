"""Tests whether KVM works by running a guest: a boot sector that counts down and ends QEMU.

``/dev/kvm`` can exist and still be useless: without nested virtualization, or emulated in software that runs a guest
far slower than TCG. So the guest also has to end in time, which is the setting ``kvm_test_timeout``.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import time
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, KvmProbe
from girginosvm.core.settings import KVM_TEST_TIMEOUT_S
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.hypervisor.process import run

_BINARIES: Final = ("qemu-system-x86_64", "/usr/libexec/qemu-kvm", "/usr/bin/qemu-kvm")
_EXIT_PORT: Final = 0xF4
_EXIT_VALUE: Final = 0x10
# isa-debug-exit ends QEMU with (value << 1) | 1, a code that QEMU never uses for its own errors.
_EXPECTED_EXIT_CODE: Final = (_EXIT_VALUE << 1) | 1
# Firmware and 20 million loops take a fraction of a second with KVM, 0.4 s with TCG, over 15 s with emulated KVM.
_LOOPS: Final = 20_000_000
_IMAGE_BYTES: Final = 1 << 20  # SeaBIOS does not read a disk of one sector
# The first test runs at the worst moments: at a boot, and after an update. A failure is certain after these pauses.
_PAUSES_S: Final = (3.0, 15.0)
_INTERVAL_S: Final = 60.0


def qemu_binary() -> str:
    """Return the path of QEMU, which Debian and AlmaLinux name differently, or an empty string."""
    return next((path for name in _BINARIES if (path := shutil.which(name))), "")


def boot_sector(loops: int = _LOOPS) -> bytes:
    """Return 512 bytes of real-mode code with the boot signature:
    ``mov ecx, loops; l: dec ecx; jnz l; mov dx, 0xf4; mov al, 0x10; out dx, al; hlt``."""
    code = b"\xfa\x66\xb9" + loops.to_bytes(4, "little")
    code += b"\x66\x49\x75\xfc"
    code += b"\xba" + _EXIT_PORT.to_bytes(2, "little") + b"\xb0" + bytes([_EXIT_VALUE]) + b"\xee\xf4"
    return code.ljust(510, b"\0") + b"\x55\xaa"


def probe_argv(binary: str, accelerator: str, image: str) -> tuple[str, ...]:
    """Return the command line of a small q35 VM with a virtio disk that boots ``image``."""
    return (
        binary,
        "-nodefaults",
        "-no-user-config",
        "-display",
        "none",
        "-machine",
        "q35",
        "-accel",
        accelerator,
        "-m",
        "64",
        "-no-reboot",
        "-drive",
        f"file={image},format=raw,if=none,id=boot",
        "-device",
        "virtio-blk-pci,drive=boot,bootindex=0",
        "-device",
        f"isa-debug-exit,iobase={_EXIT_PORT:#x},iosize=0x04",
    )


def _exists(device: str) -> bool:
    return os.path.exists(device)


def _write_image(directory: Path) -> Path:
    directory.mkdir(parents=True, exist_ok=True)
    image = directory / "probe.img"
    image.write_bytes(boot_sector().ljust(_IMAGE_BYTES, b"\0"))
    return image


async def probe_kvm(
    binary: str, directory: Path, *, device: str = "/dev/kvm", timeout_s: float = KVM_TEST_TIMEOUT_S
) -> tuple[Acceleration, Message | str]:
    """Return KVM or TCG, and the reason. Never raises; when KVM cannot be tested the result is TCG.

    ``directory`` holds the guest's disk, always under the same name, so that killed processes leave one file at
    most."""
    if not binary:
        return Acceleration.TCG, message("acceleration.no-qemu")
    if not _exists(device):
        return Acceleration.TCG, message("acceleration.no-device", device=device)
    try:
        image = _write_image(directory)
    except OSError as error:
        return Acceleration.TCG, message("acceleration.unwritten", place=str(directory), why=str(error.strerror))
    try:
        result = await run(*probe_argv(binary, "kvm", str(image)), timeout_s=timeout_s)
    except HostError as error:
        if error.code != "program-timeout":
            return Acceleration.TCG, f"{error.detail}."
        return Acceleration.TCG, message("acceleration.slow", device=device, seconds=f"{timeout_s:g}")
    finally:
        image.unlink(missing_ok=True)
    if result.code != _EXPECTED_EXIT_CODE:
        output = " ".join(result.err.split())[-300:] or f"QEMU exited with code {result.code}"
        return Acceleration.TCG, message("acceleration.fails", device=device, why=output)
    return Acceleration.KVM, message("acceleration.kvm", ms=result.took_ms)


class KvmWatch:
    """Keeps the result of the test, and repeats one that has failed. A caller waits for the first test only."""

    def __init__(self, directory: Path, *, device: str = "/dev/kvm", timeout_s: float = KVM_TEST_TIMEOUT_S) -> None:
        self._directory, self._device, self._timeout_s = directory, device, timeout_s
        self._result: KvmProbe | None = None
        self._has_result = asyncio.Event()
        self._tests: asyncio.Task[None] | None = None
        self._tested_s = 0.0

    async def result(self, *, keeps_trying: bool = False) -> KvmProbe:
        """See ``Facts.kvm``."""
        if self._tests is None or (self._tests.done() and self._is_outdated(keeps_trying)):
            is_certain = self._result is not None and not self._result.works
            self._tests = asyncio.create_task(self._test(() if is_certain else _PAUSES_S))
        await self._has_result.wait()
        assert self._result is not None
        return self._result

    async def close(self) -> None:
        """End the tests."""
        if self._tests is not None:
            self._tests.cancel()
            await asyncio.wait([self._tests])

    def _is_outdated(self, keeps_trying: bool) -> bool:
        if self._result is None or self._result.works:
            return not _exists(self._device)  # the module was unloaded
        return keeps_trying and time.monotonic() - self._tested_s >= _INTERVAL_S

    async def _test(self, pauses_s: tuple[float, ...]) -> None:
        for pause_s in (*pauses_s, None):
            acceleration, reason = await probe_kvm(
                await self._loaded_qemu(), self._directory, device=self._device, timeout_s=self._timeout_s
            )
            works = acceleration is Acceleration.KVM
            self._result = KvmProbe(works, encode_message(reason), is_certain=works or pause_s is None)
            self._tested_s = time.monotonic()
            self._has_result.set()
            if works or pause_s is None:
                return
            await asyncio.sleep(pause_s)

    async def _loaded_qemu(self) -> str:
        """Return the path of QEMU after one start, so that reading it from a cold disk does not count for the guest."""
        binary = qemu_binary()
        if binary and _exists(self._device):
            with contextlib.suppress(HostError):
                await run(binary, "--version")
        return binary
