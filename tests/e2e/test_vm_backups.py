"""restic alone restores the backups of a real guest."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.parsing.units import MIB
from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi

pytestmark = pytest.mark.lab

_DATA_MIB = 16


def test_restic_restores_a_full_and_an_incremental_backup_of_a_running_guest(tiny: Path) -> None:
    with LabCluster(1) as cluster:
        cluster.start_nodes(tiny)
        node, host = cluster.nodes["h1"], cluster.hosts["h1"]
        api, share, guest = LocalApi(host.root), cluster.state / "share", Guest(node)
        share.mkdir()
        node("backup", "deletion", "set", "--keep", "off")
        node("backup", "destination", "add", "nas", "--kind", "local", "--path", str(share))
        node("vm", "create", "web", "--image", "tiny", "--memory", "192", "--network", "lab")
        node("vm", "disk", "add", "web", "--size", "1")
        guest.wait_for_boot()
        api.wait_for("/v1/vms/web", lambda vm: vm["agent"])

        def write(offset_mib: int, count_mib: int) -> str:
            guest.run(f"dd if=/dev/urandom of=/dev/vdc bs=1M seek={offset_mib} count={count_mib} conv=fsync 2>&1")
            return guest.run(f"dd if=/dev/vdc bs=1M count={_DATA_MIB} 2>/dev/null | sha256sum").split()[0]

        def newest() -> Any:
            return node("vm", "backup", "show", node("vm", "backup", "list", "web")[0]["id"])

        def restic(backup: Any, *arguments: str) -> bytes:
            key = api.call("POST", "/v1/backup-keys/show", {})["key"]
            command = ["restic", "--no-cache", "-r", str(share / backup["repository"]), *arguments]
            environment = os.environ | {"RESTIC_PASSWORD": key}
            with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as process:
                assert process.stdout is not None
                output = process.stdout.read(_DATA_MIB * MIB)
                while rest := process.stdout.read(MIB):
                    assert rest == bytes(len(rest))
            assert process.returncode == 0
            return output

        def checksum(backup: Any) -> str:
            return hashlib.sha256(restic(backup, "dump", backup["snapshot"], "/disk1.raw")).hexdigest()

        first_checksum = write(0, _DATA_MIB)
        api.call("POST", "/v1/vms/web/backups", {"bandwidth_mib_s": 2})
        api.wait_for("/v1/operations?filter=kind=vm.backup", lambda page: page["items"][0]["progress"] is not None)
        second_checksum = write(_DATA_MIB - 2, 1)  # during the first backup, which must not have it
        wait_until(lambda: newest()["state"] == "complete", 120, "the first backup")
        first = newest()
        node("vm", "backup", "run", "web")
        second = newest()
        assert (first["consistency"], second["consistency"]) == ("frozen", "frozen")
        assert second["read_bytes"] < 8 * MIB < first["read_bytes"]
        assert checksum(first) == first_checksum != second_checksum
        assert json.loads(restic(first, "dump", first["snapshot"], "/vm.json"))["vm"]["name"] == "web"

        node("vm", "backup", "rm", first["id"], "--yes")
        assert "space-not-freed" not in api.log_tail()
        restic(second, "check", "--read-data")
        assert checksum(second) == second_checksum

        write(0, _DATA_MIB)
        answer = api.call("POST", "/v1/vms/web/backups", {"bandwidth_mib_s": 1})
        api.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: operation["progress"] is not None)
        node("vm", "backup", "cancel", "web")
        node("vm", "snapshot", "create", "web", "--name", "now")
        assert guest.run("echo alive >/disk/file && sync && cat /disk/file") == "alive"

        node("vm", "backup", "run", "web")
        last_checksum = write(3, 1)
        node("vm", "stop", "web")
        for most_bytes in (8 * MIB, 0):
            node("vm", "backup", "run", "web")
            assert newest()["read_bytes"] <= most_bytes
        assert checksum(newest()) == last_checksum
