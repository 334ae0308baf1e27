"""Every method of a port is a kill point."""

import os
import subprocess
import sys
from pathlib import Path

from girginosvm.hypervisor.drivers import Facts
from girginosvm.hypervisor.storage_drivers import Volumes
from tests.support.driver_failpoints import failpoint_names

_PROGRAM = """
import asyncio
from girginosvm.core.failpoints import enable_failpoints
from girginosvm.hypervisor.failpoints import with_failpoints

class Port:
    name = "plain"
    async def ensure(self, path, *, deep=False): return f"{path} {deep}"
    def events(self): return "not awaited"

enable_failpoints("agent")
port = with_failpoints(Port(), "volumes")
print(asyncio.run(port.ensure("/a", deep=True)), asyncio.run(port.ensure("/b")), port.events(), port.name)
"""


def _watched(tmp_path: Path, kill: str) -> tuple[int, str, list[str]]:
    log = tmp_path / "points"
    environment = {**os.environ, "GIRGINOSVM_POINTS_LOG": str(log), "GIRGINOSVM_POINTS_KILL": kill}
    ran = subprocess.run(
        [sys.executable, "-c", _PROGRAM], env=environment, capture_output=True, text=True, check=False, timeout=30
    )
    return ran.returncode, ran.stdout.strip(), log.read_text(encoding="utf-8").split()


def test_failpoint_names_cover_driver_interface() -> None:
    assert failpoint_names(Facts, "facts")[4:6] == ("facts.observe:before", "facts.observe:after")
    assert len(failpoint_names(Volumes, "volumes")) == 18


def test_driver_with_failpoints_returns_same_results(tmp_path: Path) -> None:
    code, answer, seen = _watched(tmp_path, "")
    assert (code, answer) == (0, "/a True /b False not awaited plain")
    assert seen == ["agent/volumes.ensure:before", "agent/volumes.ensure:after"] * 2


def test_process_is_killed_at_named_failpoint(tmp_path: Path) -> None:
    code, answer, seen = _watched(tmp_path, "agent/volumes.ensure:after")
    assert (code, answer) == (-9, "")
    assert seen == ["agent/volumes.ensure:before", "agent/volumes.ensure:after"]
