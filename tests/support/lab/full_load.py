"""Keeps processors, disk or network busy for some seconds: ``python -m tests.support.lab.full_load SECONDS KIND ...``.

The kinds are ``processor``, ``disk FILE``, ``receive ADDRESS`` and ``send ADDRESS``.
"""

from __future__ import annotations

import os
import signal
import socket
import sys
import time

PORT = 49200  # open between members, like all ports of migrations
_BLOCK = os.urandom(1 << 20)
_FILE_BLOCKS = 256


def processor() -> None:
    while True:
        pass


def disk(path: str) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT)
    os.unlink(path)
    while True:
        for number in range(_FILE_BLOCKS):
            os.pwrite(descriptor, _BLOCK, number * len(_BLOCK))
            if number % 16 == 0:
                os.fsync(descriptor)


def receive(address: str) -> None:
    with socket.create_server((address, PORT)) as server:
        connection, buffer = server.accept()[0], bytearray(len(_BLOCK))
        while connection.recv_into(buffer):
            pass


def send(address: str) -> None:
    while (connection := socket.socket()).connect_ex((address, PORT)):
        connection.close()
        time.sleep(0.5)
    while True:
        connection.sendall(_BLOCK)


if __name__ == "__main__":
    signal.alarm(int(sys.argv[1]))
    {each.__name__: each for each in (processor, disk, receive, send)}[sys.argv[2]](*sys.argv[3:])
