"""Backups of a node with a fake host to real servers that run full or go away in the middle."""

from __future__ import annotations

import hashlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.parsing.units import MIB
from tests.integration.test_vm_backups import BackupNode, text
from tests.support.backup_servers import Server, run_server
from tests.support.lab.namespaces import wait_until
from tests.support.vm_pair import power_of, wait_for_end

pytestmark = pytest.mark.host

_GIVE_UP_S = 900  # a node tries for 10 minutes


class BackedUpVm:
    """A VM with one backup at a destination of the same name, and with new data since."""

    def __init__(self, node: BackupNode, server: Server, name: str, path: str) -> None:
        self.node, self.server, self.name, self._files = node, server, name, server.files / path
        node.call_ok("POST", "/v1/backup-destinations", server.request(name, path=path))
        self.id = node.create_vm(name, disk_gb=1)
        node.write(self.id, "first")
        self._first = self.begin()
        self.assert_complete(self._first, "first")
        self.content = text(6)
        node.write(self.id, self.content)

    def begin(self, **options: Any) -> Any:
        return self.node.call("POST", f"/v1/vms/{self.id}/backups", {"destination": self.name, **options})

    def lose_server_during_upload(self) -> Any:
        answer = self.begin(bandwidth_mib_s=1)

        def has_large_upload() -> bool:
            sizes = subprocess.run(
                ["find", self._files / "partial", "-size", "+256k"], capture_output=True, check=False
            )
            return bool(sizes.stdout)

        self.node.wait_until(has_large_upload, "the upload")
        self.server.stop()
        return answer

    def operation(self, answer: Any) -> Any:
        return self.node.call("GET", f"/v1/operations/{answer['operation']}")

    def assert_complete(self, answer: Any, content: str) -> None:
        """restic alone finds no damage, and reads this content."""
        ended = wait_for_end(self.node, answer)
        assert ended["state"] == "done", ended
        backup = self.node.call("GET", f"/v1/vm-backups/{answer['backup']}")
        restic = ("restic", "--no-cache", "--no-lock", "-r", self._files / backup["repository"])
        environment = os.environ | {"RESTIC_PASSWORD": self.node.key()}
        subprocess.run([*restic, "check", "--read-data"], env=environment, check=True)
        dump = [*restic, "dump", backup["snapshot"], "/disk0.raw"]
        with subprocess.Popen(dump, env=environment, stdout=subprocess.PIPE) as process:
            assert process.stdout is not None
            beginning = process.stdout.read(8 * MIB)
            process.kill()
        assert hashlib.sha256(beginning).digest() == hashlib.sha256(content.encode().ljust(8 * MIB, b"\0")).digest()

    def assert_unharmed(self) -> None:
        """The guest runs, the first backup is the only one and intact, and the next one works."""
        assert power_of(self.node, self.id) == "running"
        assert self.node.listed(self.id) == [self._first["backup"]]
        self.assert_complete(self._first, "first")
        self.assert_complete(self.begin(), self.content)


@pytest.fixture
def node(tmp_path: Path) -> Iterator[BackupNode]:
    with BackupNode(tmp_path / "n1", tmp_path / "share") as started:
        yield started.set_up()


def test_backup_continues_when_its_server_returns(node: BackupNode) -> None:
    with run_server("sftp") as server:
        vm = BackedUpVm(node, server, "web", "box")
        answer = vm.lose_server_during_upload()
        assert vm.operation(answer)["state"] == "running"
        server.start()
        vm.assert_complete(answer, vm.content)


@pytest.mark.soak
def test_backup_fails_at_a_server_that_stays_full_or_away_and_the_next_one_works(node: BackupNode) -> None:
    with run_server("sftp") as full_server, run_server("sftp") as lost_server:  # together, since each takes 10 minutes
        full, away = BackedUpVm(node, full_server, "full", "small"), BackedUpVm(node, lost_server, "away", "box")
        failing = (
            (full, full.begin(), "destination-full"),
            (away, away.lose_server_during_upload(), "destination-failed"),
        )
        for vm, answer, code in failing:
            wait_until(lambda vm=vm, answer=answer: vm.operation(answer)["state"] != "running", _GIVE_UP_S, code)
            ended = vm.operation(answer)
            assert (ended["state"], ended["problem"]["code"]) == ("failed", code), ended
            assert f"destination {vm.name}" in ended["problem"]["detail"]

        subprocess.run(["mount", "-o", "remount,size=64m", full_server.small], check=True)
        lost_server.start()
        full.assert_unharmed()
        away.assert_unharmed()
