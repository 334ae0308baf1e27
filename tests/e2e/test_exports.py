"""Images and exports of VMs, and ISO files that are copied by hand, with real libvirt and QEMU on two hosts."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from tests.e2e.test_disk_safety import Lab, lab, shared_lab  # noqa: F401 - fixtures
from tests.support.iso_files import iso_content, put_file
from tests.support.lab import loop_lvm
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]
DATA = "var/lib/girginosvm"


@pytest.fixture
def hosts(request: pytest.FixtureRequest) -> Lab:
    return request.getfixturevalue("lab")


def write(hosts: Lab, vm: str, disk: int, marker: int) -> None:
    """Write on the path that the guest's requests take."""
    devices = ET.fromstring(hosts.h1.run("virsh", "dumpxml", vm).stdout).findall("devices/disk")
    alias = [each.find("alias").get("name") for each in devices if each.find("readonly") is None][disk]
    line = f'qemu-io -d /machine/peripheral/{alias}/virtio-backend "write -P {marker} 5M 1M"'
    assert not hosts.h1.run("virsh", "qemu-monitor-command", vm, "--hmp", line).stdout.strip()


def has_marker(hosts: Lab, path: Path | str, marker: int) -> bool:
    command = ("qemu-io", "-r", "-U", "-f", "qcow2", "-c", f"read -P {marker} 5M 1M", str(path))
    return hosts.h2.run(*command, check=False).returncode == 0


def test_markers_arrive_in_images_and_exports_on_another_node(hosts: Lab) -> None:
    other, folder = hosts.cluster.nodes["h2"], hosts.h2.root
    hosts.add_pool("lvm", volume_group=loop_lvm.GROUP)
    vm = hosts.create("web")
    hosts.do(f"/v1/vms/{vm}/disks", size_gb=1, pool="lvm")
    write(hosts, vm, 0, 11)
    write(hosts, vm, 1, 12)
    hosts.do("/v1/images", name="template", vm=vm)
    other("vm", "export", "web", "--output", str(folder / "web.ova"), timeout=200)
    write(hosts, vm, 0, 21)
    assert hosts.state(hosts.h1, vm).startswith("running")
    nodes = hosts.h1.run("virsh", "qemu-monitor-command", vm, '{"execute": "query-named-block-nodes"}').stdout
    assert "girginosvm/export" not in nodes
    hosts.do(f"/v1/vms/{vm}/stop", force=True)
    other("vm", "export", "web", "--disk", "0", "--output", str(folder / "web.qcow2"), timeout=200)

    copy = hosts.show(hosts.create("copy", image="template", node="h2"))
    assert [has_marker(hosts, f"{folder}{copy['disks'][0]['path']}", marker) for marker in (11, 21)] == [True, False]
    for file, disk, marker in (("web.ova", "0", 11), ("web.ova", "1", 12), ("web.qcow2", "0", 21)):
        image = other("image", "upload", f"back{marker}", "--file", str(folder / file), "--disk", disk)["image"]
        assert has_marker(hosts, folder / DATA / "images" / f"{image}.qcow2", marker)
    wait_until(lambda: not list((hosts.h1.root / DATA / "exports").iterdir()), 30, "the files to be deleted")


def test_vm_keeps_an_iso_file_that_is_deleted_and_moves_with_it(hosts: Lab) -> None:
    file = put_file(hosts.h1.root / DATA / "iso" / "Rescue CD.ISO", iso_content("rescue"))
    wait_until(lambda: "id" in hosts.api.call("GET", "/v1/images/Rescue-CD"), 90, "the image")
    vm = hosts.create("web", start=False)
    hosts.cluster.nodes["h1"]("vm", "set", "web", "--iso", "Rescue CD.ISO", "--boot", "iso")
    hosts.do(f"/v1/vms/{vm}/start")
    original = file.rename(hosts.h2.root / "original.iso")
    wait_until(lambda: "id" not in hosts.api.call("GET", "/v1/images/Rescue%20CD.ISO"), 60, "the report")
    hosts.do(f"/v1/vms/{vm}/migrate", target="h2")
    (drive,) = (word for word in hosts.h2.run("virsh", "domblklist", vm).stdout.split() if "/images/" in word)
    assert "identical" in hosts.h2.run("qemu-img", "compare", "-U", drive, str(original)).stdout
