"""Tenants are shown no state as present that a node without a quorum cannot know."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.features.tenants.availability import statements
from girginosvm.state.reader import Viewpoint
from tests.support.replica_records import report_vm
from tests.support.self_service import serve_hosting


async def test_node_that_is_cut_off_says_so_and_counts_no_time_as_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def cut_off() -> Viewpoint:
        return Viewpoint("another-node", cut_off=True)

    async def shown() -> tuple[object, ...]:
        return (
            (await hosting.get("/v1/vms"))["items"][0]["state"],
            (await hosting.get("/v1/vms/acme-vm"))["state"],
            (await hosting.get("/v1/availability"))["unknown_s"],
            (await hosting.get("/v1/vms/acme-vm/availability"))["unknown_s"],
            (await hosting.get("/v1/auth/whoami")).get("outdated", False),
        )

    monkeypatch.setattr(statements, "present_time_ms", lambda reader: reader.log_time_ms + 40_000)
    async with serve_hosting(tmp_path, 4) as hosting:
        report_vm(hosting.engine, hosting.vm, "running")
        assert await shown() == ("running", "running", 0, 0, False)
        hosting.portal.executor.viewpoint = cut_off
        assert await shown() == ("unknown", "unknown", 40, 40, True)
