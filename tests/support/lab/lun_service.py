"""Runs the real driver ``Luns`` in a host of the lab, for tests and nodes outside of it. A connection has one call.

The same process serves the active volumes (``lun_volume_server.py``).
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import os
import sys
import time
import traceback
from collections import Counter
from pathlib import Path
from typing import Any

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.lun.interface import Luns
from tests.support.lab import lun_volume_server
from tests.support.lab.lun_client import PORT, encode, receive

_SLOW_CALL_S = 15


@functools.cache
def driver() -> Luns:
    from girginosvm.hypervisor.lun.driver import HostLuns  # so that a caller sees why this fails

    return HostLuns(Path("/run/girginosvm"))


def log_waits(method: str) -> None:
    """Log what the programs of the driver wait for, and which devices have requests."""
    lines = [f"{file.parent.name}: {file.read_text().split()}" for file in Path("/sys/block").glob("*/inflight")]
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"PPid:\t{os.getpid()}\n" in (process / "status").read_text():
                waits = Counter(file.read_text() for file in process.glob("task/*/wchan"))
                words = (process / "cmdline").read_text().split("\0")
                lines.append(f"{words[:5]}: {dict(waits)}")
    logging.info("%s has taken %d s so far:\n  %s", method, _SLOW_CALL_S, "\n  ".join(lines))


async def answer(method: str, arguments: tuple[Any, ...], options: dict[str, Any]) -> tuple[str, Any]:
    began = time.monotonic()
    report = asyncio.get_running_loop().call_later(_SLOW_CALL_S, log_waits, method)
    try:
        if method == "keep_open":
            return "returned", lun_volume_server.keep_open(*arguments)
        result = "returned", await getattr(driver(), method)(*arguments, **options)
    except HostError as error:
        result = "refused", vars(error)
    except Exception:
        result = "failed", traceback.format_exc()
    finally:
        report.cancel()
    logging.info("%s%s %s after %.2f s: %.400s", method, arguments, result[0], time.monotonic() - began, result[1])
    return result


async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
        call = asyncio.create_task(answer(*await receive(reader)))
        end_of_caller = asyncio.create_task(reader.read())
        await asyncio.wait((call, end_of_caller), return_when=asyncio.FIRST_COMPLETED)
        end_of_caller.cancel()
        if not call.cancel():
            writer.write(encode(call.result()))
            await writer.drain()


async def main(address: str) -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    Path("/run/girginosvm").mkdir(exist_ok=True)
    with contextlib.suppress(Exception):
        driver()
    lun_volume_server.start(address)
    server = await asyncio.start_server(handle, address, PORT)
    Path("/run/luns.pid").write_text(str(os.getpid()))
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
