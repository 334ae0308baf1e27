"""A guest runs from its backup, and ends with what restic alone reads there plus its own writes."""

from __future__ import annotations

import hashlib
import os
import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest

from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.destinations import DestinationSpec
from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi
from tests.support.repositories import MIB, change_byte
from tests.support.vm_pair import wait_for_end

pytestmark = [pytest.mark.lab, pytest.mark.soak]

_DATA_MIB = 16
_CHECKSUM = f"dd if=/dev/vdc bs=1M count={_DATA_MIB} 2>/dev/null | sha256sum"
_WRITE = "echo -n {text} | dd of=/dev/vdc bs=512 seek={sector} conv=sync,fsync 2>/dev/null"


def _place_of_chunk(share: Path, backup: Any, key: str, number: int) -> tuple[Path, int]:
    with open_destination(DestinationSpec(id="", name="nas", kind="local", path=str(share))) as destination:
        repository = Repository.open(destination.repository(backup["repository"]), key)
        with repository.open_disk(backup["snapshot"], "disk1.raw") as disk:
            location = disk._locate(number)
            name = disk._reader.index.packs[location.pack]
    return next((share / backup["repository"]).rglob(name)), location.offset + location.length // 2


def test_guest_waits_for_its_data_and_keeps_its_writes(tiny: Path) -> None:
    with LabCluster(1) as cluster:
        cluster.start_nodes(tiny)
        node, host = cluster.nodes["h1"], cluster.hosts["h1"]
        api, share, original = LocalApi(host.root), cluster.state / "share", Guest(node)

        def back_up() -> Any:
            answer = api.call("POST", "/v1/vms/web/backups", {})
            assert wait_for_end(api, answer)["state"] == "done"
            return api.call("GET", f"/v1/vm-backups/{answer['backup']}")

        share.mkdir()
        api.call("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(share)})
        node("vm", "create", "web", "--image", "tiny", "--memory", "192", "--network", "lab")
        node("vm", "disk", "add", "web", "--size", "1")
        original.wait_for_boot()
        original.run("echo saved >/disk/record && sync")
        original.run(f"dd if=/dev/urandom of=/dev/vdc bs=1M seek=2 count={_DATA_MIB - 2} conv=fsync 2>&1")
        backup = back_up()
        repository = share / backup["repository"]
        node("vm", "stop", "web", "--force")
        environment = os.environ | {"RESTIC_PASSWORD": api.call("POST", "/v1/backup-keys/show", {})["key"]}
        restic = ("restic", "--no-cache", "-r", repository, "dump", backup["snapshot"], "/disk1.raw")
        with subprocess.Popen(restic, stdout=subprocess.PIPE, env=environment) as dump:
            assert dump.stdout is not None
            expected = bytearray(dump.stdout.read(_DATA_MIB * MIB))

        # With one chunk of the second disk damaged, the restore cannot end.
        pack, position = _place_of_chunk(share, backup, environment["RESTIC_PASSWORD"], _DATA_MIB // 2)
        change_byte(pack, position)
        answer = api.call("POST", f"/v1/vm-backups/{backup['id']}/restore", {"name": "copy", "live": True})
        guest = Guest(node, "copy")

        def write(text: str, sector: int) -> None:
            guest.run(_WRITE.format(text=text, sector=sector))
            expected[sector * 512 : (sector + 1) * 512] = text.encode().ljust(512, b"\0")

        def wait_for_state(state: str) -> None:
            wait_until(lambda: state in host.run("virsh", "domstate", answer["vm"]).stdout, 90, f"a {state} guest")

        def wait_for_step(words: str) -> None:
            api.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: words in operation["step"])

        guest.wait_for_boot()
        wait_for_step("the VM can run until")
        assert guest.run("cat /disk/record") == "saved"
        write("among-zeros", 3)
        write("ahead-of-the-copy", (_DATA_MIB - 3) * 2048 + 1)

        node.kill_all()
        for qemu in node.pids("-uuid", answer["vm"]):
            os.kill(qemu, signal.SIGKILL)
        node.start()
        guest.wait_for_boot()
        wait_for_step("the VM can run until")
        guest.run(f" ({_CHECKSUM} >/tmp/sum &) >/dev/null 2>&1")
        wait_for_state("paused")

        # The damage is repaired while the destination is away. A new agent does not wait for the next attempt.
        away = share.rename(cluster.state / "away")
        change_byte(away / pack.relative_to(share), position)
        node.kill("agent")
        node.wait_ready()
        wait_for_step("destination nas")
        wait_for_state("paused")
        away.rename(share)
        wait_for_state("running")
        guest.wait_for("cut -c1-64 /tmp/sum", hashlib.sha256(expected).hexdigest())
        write("over-the-backup", 20_001)
        assert wait_for_end(api, answer)["state"] == "done"
        assert guest.run("dmesg | grep -c 'I/O error'") == "0"

        share.rename(away)
        node("vm", "stop", "copy", "--force")
        node("vm", "start", "copy")
        guest.wait_for_boot()
        assert guest.run(_CHECKSUM).split()[0] == hashlib.sha256(expected).hexdigest()
        assert "error_policy" not in guest.definition()
