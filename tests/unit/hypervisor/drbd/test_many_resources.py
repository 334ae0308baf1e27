"""The driver with many resources. DRBD's programs are replaced by a record of their calls."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from girginosvm.core.host.replica_types import ReplicaNode, ReplicaSpec
from girginosvm.hypervisor.drbd import kernel_module, replicas, resources


async def test_steps_that_begin_together_read_the_state_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    vms, calls = [f"vm{number}" for number in range(200)], []

    async def list_resources(*argv: str) -> str:
        calls.append(argv[:2])
        await asyncio.sleep(0)
        return "".join(f"exists resource name:{vm} role:Primary suspended:no\n" for vm in vms)

    monkeypatch.setattr(resources, "run_checked", list_resources)
    monkeypatch.setattr(kernel_module, "loaded_version", lambda: 9)
    driver, nodes = replicas.DrbdReplicas(tmp_path), (ReplicaNode("n1", 0, "192.0.2.1"),)
    for vm in vms:
        driver._resources.write(
            ReplicaSpec(vm=vm, node="n1", nodes=nodes, port=7789, secret="s", disks=()), complete=True
        )
    await asyncio.gather(*map(driver.resume_writes, vms))
    assert calls == [("drbdsetup", "events2")]
    assert {len(found) for found in await asyncio.gather(*(driver.observe() for _ in vms))} == {len(vms)}
    assert len(calls) == 2
