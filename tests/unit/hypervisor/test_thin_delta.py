"""Only a complete report of a correct thin_delta is believed. The program is replaced."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.backup.snapshots import thin_delta
from girginosvm.hypervisor.process import ProcessResult

VOLUME = SimpleNamespace(vg_name="vg0", lv_name="tp0", lv_uuid="u", thin_id="1")
REPORT = """<superblock uuid="" time="2" transaction="3" data_block_size="512" nr_data_blocks="0">
  <diff left="2" right="3">
    <different begin="0" length="1"/>
    <same begin="1" length="2"/>
    <left_only begin="3" length="1"/>
    <same begin="4" length="4"/>
    <right_only begin="8" length="4"/>
  </diff>
</superblock>"""


async def differences(monkeypatch, report: str, code: int = 0):
    async def run(*_, on_output, **__):
        for at in range(0, len(report), 7):
            on_output(report[at : at + 7].encode())
        return ProcessResult(code, report, "", 0)

    monkeypatch.setattr(thin_delta, "run", run)
    return await thin_delta.PoolMetadata(VOLUME, Path("/nowhere")).differences(VOLUME, VOLUME)


async def test_all_but_shared_blocks_are_changes(monkeypatch):
    assert await differences(monkeypatch, REPORT) == ((0, MIB), (2 * MIB, MIB))


@pytest.mark.parametrize(
    ("report", "code"),
    [(REPORT, 1), ("", 0), (REPORT[:-14], 0), (REPORT.replace('left_only begin="3"', "range"), 0)],
    ids=["failed", "empty", "cut-off", "unknown"],
)
async def test_other_report_is_refused(monkeypatch, report, code):
    with pytest.raises(HostError, match="thin_delta has failed"):
        await differences(monkeypatch, report, code)


async def test_release_that_misses_changes_is_refused(monkeypatch):
    versions = ["thin_delta 1.0.5", "thin_delta 1.0.14"]

    async def run_checked(*_):
        return versions.pop()

    monkeypatch.setattr(thin_delta, "run_checked", run_checked)
    await thin_delta.require_program()
    with pytest.raises(HostError, match="older than"):
        await thin_delta.require_program()
