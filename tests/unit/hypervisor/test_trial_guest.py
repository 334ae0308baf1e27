"""The guest of the acceptance test: its image, and how its answers on the serial port are read."""

import asyncio
import io

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.storage.qcow2 import read_header
from girginosvm.hypervisor.trial import guest, guest_image
from girginosvm.hypervisor.trial.interface import GuestAnswer
from tests.support.selftest_guest import assemble


class Serial:
    """Returns these chunks, and then the end of the connection."""

    def __init__(self, *chunks):
        self._chunks = iter(chunks)

    async def send(self, data):
        self.sent = data

    async def receive(self):
        await asyncio.sleep(0)
        return next(self._chunks, b"")


def test_machine_code_is_that_of_its_sources():
    """``python -m tests.support.selftest_guest`` prints the new code."""
    bios, disk = assemble("bios"), guest_image.disk_start()
    assert (disk[:446], disk[512 : len(bios)]) == (bios[:446], bios[512:])
    assert len(bios) <= 3 * 512  # the boot sector loads two more
    assert guest_image.efi_program()[512:] == assemble("uefi").ljust(512, b"\0")


def test_image_is_accepted_as_any_other():
    image = guest_image.image_file()
    assert read_header(io.BytesIO(image), len(image)).virtual_bytes == guest_image.VIRTUAL_BYTES


async def test_answer_to_an_earlier_request_is_passed_over():
    serial = Serial(b"r11111111 0badcafe 00000800 00000000\r\nw00c0", b"ffee 00c0ffee 0002", b"0000 00000000\r\n")
    assert await guest.ask(serial, "w", "00c0ffee") == GuestAnswer("00c0ffee", 64 << 20)
    assert serial.sent == b"\nw00c0ffee\n"


@pytest.mark.parametrize(
    ("output", "code"),
    [
        (b"Booting from Hard Disk...", "console-missing"),
        (b"w00c0ffee 00c0", "console-missing"),
        (b"w00c0ffee 00c0ffee 00020000 0000000c\r\n", "volume-failed"),
    ],
)
async def test_silent_guest_and_failed_write_are_errors(output, code):
    with pytest.raises(HostError) as caught:
        await guest.ask(Serial(output), "w", "00c0ffee")
    assert caught.value.code == code
