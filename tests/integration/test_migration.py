"""Moves VMs between two nodes: real processes on fake hosts, with a kill at every step. All tests share the nodes."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.node_processes import Node
from tests.support.vm_pair import (
    Pair,
    create_vm,
    disks_of,
    host_of,
    migrate,
    power_of,
    run_pair,
    run_vm,
    wait_for_end,
    wait_until_empty,
)

# Driver methods that the source calls, and those of the target.
SOURCE_METHODS = ("prepare_source", "send", "progress", "cancel", "discard")
TARGET_METHODS = ("prepare_target",)
SNAPSHOT_FAILPOINTS = tuple(
    f"agent/snapshots.{method}:{side}" for method in ("send", "receive") for side in ("before", "after")
)
MIGRATION_FAILPOINTS = SNAPSHOT_FAILPOINTS + tuple(
    f"agent/migrations.{method}:{side}" for method in SOURCE_METHODS + TARGET_METHODS for side in ("before", "after")
)
STOPPED_FAILPOINTS = tuple(
    f"agent/migrations.{verb}_stopped:{side}" for verb in ("send", "receive") for side in ("before", "after")
)


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("nodes")) as nodes:
        yield nodes


@pytest.fixture
def vm(pair: Pair) -> str:
    """A VM that runs on n1."""
    return run_vm(pair)


def test_vm_moves_with_its_disk_and_leaves_nothing(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    before = first.call("GET", f"/v1/vms/{vm}")
    assert wait_for_end(first, migrate(first, vm))["state"] == "done"
    after = second.call("GET", f"/v1/vms/{vm}")
    assert (after["node"], after["state"], after["addresses"]) == ("n2", "running", before["addresses"])
    wait_until_empty(first, vm)
    assert power_of(second, vm) == "running"
    assert disks_of(second, vm) == [f"{second.root}{disk['path']}" for disk in after["disks"]]
    assert wait_for_end(second, migrate(second, vm, target="n1.example.net"))["state"] == "done"
    assert first.call("GET", f"/v1/vms/{vm}")["node"] == "n1"


def test_arrived_vm_is_resumed_before_it_is_defined_again(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    host_of(second).fail("domains.define", "libvirt-refused", "not now", times=1000)
    try:
        migrate(first, vm)
        second.wait_until(lambda: power_of(second, vm) == "running", "the VM to run on the target")
        assert second.call("GET", f"/v1/vms/{vm}")["node"] == "n2"
    finally:
        with host_of(second).edit("faults") as faults:
            faults.clear()
    wait_until_empty(first, vm)


def test_interrupted_migration_is_not_repeated(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    (first.root / "fuse").write_text("agent/migrations.send:before")
    operation = wait_for_end(first, migrate(first, vm))
    assert (operation["state"], power_of(first, vm)) == ("failed", "running")
    assert "was restarted on the source" in operation["problem"]["detail"]
    wait_until_empty(second, vm)


def test_vm_moves_between_pools_of_different_kinds(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    first.call("POST", "/v1/pools", {"name": "thin", "volume_group": "vg0", "thin_pool": "tp0"})
    assert wait_for_end(first, migrate(first, vm, target="n2", pool="thin"))["state"] == "done"
    (disk,) = second.call("GET", f"/v1/vms/{vm}")["disks"]
    assert disks_of(second, vm) == [disk["path"]] == [f"/dev/vg0/{vm}-0-2"]
    assert second.host_state()["thin_volumes"] == {disk["path"]: "/dev/vg0/tp0"}
    wait_until_empty(first, vm)
    assert wait_for_end(second, migrate(second, vm, target="n1", pool="default"))["state"] == "done"
    (disk,) = first.call("GET", f"/v1/vms/{vm}")["disks"]
    assert disk["path"].endswith(f"{vm}-0-3.qcow2")
    wait_until_empty(second, vm)


def test_snapshots_move_with_vm(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    with host_of(first).edit("contents") as contents:
        contents[disks_of(first, vm)[0]] = "old data"
    wait_for_end(first, first.call("POST", f"/v1/vms/{vm}/snapshots", {"name": "old"}))
    assert wait_for_end(first, migrate(first, vm))["state"] == "done"
    assert wait_for_end(first, first.call("POST", f"/v1/vms/{vm}/snapshots/old/revert", {}))["state"] == "done"
    assert second.host_state()["contents"][disks_of(second, vm)[0]] == "old data"
    wait_until_empty(first, vm)


def test_migration_is_cancelled_while_snapshots_are_sent(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    wait_for_end(first, first.call("POST", f"/v1/vms/{vm}/snapshots", {}))
    host_of(second).delay("snapshots.receive", 600_000)
    answer = migrate(first, vm)
    first.wait_for(f"/v1/operations/{answer['operation']}", lambda reply: reply["step_said"]["code"] == "step.copying")
    first.call("POST", f"/v1/vms/{vm}/migrate-cancel", {})
    assert wait_for_end(first, answer)["problem"]["code"] == "migration-cancelled"
    host_of(second).delay("snapshots.receive", 0)
    wait_until_empty(second, vm)


def serial_log_of(node: Node, vm: str) -> Path:
    return node.root / f"var/lib/girginosvm/serial/{vm}.log"


def test_serial_log_moves_with_vm(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    expected = first.get_bytes(f"/v1/vms/{vm}/serial")[1]
    assert b"login: " in expected
    for source, target in ((first, second), (second, first)):
        assert wait_for_end(first, migrate(first, vm))["state"] == "done"
        line = f"written on {target.root.name}\n".encode()
        with serial_log_of(target, vm).open("ab") as log:
            log.write(line)
        expected += line
        for node in pair.values():
            assert node.get_bytes(f"/v1/vms/{vm}/serial") == (200, expected)
        source_log = serial_log_of(source, vm)
        source.wait_until(lambda log=source_log: not log.exists(), "the source to delete its log")  # type: ignore[misc]


def test_vms_leave_node_in_maintenance_and_return(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    stopped = create_vm(first, start=False)["vm"]
    first.wait_for(f"/v1/vms/{stopped}", lambda reply: reply["state"] == "stopped")
    first.call("POST", "/v1/nodes/n1/maintenance", {})
    second.wait_for(f"/v1/vms/{vm}", lambda reply: reply["node"] == "n2" and reply["state"] == "running")
    second.wait_for(f"/v1/vms/{stopped}", lambda reply: reply["node"] == "n2" and reply["state"] == "stopped")
    assert first.call("GET", "/v1/nodes/n2/evacuation")["active"] is False
    first.call("DELETE", "/v1/nodes/n1/maintenance", {})
    first.wait_for(f"/v1/vms/{stopped}", lambda reply: reply["node"] == "n1" and reply["state"] == "stopped")
    wait_until_empty(second, stopped)
    first.wait_for(f"/v1/vms/{vm}", lambda reply: reply["node"] == "n1" and reply["state"] == "running")


def test_cancelled_migration_changes_nothing(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    log = first.get_bytes(f"/v1/vms/{vm}/serial")
    answer = start_slow_migration(first, vm)
    second.wait_for(f"/v1/operations/{answer['operation']}", lambda reply: reply["progress"] == 50)
    assert first.call("POST", f"/v1/vms/{vm}/stop", {})["code"] == "vm-migrating"
    first.call("POST", f"/v1/vms/{vm}/migrate-cancel", {})
    assert wait_for_end(first, answer)["problem"]["code"] == "migration-cancelled"
    host_of(first).delay("migrations.send", 0)
    assert power_of(first, vm) == "running"
    assert first.get_bytes(f"/v1/vms/{vm}/serial") == log
    wait_until_empty(second, vm)


@pytest.mark.parametrize(("side", "is_copying"), [(0, False), (0, True), (1, False)])
def test_no_vm_moves_from_or_to_a_host_that_shuts_down(pair: Pair, vm: str, side: int, is_copying: bool) -> None:
    first, second = nodes = list(pair.values())
    runtime_dir = Path(nodes[side].root, "run/girginosvm")
    answer = start_slow_migration(first, vm) if is_copying else None
    HostShutdown(runtime_dir).begin()
    try:
        problem = wait_for_end(first, answer or migrate(first, vm))["problem"]
    finally:
        shutil.rmtree(runtime_dir / "shutdown")
        host_of(first).delay("migrations.send", 0)
    assert f"the host of node n{side + 1} is shutting its guests down" in problem["detail"]
    assert power_of(first, vm) == "running"
    wait_until_empty(second, vm)


def start_slow_migration(node: Node, vm: str) -> Any:
    """Start a migration that sends nothing until it is cancelled."""
    host_of(node).delay("migrations.send", 60_000)
    answer = migrate(node, vm)
    node.wait_for(f"/v1/operations/{answer['operation']}", lambda reply: reply["progress"] == 50)
    return answer


@pytest.mark.parametrize("point", MIGRATION_FAILPOINTS)
def test_killed_process_leaves_vm_on_one_node(pair: Pair, vm: str, point: str) -> None:
    first = pair["n1"]
    victim = pair["n2" if "_target" in point or "receive" in point else "n1"]
    if point in SNAPSHOT_FAILPOINTS:
        wait_for_end(first, first.call("POST", f"/v1/vms/{vm}/snapshots", {"name": "kept"}))
    if "cancel" in point:
        answer = start_slow_migration(first, vm)
        (first.root / "fuse").write_text(point)
        first.call("POST", f"/v1/vms/{vm}/migrate-cancel", {})
    else:
        (victim.root / "fuse").write_text(point)
        answer = migrate(first, vm)
    operation = wait_for_end(first, answer)
    victim.wait_until(lambda: not (victim.root / "fuse").exists(), "the kill")
    host_of(first).delay("migrations.send", 0)
    here = first.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "running")["node"]
    assert here == ("n2" if operation["state"] == "done" else "n1")
    assert power_of(pair[here], vm) == "running"
    wait_until_empty(pair["n1" if here == "n2" else "n2"], vm)


@pytest.mark.parametrize("point", STOPPED_FAILPOINTS)
def test_killed_process_leaves_stopped_vm_with_its_data_on_one_node(pair: Pair, vm: str, point: str) -> None:
    first, victim = pair["n1"], pair["n2" if "receive" in point else "n1"]
    wait_for_end(first, first.call("POST", f"/v1/vms/{vm}/stop", {"force": True}))
    (path,) = disks_of(first, vm)
    with host_of(first).edit("contents") as contents:
        contents[path] = "marker"
    (victim.root / "fuse").write_text(point)
    operation = wait_for_end(first, migrate(first, vm))
    victim.wait_until(lambda: not (victim.root / "fuse").exists(), "the kill")
    here, other = (pair["n2"], first) if operation["state"] == "done" else (first, pair["n2"])
    wait_until_empty(other, vm)
    (path,) = disks_of(here, vm)
    assert (power_of(here, vm), here.host_state()["contents"][path]) == ("stopped", "marker")


def test_migration_of_a_hung_vm_is_cancelled_so_that_it_can_be_powered_off(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    answer = start_slow_migration(first, vm)
    FakeDomains(host_of(first)).hang(vm)
    first.call("POST", f"/v1/vms/{vm}/migrate-cancel", {})
    assert wait_for_end(first, answer)["problem"]["code"] == "migration-cancelled"
    host_of(first).delay("migrations.send", 0)
    assert wait_for_end(first, first.call("POST", f"/v1/vms/{vm}/stop", {"force": True}))["state"] == "done"
    assert power_of(first, vm) == "stopped"
    wait_until_empty(second, vm)
