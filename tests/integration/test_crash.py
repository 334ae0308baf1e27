"""Kills the processes at every failpoint of every crash case.

Nothing may be incomplete or lost afterwards, the repeated request must succeed, and other VMs must keep running.

The failpoints are read from the code: one before and one after every method of every driver, and every ``failpoint``
call. A failpoint that no crash case covers fails the test.
"""

from __future__ import annotations

import ast
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import get_type_hints

import pytest

from girginosvm.hypervisor import drivers
from girginosvm.hypervisor.lun.interface import Luns
from tests.drivers.test_frozen_exports import FREEZE_FAILPOINTS
from tests.drivers.test_host_network_changes import JOURNAL_FAILPOINTS
from tests.drivers.test_package_upgrades import PACKAGE_FAILPOINTS
from tests.e2e.test_host_import import BOOT_ENTRY_FAILPOINTS
from tests.e2e.test_import_networks import ISOLATION_FAILPOINTS
from tests.integration.test_acme import ACME_FAILPOINTS
from tests.integration.test_alert_channels import CHANNEL_FAILPOINTS
from tests.integration.test_backup_copies import BACKUP_COPY_FAILPOINT
from tests.integration.test_backup_snapshot_kills import NOTE_FAILPOINTS, TRIM_FAILPOINTS
from tests.integration.test_center_backup import CENTER_BACKUP_FAILPOINTS
from tests.integration.test_center_restore import RESTORE_FAILPOINTS
from tests.integration.test_cluster_comparison import REPLACEMENT_FAILPOINTS
from tests.integration.test_cluster_selftest import TRIAL_FAILPOINTS
from tests.integration.test_encrypted_pools import POOL_KEY_FAILPOINTS
from tests.integration.test_frozen_vms import LEADERLESS_FAILPOINTS
from tests.integration.test_guest_probe import PROBE_FAILPOINTS
from tests.integration.test_host_network import HOST_NETWORK_FAILPOINTS
from tests.integration.test_join import JOIN_FAILPOINTS
from tests.integration.test_live_restores import LIVE_RESTORE_FAILPOINTS
from tests.integration.test_lost_database import DATABASE_LOSS_FAILPOINTS
from tests.integration.test_lun_pools import LUN_POOL_FAILPOINTS
from tests.integration.test_lun_volume_crashes import LUN_VOLUME_FAILPOINTS
from tests.integration.test_migration import MIGRATION_FAILPOINTS, STOPPED_FAILPOINTS
from tests.integration.test_network_encryption import ENCRYPTION_FAILPOINTS
from tests.integration.test_networks import NETWORK_FAILPOINTS
from tests.integration.test_pool_disk_crashes import POOL_DISK_FAILPOINTS
from tests.integration.test_portal_process import PORTAL_FAILPOINTS
from tests.integration.test_recover import RECOVERY_FAILPOINTS
from tests.integration.test_replica_crashes import (
    DISK_CHANGE_FAILPOINTS,
    DRILL_FAILPOINTS,
    OFFER_FAILPOINTS,
    UPLINK_FAILPOINTS,
)
from tests.integration.test_replicas import REPLICA_FAILPOINTS
from tests.integration.test_returning_host import RETURN_FAILPOINTS
from tests.integration.test_shared_pool_crashes import SHARED_POOL_FAILPOINTS
from tests.integration.test_start_order import START_ORDER_FAILPOINTS
from tests.integration.test_two_nodes import COPY_FAILPOINTS
from tests.integration.test_uefi_variables import FIRMWARE_FAILPOINTS
from tests.integration.test_vm_backups import BACKUP_FAILPOINTS
from tests.integration.test_vm_exports import EXPORT_FAILPOINTS
from tests.integration.test_vm_guest_commands import EXEC_FAILPOINTS
from tests.integration.test_vm_restores import VM_RESTORE_FAILPOINTS
from tests.integration.test_warm_standbys import WARM_STANDBY_FAILPOINTS
from tests.integration.test_without_quorum import OVERRIDE_FAILPOINTS
from tests.support import node_audit, snapshot_failpoints
from tests.support.crash_cases import (
    CRASH_CASES,
    FIRST_START,
    REAL_VOLUME,
    CrashCase,
    create_running_vm,
    restart_agent,
)
from tests.support.driver_failpoints import failpoint_names
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.unit.features.storage.image.test_iso_files import ISO_FAILPOINTS

# Segments and compaction limits so small that a few entries fill several segments.
SMALL_JOURNAL = {"GIRGINOSVM_JOURNAL_SEGMENT_BYTES": "16384", "GIRGINOSVM_JOURNAL_COMPACT_ENTRIES": "20"}


def named_failpoints() -> set[str]:
    """Return all failpoints that the code names, in ``failpoint("...")`` and in calls of ``replace_file``."""
    names = set()
    for file in (REPO / "girginosvm").rglob("*.py"):
        for call in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
            if not isinstance(call, ast.Call) or file.name in ("failpoints.py", "durable_files.py"):
                continue
            if ast.unparse(call.func) in ("failpoint", "failpoints.failpoint"):
                names |= expand_name(call.args[0])
            elif any(ast.unparse(part).endswith("replace_file") for part in (call.func, *call.args[:1])):
                (argument,) = (keyword.value for keyword in call.keywords if keyword.arg == "failpoint_name")
                names |= {f"{point}:{side}" for point in expand_name(argument) for side in ("before", "after")}
    return names


def expand_name(name: ast.expr) -> set[str]:
    """Return a name with each possible value of the variable in it."""
    if isinstance(name, ast.Constant):
        return {str(name.value)}
    assert isinstance(name, ast.JoinedStr)
    values = {"path.name": ("ca.key", "ca.crt", "server.pem", "authority.pem"), "name": ("pki", "db", "raft")}
    (inner,) = [ast.unparse(part.value) for part in name.values if isinstance(part, ast.FormattedValue)]
    return {ast.unparse(name)[2:-1].replace("{" + inner + "}", value) for value in values[inner]}


def driver_failpoints() -> set[str]:
    driver_types = get_type_hints(drivers.Host) | {"luns": Luns}  # a property, since it is imported at its first use
    return {point for name, driver in driver_types.items() for point in failpoint_names(driver, name)}


def test_every_failpoint_is_covered_by_a_crash_case() -> None:
    case_failpoints = [point for case in (*CRASH_CASES, FIRST_START) for point in case.failpoints()]
    other_failpoints = (
        *REAL_VOLUME,
        *REPLICA_FAILPOINTS,
        *DISK_CHANGE_FAILPOINTS,
        *DRILL_FAILPOINTS,
        *UPLINK_FAILPOINTS,
        *OFFER_FAILPOINTS,
        *FIRMWARE_FAILPOINTS,
        *BOOT_ENTRY_FAILPOINTS,
        *ISOLATION_FAILPOINTS,
        *WARM_STANDBY_FAILPOINTS,
        *PROBE_FAILPOINTS,
        *START_ORDER_FAILPOINTS,
        *FREEZE_FAILPOINTS,
        *BACKUP_FAILPOINTS,
        *TRIM_FAILPOINTS,
        *NOTE_FAILPOINTS,
        *EXPORT_FAILPOINTS,
        *ISO_FAILPOINTS,
        *VM_RESTORE_FAILPOINTS,
        *LIVE_RESTORE_FAILPOINTS,
        *NETWORK_FAILPOINTS,
        *HOST_NETWORK_FAILPOINTS,
        *JOURNAL_FAILPOINTS,
        *ENCRYPTION_FAILPOINTS,
        *PACKAGE_FAILPOINTS,
        *ACME_FAILPOINTS,
        *CHANNEL_FAILPOINTS,
        *LEADERLESS_FAILPOINTS,
        *RETURN_FAILPOINTS,
        *OVERRIDE_FAILPOINTS,
        *PORTAL_FAILPOINTS,
        *JOIN_FAILPOINTS,
        *COPY_FAILPOINTS,
        *MIGRATION_FAILPOINTS,
        *STOPPED_FAILPOINTS,
        *CENTER_BACKUP_FAILPOINTS,
        BACKUP_COPY_FAILPOINT,
        *RESTORE_FAILPOINTS,
        *RECOVERY_FAILPOINTS,
        *DATABASE_LOSS_FAILPOINTS,
        *REPLACEMENT_FAILPOINTS,
        *TRIAL_FAILPOINTS,
        *EXEC_FAILPOINTS,
        *SHARED_POOL_FAILPOINTS,
        *LUN_POOL_FAILPOINTS,
        *LUN_VOLUME_FAILPOINTS,
        *POOL_DISK_FAILPOINTS,
        *POOL_KEY_FAILPOINTS,
    )
    covered = {point.partition("/")[2] for point in (*case_failpoints, *other_failpoints)}
    assert len(named_failpoints()) >= 30
    assert named_failpoints() | driver_failpoints() == covered | set(snapshot_failpoints.ALL)


class CrashNode:
    """One node for many tests. After a failed test the next one gets a new node, so that one error is reported once."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._node: Node | None = None
        self._count = 0
        self.is_intact = False
        self.bystander = ""

    def node(self) -> Node:
        if self._node is None or not self.is_intact:
            self.close()
            self._count += 1
            root = self._root / str(self._count)
            root.mkdir()
            self._node = Node(root, GIRGINOSVM_POINTS_FUSE=str(root / "fuse"), **SMALL_JOURNAL).ready()
            self._node.upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
            self.bystander = create_running_vm(self._node)
        self.is_intact = False
        return self._node

    def close(self) -> None:
        if self._node is not None:
            self._node.remove()


@pytest.fixture(scope="module")
def crash_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CrashNode]:
    crash_node = CrashNode(tmp_path_factory.mktemp("crash"))
    yield crash_node
    crash_node.close()


def wait_until_consistent(node: Node) -> None:
    """Wait until database and host agree and nothing is left over."""
    differences: list[str] = []

    def agree() -> bool:
        differences[:] = node_audit.find_differences(node.root)
        return not differences

    try:
        node.wait_until(agree, "database and host to agree")
    except AssertionError as error:
        raise AssertionError(f"{differences}; {error}") from error


def wait_for_kill(node: Node, killed_before: int, point: str) -> None:
    """Wait until a process was killed at the failpoint and the node is consistent again."""
    node.wait_until(lambda: len(node.killed) > killed_before, f"{point} to be reached")
    wait_until_consistent(node)


@pytest.mark.host
@pytest.mark.parametrize(
    ("case", "point"),
    [(case, point) for case in CRASH_CASES for point in case.failpoints()],
    ids=lambda part: part.name if isinstance(part, CrashCase) else part,
)
def test_action_survives_kill_at_failpoint(case: CrashCase, point: str, crash_node: CrashNode) -> None:
    node = crash_node.node()
    prepared = case.set_up(node)
    wait_until_consistent(node)
    last_event, killed_before = node.last_domain_event(), len(node.killed)
    fuse = node.root / "fuse"
    key = f"{case.name}-{point}".replace(" ", "-")
    fuse.with_suffix(".new").write_text(point)
    fuse.with_suffix(".new").rename(fuse)
    answer = case.run(node, key, prepared)
    assert "code" not in answer, answer
    wait_for_kill(node, killed_before + (case.run is restart_agent), point)
    if case.run is not restart_agent:
        assert case.run(node, key, prepared) == answer
    case.clean_up(node, answer)
    wait_until_consistent(node)
    assert [kind for vm, kind in node.domain_events_after(last_event) if vm == crash_node.bystander] == []
    crash_node.is_intact = True


@pytest.mark.host
@pytest.mark.parametrize("point", FIRST_START.failpoints())
def test_first_start_survives_kill_at_failpoint(point: str, tmp_path: Path) -> None:
    fuse = tmp_path / "fuse"
    fuse.write_text(point)
    node = Node(tmp_path, GIRGINOSVM_POINTS_FUSE=str(fuse))
    try:
        node.ready()
        wait_until_consistent(node)
        wait_for_kill(node, 0, point)
        password = (tmp_path / node_audit.HOME / "pki/first-password").read_text().strip()
        session = node.call("POST", "/v1/auth/login", {"email": "admin@local", "password": password})
        assert session["must_change_password"]
    finally:
        node.remove()


CREATE_VOLUME = """
import asyncio, sys
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.failpoints import enable_failpoints
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes

async def create_volume():
    volumes = DirectoryVolumes()
    await volumes.remove_leftovers(sys.argv[1])
    await volumes.ensure(VolumeSpec(path=sys.argv[1] + "/a.qcow2", format="qcow2", size_bytes=1 << 26))

enable_failpoints("agent")
asyncio.run(create_volume())
"""


@pytest.mark.host
@pytest.mark.parametrize("point", REAL_VOLUME)
def test_volume_is_complete_or_missing_after_kill(point: str, tmp_path: Path) -> None:
    pool = tmp_path / "pool"
    pool.mkdir()
    for killed_at, exit_code in ((point, -signal.SIGKILL), ("", 0)):
        environment = {**os.environ, "GIRGINOSVM_POINTS_KILL": killed_at}
        result = subprocess.run(
            [sys.executable, "-c", CREATE_VOLUME, str(pool)], env=environment, cwd=REPO, check=False
        )
        assert result.returncode == exit_code
        if (pool / "a.qcow2").exists():
            subprocess.run(["qemu-img", "check", "-q", pool / "a.qcow2"], check=True)
    assert [file.name for file in pool.iterdir()] == ["a.qcow2"]
