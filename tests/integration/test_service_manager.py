"""Both processes of a node report to systemd that they are ready and alive."""

from __future__ import annotations

import socket
import struct
import time
from pathlib import Path

from tests.support.node_processes import Node


def test_both_processes_report_ready_and_alive(tmp_path: Path) -> None:
    reports: dict[int, set[str]] = {}
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        systemd.settimeout(60)
        deadline = time.monotonic() + 120  # one process may report forever while the other has ended
        with Node(tmp_path, NOTIFY_SOCKET=str(tmp_path / "notify"), WATCHDOG_USEC="200000"):
            while list(reports.values()) != [{"READY=1", "WATCHDOG=1"}] * 2:
                assert time.monotonic() < deadline, reports
                message, ancillary, *_ = systemd.recvmsg(99, socket.CMSG_SPACE(12))
                process, _, _ = struct.unpack("3i", ancillary[0][2])
                reports.setdefault(process, set()).add(message.decode())
