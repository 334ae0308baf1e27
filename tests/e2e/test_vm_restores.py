"""A restored guest boots, and has the data that restic alone reads from its backup."""

from __future__ import annotations

import hashlib
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi
from tests.support.vm_pair import wait_for_end

pytestmark = pytest.mark.lab

_DATA_MIB = 8
_CHECKSUM = f"dd if=/dev/vdc bs=1M count={_DATA_MIB} 2>/dev/null | sha256sum"


def checksum_of(*command: str | Path, **options: Any) -> str:
    """Return the checksum of a program's output."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, **options) as process:
        assert process.stdout is not None
        checksum = hashlib.file_digest(process.stdout, "sha256").hexdigest()
    assert process.returncode == 0
    return checksum


def test_guest_boots_from_a_copy_and_after_a_restore_in_place(tiny: Path) -> None:
    with LabCluster(1) as cluster:
        cluster.start_nodes(tiny)
        node, host = cluster.nodes["h1"], cluster.hosts["h1"]
        api, share, guest = LocalApi(host.root), cluster.state / "share", Guest(node)

        def finish(path: str, **body: Any) -> Any:
            answer = api.call("POST", path, body)
            assert wait_for_end(api, answer)["state"] == "done"
            return answer

        share.mkdir()
        api.call("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(share)})
        node("vm", "create", "web", "--image", "tiny", "--memory", "192", "--network", "lab")
        node("vm", "disk", "add", "web", "--size", "1")
        guest.wait_for_boot()
        guest.run(f"dd if=/dev/urandom of=/dev/vdc bs=1M seek=2 count={_DATA_MIB - 4} conv=fsync 2>&1")
        guest.run("echo saved >/disk/record && sync")
        written = guest.run(_CHECKSUM)
        backup = api.call("GET", f"/v1/vm-backups/{finish('/v1/vms/web/backups')['backup']}")
        guest.run("echo later >/disk/record && dd if=/dev/urandom of=/dev/vdc bs=1M count=3 conv=fsync 2>&1 && sync")

        finish(f"/v1/vm-backups/{backup['id']}/restore", name="copy")
        environment = os.environ | {"RESTIC_PASSWORD": api.call("POST", "/v1/backup-keys/show", {})["key"]}
        restic = ("restic", "--no-cache", "-r", share / backup["repository"], "dump", backup["snapshot"])
        disk, raw = node("vm", "show", "copy")["disks"][0], cluster.state / "disk0.raw"
        subprocess.run(
            ["qemu-img", "convert", "-O", "raw", Path(host.root) / disk["path"].lstrip("/"), raw], check=True
        )
        assert checksum_of("cat", raw) == checksum_of(*restic, "/disk0.raw", env=environment)

        node("vm", "start", "copy")
        finish(f"/v1/vm-backups/{backup['id']}/restore", replace=True)
        for restored in (Guest(node, "copy"), guest):
            api.wait_for(f"/v1/vms/{restored.name}", lambda vm: vm["agent"])
            assert (restored.run("cat /disk/record"), restored.run(_CHECKSUM)) == ("saved", written)
        assert len(node("storage", "disk", "list")) == 2
