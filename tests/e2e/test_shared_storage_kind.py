"""A kind of storage that only the tests have, and that both hosts reach, with real libvirt and QEMU. No guest boots."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.core.parsing.units import MIB
from tests.e2e.test_disk_safety import Lab, lab
from tests.support import shared_kinds
from tests.support.lab.cluster import LabCluster
from tests.support.lab.disk_moves import move, sent_bytes
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import wait_until
from tests.support.node_processes import create_qcow2

__all__ = ["lab"]
pytestmark = [pytest.mark.lab, pytest.mark.soak]

POOL = "/mnt/shared"
DATA_MIB = 64


@pytest.fixture(scope="module")
def shared_lab(tiny: Path) -> Iterator[Lab]:
    with LabCluster(2) as cluster:
        for name in ("export", "backups"):
            (cluster.state / name).mkdir()
        for host in cluster.hosts.values():
            host.run("mount", "--bind", str(cluster.state / "export"), "/mnt")
        cluster.start_nodes(tiny, PYTHONPATH=f"{shared_kinds.startup_hook(cluster.state / 'hook')}:{CHECKOUT}")
        cluster.join("h2")
        cluster.nodes["h1"]("image", "upload", "blank", "--file", str(create_qcow2(cluster.state / "blank.qcow2")))
        lab = Lab(cluster)
        lab.add_pool("shared", path=POOL)
        destination = {"name": "nas", "kind": "local", "path": str(cluster.state / "backups")}
        lab.api.call("POST", "/v1/backup-destinations", destination)
        yield lab


def qemu_io(lab: Lab, vm: str, command: str) -> None:
    """Run a command of qemu-io on the disk of a VM that is off. A read fails if it finds another pattern."""
    shown = lab.show(vm)
    output = lab.cluster.hosts[shown["node"]].run("qemu-io", "-f", "qcow2", "-c", command, shown["disks"][0]["path"])
    assert "failed" not in output.stdout, output.stdout


def migrate(lab: Lab, vm: str, node: str) -> None:
    """Move a VM, and make sure that its disk is neither sent nor replaced."""
    source, files = lab.cluster.hosts[lab.show(vm)["node"]], lab.files(lab.h1, POOL, vm)
    before = sent_bytes(source)
    move(lab.api, f"/v1/vms/{vm}/migrate", target=node)
    assert sent_bytes(source) - before < DATA_MIB * MIB // 4
    wait_until(lambda: not lab.state(source, vm), 60, "the source to forget the VM")
    assert (lab.show(vm)["node"], lab.files(lab.h1, POOL, vm)) == (node, files)


def test_vm_is_created_moved_without_a_copy_and_backed_up(lab: Lab) -> None:
    assert lab.pool("shared")["kind"] == shared_kinds.FILES.name
    vm = lab.create("web", pool="shared", start=False)
    qemu_io(lab, vm, f"write -P 7 1M {DATA_MIB}M")
    lab.do(f"/v1/vms/{vm}/snapshots", name="first")
    qemu_io(lab, vm, f"write -P 8 1M {DATA_MIB}M")
    lab.do(f"/v1/vms/{vm}/start")
    migrate(lab, vm, "h2")
    assert lab.state(lab.h2, vm).startswith("running")
    backup = lab.do(f"/v1/vms/{vm}/backups")["backup"]
    lab.do(f"/v1/vms/{vm}/stop", force=True)
    migrate(lab, vm, "h1")
    qemu_io(lab, vm, f"read -P 8 1M {DATA_MIB}M")
    lab.cluster.nodes["h1"]("vm", "snapshot", "revert", vm, "--name", "first", "--yes")
    qemu_io(lab, vm, f"read -P 7 1M {DATA_MIB}M")
    copy = lab.do(f"/v1/vm-backups/{backup}/restore", name="copy")["vm"]
    lab.do(f"/v1/vms/{copy}/stop", force=True)
    qemu_io(lab, copy, f"read -P 8 1M {DATA_MIB}M")
