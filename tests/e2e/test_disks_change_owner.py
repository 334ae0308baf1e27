"""Retained disks are attached, clones go elsewhere and adopted VMs are converted, with real libvirt and QEMU."""

from __future__ import annotations

import uuid

import pytest

from girginosvm.core.host.pool_paths import format_of, path_on_host
from tests.e2e.test_disk_safety import Lab, lab, shared_lab  # noqa: F401 - fixtures
from tests.support.lab import loop_lvm
from tests.support.lab.namespaces import wait_until

# ruff: noqa: F811 - the imported fixtures
pytestmark = [pytest.mark.lab, pytest.mark.soak]

MAC = "52:54:00:aa:bb:cc"
FOREIGN = """<domain type='qemu'><name>legacy</name><uuid>{vm}</uuid><memory unit='MiB'>128</memory>
<os firmware='efi'><type arch='x86_64' machine='pc'>hvm</type></os><features><acpi/></features><devices>
<disk type='file'><driver type='raw'/><source file='{folder}/data,1.img'/><target dev='hda' bus='ide'/></disk>
<disk type='file'><driver type='qcow2'/><source file='{folder}/system'/><target dev='vda'/><boot order='1'/></disk>
<interface type='user'><mac address='{mac}'/><model type='e1000'/></interface><sound model='ac97'/>
</devices></domain>"""


def disk_io(lab: Lab, vm: str, number: int, command: str) -> bool:
    """Write a pattern to a disk of a stopped VM, or compare it in any VM. Returns whether that has succeeded."""
    shown = lab.show(vm)
    host = lab.cluster.hosts[shown["node"]]
    path = path_on_host(shown["disks"][number]["path"], str(host.root))
    shared = ("-r", "-U") if command.startswith("read") else ()
    return not host.run("qemu-io", *shared, "-f", format_of(path), "-c", command, path, check=False).returncode


def retained(lab: Lab, name: str) -> list:
    return [disk for disk in lab.api.call("GET", "/v1/disks")["items"] if disk["vm"] == name]


def test_retained_disk_keeps_its_data_in_a_running_vm_and_in_clones_elsewhere(lab: Lab) -> None:
    lab.add_pool("vg", volume_group=loop_lvm.GROUP)
    old, vm = lab.create("old", start=False), lab.create("new")
    lab.do(f"/v1/vms/{old}/disks", size_gb=1)
    lab.do(f"/v1/vms/{old}/snapshots", name="inside")
    assert disk_io(lab, old, 0, "write -P 0xa1 1M 64k")
    assert disk_io(lab, old, 1, "write -P 0xa2 1023M 1M")
    lab.do(f"/v1/vms/{old}", "DELETE")
    linked, data = sorted(disk["path"] for disk in retained(lab, "old"))

    lab.cluster.nodes["h1"]("vm", "disk", "attach", "new", "--disk", linked)
    assert linked in lab.h1.run("virsh", "domblklist", vm).stdout
    assert lab.h1.run("qemu-img", "snapshot", "-U", "-l", f"{lab.h1.root}{linked}").stdout == ""
    lab.do(f"/v1/vms/{vm}/clone", name="copy", node="h2")
    assert (lab.show("copy")["node"], lab.show("copy")["state"]) == ("h2", "running")
    assert disk_io(lab, "copy", 1, "read -P 0xa1 1M 64k")

    lab.do(f"/v1/vms/{vm}/disks/attach", disk=data, pool="vg")
    wait_until(lambda: not retained(lab, "old"), 30, "the deletion of the original")
    lab.do(f"/v1/vms/{vm}/stop", force=True)
    lab.do(f"/v1/vms/{vm}/disks/remove", number=2)
    lab.do(f"/v1/vms/{vm}/disks/attach", disk=retained(lab, "new")[0]["id"])
    lab.do(f"/v1/vms/{vm}/start")
    lab.do(f"/v1/vms/{vm}/migrate", target="h2", pool="default", detect_zeroes=True)
    assert disk_io(lab, vm, 1, "read -P 0xa1 1M 64k")
    assert disk_io(lab, vm, 2, "read -P 0xa2 1023M 1M")
    assert not disk_io(lab, vm, 2, "read -P 0xa2 0 64k")


def test_foreign_vm_is_converted_with_its_data_and_variables_and_then_migrates(lab: Lab) -> None:
    vm, host, folder, cli = str(uuid.uuid4()), lab.h1, lab.h1.root / "foreign", lab.cluster.nodes["h2"]
    folder.mkdir(mode=0o755)
    for name, disk_format, pattern in (("system", "qcow2", "0xb1"), ("data,1.img", "raw", "0xb2")):
        host.run("qemu-img", "create", "-f", disk_format, f"{folder}/{name}", "9M")
        host.run("qemu-io", "-f", disk_format, "-c", f"write -P {pattern} 8M 1M", f"{folder}/{name}")
    (folder / "domain.xml").write_text(FOREIGN.format(vm=vm, folder=folder, mac=MAC))
    host.run("virsh", f"define {folder}/domain.xml; start legacy --paused; destroy legacy; autostart legacy")
    wait_until(lambda: vm in str(lab.api.call("GET", "/v1/vms?foreign=true")), 60, "the report of the domain")
    lab.do(f"/v1/vms/{vm}/adopt")
    lab.do(f"/v1/vms/{vm}/stop", force=True)  # the report may be from the moment at which it had a guest
    variables = host.run("sh", "-c", "ls /var/lib/libvirt/qemu/nvram/legacy_VARS.*").stdout.strip()
    checksums = ("sha256sum", f"{folder}/system", f"{folder}/data,1.img", variables)
    before = host.run(*checksums).stdout

    preview = cli.run_text("vm", "convert", "legacy", "--dry-run", "-f", "table")
    for change in ("becomes q35", "(hda) is copied, and becomes vdc", "from e1000", "<sound model='ac97'> is removed"):
        assert change in preview
    refused = lab.end(lab.request(f"/v1/vms/{vm}/convert", networks=["lab"], confirm=True))
    assert "virsh autostart legacy --disable" in refused["problem"]["detail"]
    host.run("virsh", "autostart", "legacy", "--disable")
    cli("vm", "convert", "legacy", "--network", "lab", "--yes")

    definition = host.run("virsh", "dumpxml", vm).stdout
    assert [text in definition for text in (MAC, variables, "pc-q35", str(folder))] == [True, True, True, False]
    assert host.run(*checksums).stdout == before
    assert "ac97" in (host.root / f"var/lib/girginosvm/converted/{vm}.xml").read_text()
    lab.do(f"/v1/vms/{vm}/snapshots", name="first")
    lab.do(f"/v1/vms/{vm}/start")
    lab.do(f"/v1/vms/{vm}/migrate", target="h2")
    assert disk_io(lab, vm, 0, "read -P 0xb1 8M 1M")
    assert disk_io(lab, vm, 1, "read -P 0xb2 8M 1M")
    lab.do(f"/v1/vms/{vm}", "DELETE", force=True, purge=True)
    assert before.startswith(host.run(*checksums[:-1]).stdout)
