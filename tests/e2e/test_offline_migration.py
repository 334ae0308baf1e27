"""A real VM that is off moves to another host with its disks, snapshots, UEFI variables and TPM."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import LabCluster
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]

OPTIONS = ("--image", "tiny", "--network", "lab", "--memory", "128", "--node", "h1")
FIRMWARE = "cd /var/lib/libvirt; sha256sum qemu/nvram/* swtpm/*/tpm2/tpm2-00.permall"


def test_stopped_vms_move_with_all_their_data(tiny: Path) -> None:
    with LabCluster(2) as lab:
        lab.start_nodes(tiny)
        lab.join("h2")
        (first, second), (source, target) = lab.nodes.values(), lab.hosts.values()
        vms = [first("vm", "create", "safe", *OPTIONS, "--firmware", "uefi", "--tpm")["vm"]]
        vms.append(first("vm", "create", "web", *OPTIONS)["vm"])
        guest = Guest(first)
        guest.wait_for_boot()
        guest.run("echo warm >/disk/state; sync")
        first("vm", "snapshot", "create", "web", "--name", "warm", "--memory")
        guest.run("echo last >/disk/state; sync")
        for vm in vms:
            first("vm", "stop", vm, "--force")
        firmware = source.run("sh", "-c", FIRMWARE).stdout
        wait_until(lambda: len(first("node", "numa")) == 2, 90, "the report of h2")
        for vm in vms:
            first("vm", "migrate", vm, "--target", "h2", timeout=300)
            shown = first("vm", "show", vm)
            assert (shown["node"], shown["state"]) == ("h2", "stopped")
            assert not second.pids("-uuid", vm)
            disk = f"{target.root}{shown['disks'][0]['path']}"
            target.run("qemu-img", "check", disk)
            assert str(source.root) not in target.run("qemu-img", "info", disk).stdout
        assert target.run("sh", "-c", FIRMWARE).stdout == firmware
        pool = source.root / "var/lib/girginosvm/storage"
        wait_until(lambda: not any(list(pool.glob(f"{vm}*")) for vm in vms), 60, "the old files to be deleted")
        first("vm", "start", "web")
        guest.wait_for_boot()
        state = "echo 3 >/proc/sys/vm/drop_caches; cat /disk/state"
        assert guest.run(state) == "last"
        first("vm", "snapshot", "revert", "web", "--name", "warm", "--yes")
        assert guest.run(state) == "warm"
        first("vm", "start", "safe")
