"""Tests whether KVM works by running a guest: a boot sector that counts down and ends QEMU.

``/dev/kvm`` can exist and still be useless: without nested virtualization, or emulated in software that runs a guest
far slower than TCG. So the guest also has to end in time.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration
from girginosvm.core.texts.messages import Message, message
from girginosvm.hypervisor.process import run

_BINARIES: Final = ("qemu-system-x86_64", "/usr/libexec/qemu-kvm", "/usr/bin/qemu-kvm")
_EXIT_PORT: Final = 0xF4
_EXIT_VALUE: Final = 0x10
# isa-debug-exit ends QEMU with (value << 1) | 1, a code that QEMU never uses for its own errors.
_EXPECTED_EXIT_CODE: Final = (_EXIT_VALUE << 1) | 1
# Firmware and 20 million loops take a fraction of a second with KVM, 0.4 s with TCG, over 15 s with emulated KVM.
_LOOPS: Final = 20_000_000
_IMAGE_BYTES: Final = 1 << 20  # SeaBIOS does not read a disk of one sector
_TIMEOUT_S: Final = 5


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
    binary: str, directory: Path, *, device: str = "/dev/kvm", timeout_s: float = _TIMEOUT_S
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
