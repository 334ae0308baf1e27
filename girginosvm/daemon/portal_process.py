"""``girginosvm portal``: the process that serves the tenant portal to the internet.

It needs no rights. It reads one file that the agent writes, follows its changes, and ends when the file is deleted.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import signal
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.logger import Logger
from girginosvm.core.parsing.options import StoreOnceNotEmpty
from girginosvm.core.portal_files import PortalFiles
from girginosvm.core.system import child_process
from girginosvm.core.system.package_data import ASSETS
from girginosvm.core.system.root import resolve_root
from girginosvm.daemon import service_manager
from girginosvm.daemon.process import raise_open_file_limit
from girginosvm.http.portal.server import PortalServer

_CHECK_INTERVAL_S: Final = 0.25
_DISABLED: Final = "this node is not a center, or the portal is not enabled"


def main(argv: list[str]) -> int:
    """Run until the portal is disabled, or until SIGTERM or SIGINT."""
    description = "Run the service that serves the tenant portal. To use it: girginosvm portal enable"
    parser = argparse.ArgumentParser(prog="girginosvm portal --serve", description=description)
    root_help = "use DIR as the file system root (GIRGINOSVM_ROOT; default: /)"
    parser.add_argument("--root", action=StoreOnceNotEmpty, metavar="DIR", help=root_help)
    parser.add_argument("--serve", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument(child_process.CHILD_FLAG, type=int, dest="parent", help=argparse.SUPPRESS)
    arguments = parser.parse_args(argv)
    if arguments.parent:
        child_process.exit_with_parent(arguments.parent)
    with contextlib.suppress(OSError, ValueError):  # a service may not change these; its unit has done it
        child_process.lower_priority()
        raise_open_file_limit()
    files = PortalFiles(Path(resolve_root(arguments.root, os.environ), "run/girginosvm"))
    asyncio.run(service_manager.run_with_watchdog(_serve(files, Logger().bind(process="portal"))))
    return 0


async def _serve(files: PortalFiles, log: Logger) -> None:
    stop = asyncio.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, stop.set)
    service_manager.report_ready()
    if not files.config.exists():
        log.info("portal.disabled", detail=_DISABLED)
        return
    server = PortalServer(files.socket, ASSETS, log)
    applied, last_error = None, ""
    while not stop.is_set():
        try:
            status = files.config.stat()
            if (version := (status.st_ino, status.st_mtime_ns)) != applied:
                config = files.read_config()
                await server.configure(config)
                applied, last_error = version, ""
                log.info("portal.up", bind=config.bind, port=config.port)
        except FileNotFoundError:
            log.info("portal.disabled", detail=_DISABLED)
            break
        except (OSError, ValueError, msgspec.DecodeError) as error:  # mostly a port in use, which is tried again
            if str(error) != last_error:
                log.error("portal.failed", detail=str(error))
            last_error = str(error)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(stop.wait(), _CHECK_INTERVAL_S)
    await server.close()
