"""Encrypted pools: on the fake host, and with cryptsetup, LVM and a TPM in a virtual host."""

from __future__ import annotations

import base64
import json
import sys
from pathlib import Path

import pytest

from girginosvm.hypervisor.fake.host import FakeHost
from girginosvm.hypervisor.pool_disks.host_keys import KeyFiles
from tests.support import pool_encryption_scenario as scenario
from tests.support import pool_power_scenario
from tests.support.lab.kernel_cluster import build_guest
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.tpm_host import MARKER, TpmHost, raw_disk_has

REPO = Path(__file__).parents[2]
# Boots the volume $1, and prints the letter that its guest shows.
RUN_GUEST = """rm -f /run/serial
qemu-system-x86_64 -nodefaults -display none -m 16 -serial file:/run/serial \\
    -drive "file=$1,format=raw,if=virtio,cache=directsync" &
while kill -0 $! && [ ! -s /run/serial ]; do sleep 1; done
kill $!; cat /run/serial"""


async def test_fake_host_passes_the_common_steps(tmp_path: Path) -> None:
    host = FakeHost(tmp_path / "host.json")
    before, bench = await host.pool_disks.survey({}), scenario.FakeBench(host)
    for step in scenario.COMMON_STEPS:
        await step(bench)
    assert await host.pool_disks.survey({}) == before


def test_deletion_of_a_key_also_erases_one_whose_write_was_interrupted(tmp_path: Path) -> None:
    (directory := tmp_path / "var/lib/girginosvm/pool-keys").mkdir(parents=True)
    for name in ("vms.tpm", "vms.key.new", "other.key"):
        (directory / name).write_text("1" * 64)
    KeyFiles(tmp_path).delete("vms")
    assert [file.name for file in directory.iterdir()] == ["other.key"]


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


@pytest.mark.lab
def test_marker_of_a_guest_is_only_on_the_plain_disk_and_outlasts_a_power_failure(tmp_path: Path) -> None:
    build_guest(tmp_path, source=REPO / "tests/support/lab/marker_guest.S")
    sector = base64.b64encode((tmp_path / "guest.raw").read_bytes()[:512]).decode()
    driver = ("env", f"PYTHONPATH={REPO}", sys.executable, "-m", pool_power_scenario.__name__)
    with KernelHosts(1, data_gib=1, kind=TpmHost) as hosts:
        (host,), volumes = hosts.hosts, pool_power_scenario.VOLUMES
        host.run(*driver, "create", timeout=400)
        for volume in volumes.values():
            host.run("sh", "-ec", f"base64 -d | dd of={volume} conv=fsync", stdin=sector)
            assert host.run("sh", "-ec", RUN_GUEST, "sh", volume, timeout=300).stdout == "W"
        host.power_off()
        disks = (host.state / f"{name}.raw" for name in ("data1", "data2"))
        assert [raw_disk_has(disk, MARKER) for disk in disks] == [False, True]
        host.start()
        assert host.run(*driver, "unlock", timeout=300).stdout.split() == ["tpm", "True"]
        assert host.run("sh", "-ec", RUN_GUEST, "sh", volumes["safe"], timeout=300).stdout == "F"
