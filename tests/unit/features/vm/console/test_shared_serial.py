"""A serial port that several users share."""

import asyncio

from girginosvm.features.vm.console.shared_serial import SharedSerial

MIB = 1024 * 1024


class TalkingPort:
    """The port of a guest that writes 32 MiB."""

    def __init__(self):
        self.left = 512

    async def receive(self):
        await asyncio.sleep(0)
        self.left -= 1
        return bytes(MIB // 16) if self.left >= 0 else b""

    async def close(self):
        pass


async def read_all(channel):
    size = 0
    while data := await channel.receive():
        size += len(data)
    return size


async def test_user_who_does_not_read_keeps_little_output_in_memory():
    serial = SharedSerial(TalkingPort())
    reading, stalled = serial.join(b""), serial.join(b"")
    assert await read_all(reading) == 32 * MIB
    assert await read_all(stalled) <= 5 * MIB
