"""Recorded logs replay to the rows that they had when they were recorded. Commands in old logs never change."""

import os
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from girginosvm import __version__
from girginosvm.features.registry import REGISTRY
from tests.support.feature_engine import Engine
from tests.support.recorded_log import record_log
from tests.support.replay_log import read, replay

ROOT = Path(__file__).parents[3]
LOGS = ROOT / "tests/golden/log"
THIS = LOGS / f"{__version__}.log"
# What only the node that was asked can turn into a command that does something; and a level that no release has yet
# (tests/unit/state/test_feature_level.py goes there).
NEVER_DONE = {
    "PullImage",
    "RaiseLevel",
    "SetCertificate",
    "SetPortalCertificate",
    "OrderCertificate",
    "OrderPortalCertificate",
    "PrepareVm",
    "StartClusterSelftest",
    "StartImport",
    "FinishImport",
    "FinishHostImport",
    "ResumeHostImport",
    "ResumeImport",
    "SyncAddresses",
    "RepairAddresses",
}


def test_golden_log_matches_this_release():
    engine = Engine()
    record_log(engine)
    engine.close()
    entries = tuple(engine.log)
    if os.environ.get("GOLDEN") == "write":
        LOGS.mkdir(exist_ok=True)
        THIS.write_bytes(msgspec.msgpack.encode(entries))
        THIS.with_suffix(".txt").write_text("".join(f"{line}\n" for line in replay(entries)), encoding="utf-8")
    assert entries == read(THIS), "the story tells another log: run `make golden`"


def replayed(log: Path, seed: str) -> list[str]:
    """By another process, under a hash seed. That of `make soak` reads all tables after each entry."""
    command = [sys.executable, "-m", "tests.support.replay_log", str(log), *(["--thorough"] if seed == "1" else [])]
    environment = os.environ | {"PYTHONHASHSEED": seed}
    run = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=True)
    return run.stdout.splitlines()


@pytest.mark.parametrize("seed", ["0", pytest.param("1", marks=pytest.mark.soak)])
@pytest.mark.parametrize("log", sorted({THIS, *LOGS.glob("*.log")}), ids=lambda log: log.stem)
def test_golden_log_replays_to_its_fingerprints(log: Path, seed: str):
    assert replayed(log, seed) == log.with_suffix(".txt").read_text(encoding="utf-8").splitlines()


def test_golden_logs_have_every_command_and_version():
    done = set()
    for log in LOGS.glob("*.log"):
        for line in log.with_suffix(".txt").read_text(encoding="utf-8").splitlines():
            _, *names, _ = line.split()
            commands, results = names[: len(names) // 2], names[len(names) // 2 :]
            done |= {name for name, end in zip(commands, results, strict=True) if end == "done" or name in NEVER_DONE}
    assert set(REGISTRY.commands) - done == set(), "use them in tests/support/recorded_log.py, then `make golden`"
