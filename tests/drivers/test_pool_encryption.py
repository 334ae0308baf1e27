"""Encrypted pools: on the fake host, and with cryptsetup, LVM and a TPM in a virtual host."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest

from girginosvm.hypervisor.fake.host import FakeHost
from tests.support import pool_encryption_scenario as scenario
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.tpm_host import TpmHost

REPO = Path(__file__).parents[2]


async def test_fake_host_passes_the_common_steps(tmp_path: Path) -> None:
    host = FakeHost(tmp_path / "host.json")
    before, bench = await host.pool_disks.survey({}), scenario.FakeBench(host)
    for step in scenario.COMMON_STEPS:
        await step(bench)
    assert await host.pool_disks.survey({}) == before


@pytest.fixture(scope="module")
def errors() -> dict[str, str]:
    with KernelHosts(1, data_gib=1, kind=TpmHost) as hosts:
        command = ("timeout", "840", "env", f"PYTHONPATH={REPO}", sys.executable, "-m", scenario.__name__)
        done = hosts.hosts[0].run(*command, check=False, timeout=900)
    print(done.stdout, done.stderr)
    return {line["step"]: line["error"] for line in map(json.loads, done.stdout.splitlines())}


@pytest.mark.lab
@pytest.mark.parametrize("step", [step.__name__ for step in scenario.STEPS])
def test_real_host_passes_the_step(errors: dict[str, str], step: str) -> None:
    assert not errors[step], errors[step]
