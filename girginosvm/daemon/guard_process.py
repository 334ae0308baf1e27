"""``girginosvm guard``: the process that renews interface leases. It reads no settings and imports little, so that it
starts again long before a lease ends."""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
from pathlib import Path

from girginosvm.core.clock import SystemClock
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.options import StoreOnceNotEmpty
from girginosvm.core.system import child_process
from girginosvm.core.system.root import resolve_root
from girginosvm.daemon import service_manager
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lease.frame_filter import FrameFilter, NftFrameFilter
from girginosvm.hypervisor.lease.guard import Guard
from girginosvm.hypervisor.lease.guests import WorkingGuests, working_guests
from girginosvm.hypervisor.lease.nft_library import NftLibrary


def main(argv: list[str]) -> int:
    """Run until a signal ends the process. There is nothing to save."""
    description = "Run the service that keeps VMs with high availability connected to the network."
    parser = argparse.ArgumentParser(prog="girginosvm guard", description=description)
    parser.add_argument(
        "--root",
        action=StoreOnceNotEmpty,
        metavar="DIR",
        help="use DIR as the file system root (GIRGINOSVM_ROOT; default: /)",
    )
    parser.add_argument("--fake-host", action="store_true", help="serve the simulated host of agent --fake-host")
    parser.add_argument(child_process.CHILD_FLAG, type=int, dest="parent", help=argparse.SUPPRESS)
    arguments = parser.parse_args(argv)
    if arguments.parent:
        child_process.exit_with_parent(arguments.parent)
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    root, log = Path(resolve_root(arguments.root, os.environ)), Logger().bind(process="guard")
    runtime_dir = root / "run/girginosvm"
    directory, frame_filter, guests = (
        _fake_parts(root) if arguments.fake_host else (runtime_dir / "leases", _frame_filter(log), working_guests)
    )
    guard = Guard(LeaseFiles(directory), frame_filter, SystemClock(), log, HostShutdown(runtime_dir), guests)
    service_manager.report_ready()
    asyncio.run(service_manager.run_with_watchdog(guard.run()))
    return 0


def _fake_parts(root: Path) -> tuple[Path, FrameFilter, WorkingGuests]:
    """Return the directory of the leases, the filter and the guests of a fake host. Only such a host imports them."""
    from girginosvm.hypervisor.fake.leases import LEASE_DIRECTORY, FakeFrameFilter, fake_guests
    from girginosvm.hypervisor.fake.state import FakeHostState

    home = root / "var/lib/girginosvm"
    state = FakeHostState(home / "fake-host.json")
    return home / LEASE_DIRECTORY, FakeFrameFilter(state, SystemClock()), fake_guests(state)


def _frame_filter(log: Logger) -> NftFrameFilter:
    try:
        return NftFrameFilter(NftLibrary().run_script)
    except OSError as error:
        log.warning("guard.library-missing", detail=f"{error}; the slower program nft is used instead")
        return NftFrameFilter()
