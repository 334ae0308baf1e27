"""The resource files for drbdadm against golden files, which DRBD 8.4 has accepted in the tests of the driver."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.core.parsing.units import GIB
from girginosvm.hypervisor.drbd.config import main_text, resource_text

GOLDEN = Path(__file__).parents[3] / "golden" / "drbd"
NODES = tuple(ReplicaNode(f"node-{number}", number, f"192.0.2.{number + 1}") for number in range(2))
DEVICES = {0: "/dev/loop3", 1: "/dev/pool/web-1"}


def text(name: str, major: int) -> str:
    spec = ReplicaSpec(
        vm="5b1f4c1e-8c1b-4d0e-9f0a-0d6f5c1c2a11",
        node="node-0",
        nodes=NODES,
        port=7801,
        secret="c2VjcmV0",
        disks=(ReplicaDisk(0, 100, "/srv/web-0.raw", 20 * GIB), ReplicaDisk(1, 101, DEVICES[1], GIB)),
    )
    return resource_text(spec, "alma1", DEVICES, major=major, fencing=name == "fencing")


@pytest.mark.parametrize("major", [8, 9])
@pytest.mark.parametrize("name", ["two-copies", "fencing"])
def test_golden_resource_file(name: str, major: int) -> None:
    golden = GOLDEN / f"{name}-{major}.res"
    if os.environ.get("GOLDEN") == "write":
        golden.write_text(text(name, major), encoding="utf-8")
    assert text(name, major) == golden.read_text(encoding="utf-8")


def test_main_file_includes_one_resource() -> None:
    assert 'include "/run/girginosvm/drbd/x.res";' in main_text("/run/girginosvm/drbd/x.res")
