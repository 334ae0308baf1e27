"""A whole Proxmox host is imported from a real SSH server, and its guests boot."""

import random
import sys
from pathlib import Path

import pytest

from girginosvm.core.parsing.units import MIB
from tests.e2e import test_imports
from tests.e2e.test_imports import AS_IT_IS, MARKER_MIB, mark, serve, sign_in
from tests.support.import_sources import run
from tests.support.lab.efi_disks import PROGRAMS
from tests.support.lab.fat_tools import debian_like_disk
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, CommandError, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi

pytestmark = pytest.mark.lab
disk = test_imports.disk
BOOT_ENTRY_FAILPOINTS = ("agent/firmware.set_boot_entry:before", "agent/firmware.set_boot_entry:after")
SEND_TAGGED = """
import socket, sys
with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as link:
    link.bind(("eth0", 0))
    for _ in range(50):
        link.send(bytes.fromhex(f"bc2411000066 020000000001 8100 {int(sys.argv[1]):04x} 88b5").ljust(1000))
"""


@pytest.fixture
def node():
    with LabHost() as host:
        node = LabNode(host)
        node.write_settings({})
        node.start(GIRGINOSVM_POINTS_FUSE=str(host.root / "fuse"))
        node("net", "pool", "add", *NETWORK_OPTIONS)
        host.run("ip", "address", "add", "192.0.2.77/32", "dev", "lo")
        yield node


@pytest.fixture
def source(node, tmp_path):
    with serve(node.host, "192.0.2.77", tmp_path) as source:
        source.set_running(True)
        yield source


def states(node):
    return {each["name"]: each["state"] for each in LocalApi(node.host.root).call("GET", "/v1/imports")["items"]}


def wait_for_program(node, name, kind, count=1):
    wait_until(
        lambda: node.run_text("vm", "serial", name).count(PROGRAMS[kind][2]) >= count, 180, f"the loader of {name}"
    )


def tagged_kilobytes(node, guest, vlan):
    before = int(guest.run(counter := "cat /sys/class/net/eth0/statistics/rx_bytes"))
    node.host.run_outside(sys.executable, "-c", SEND_TAGGED, str(vlan))
    return round((int(guest.run(counter)) - before) / 1000, -1)


def test_twenty_vms_move_through_a_killed_agent_and_boot(node, source, disk, tmp_path):
    disks = {vmid: [tmp_path / f"{vmid}.raw"] for vmid in range(100, 121)}
    for vmid, (file,) in disks.items():
        file.write_bytes(random.Random(vmid).randbytes(2 * MIB))
    disks[100] = disks[102] = [disk]
    disks[101].append(debian_like_disk("unsigned", tmp_path / "efi.raw"))
    configs = {100: "ipconfig0: ip=10.78.0.100/24\nstartup: 1", 102: "startup: 2"}
    configs[101] = "bios: ovmf\nmemory: 256\nboot: order=virtio0;virtio1"
    for vmid, files in disks.items():
        source.add_numbered_vm(
            vmid, *files, config=configs.get(vmid, ""), bridge="vmbr0" + ",trunks=20" * (vmid == 102)
        )
    source.write("off/103", "")
    host = source.url("proxmox", "")
    node("vm", "import-host", "start", host, "--all", "--map", "vmbr0=lab", "--no-wait", AS_IT_IS, *sign_in(source))
    disks.pop(120)[0].unlink()
    wait_until(lambda: states(node)["vm105"] == "waiting", 180, "the first waves")
    node.kill("agent")
    node.wait_ready()
    wait_until(lambda: "copying" not in states(node).values(), 120, "the imports to pause")
    assert node("vm", "import", "show", "vm119")["problem"]["code"] == "import-credentials-needed"
    with pytest.raises(CommandError, match="1 of 20 VMs have a problem: vm120"):
        node("vm", "import-host", "resume", host, *sign_in(source), timeout=600)
    assert states(node) == {f"vm{vmid}": "waiting" for vmid in disks} | {"vm103": "done", "vm120": "failed"}

    doomed = node("vm", "import-host", "cancel", host, "--vm", "vm103,vm104", "--dry-run")
    assert [each["name"] for each in doomed] == ["vm104"]
    assert node("vm", "import", "try", "vm100", timeout=200)["trial"]["result"] == "passed"
    assert node("vm", "import", "screenshot", "vm100")["png"].startswith("iVBORw0KGgo")
    mark(disk, "changed")
    source.set_running(False)
    stamps = {file: file.stat().st_ctime_ns for files in disks.values() for file in files}
    assert {each["state"] for each in node("vm", "import-host", "finish", host, timeout=600)} == {"done"}
    assert stamps == {file: file.stat().st_ctime_ns for file in stamps}
    for vmid, files in disks.items():
        for file, copy in zip(files, LocalApi(node.host.root).call("GET", f"/v1/vms/vm{vmid}")["disks"], strict=True):
            assert "identical" in run("qemu-img", "compare", file, f"{node.host.root}{copy['path']}")
    assert [(link["vm"], link["after"]) for link in node("vm", "start-order", "list")] == [("vm102", "vm100")]

    node("vm", "start", "vm100", "vm101", "vm102")
    wait_for_program(node, "vm101", "unsigned")
    (trunk := Guest(node, "vm102")).wait_for_boot()
    trunk.run("ip link set eth0 promisc on")  # its kernel has no VLANs, so its card would filter all of them
    assert [tagged_kilobytes(node, trunk, vlan) for vlan in (20, 30)] == [50, 0]
    assert node.host.fetch_page("10.78.0.100") == "tiny vm100"
    assert Guest(node, "vm100").run(f"dd if=/dev/vda bs=1M skip={MARKER_MIB} count=1 2>&- | strings") == "changed"


def test_loader_is_found_with_secure_boot_in_a_trial_and_afterwards(node, source, tmp_path: Path):
    config = "bios: ovmf\nmemory: 256\nefidisk0: local:100/vars.raw,pre-enrolled-keys=1"
    url = source.add_proxmox_vm(100, debian_like_disk("signed", tmp_path / "efi.raw"), config=config)
    vm = node("vm", "import", url, "--name", "web", "--network", "lab", AS_IT_IS, *sign_in(source))["id"]
    node("vm", "import", "try", "web", "--duration", "600", "--no-wait")
    wait_until(node.host.qemu_pids, 60, "the trial guest")
    assert "br-vsw" not in node.host.run("virsh", "dumpxml", vm).stdout
    wait_for_program(node, "web", "signed")
    assert "path" in LocalApi(node.host.root).call("POST", "/v1/vms/web/console", {"kind": "serial"})
    source.set_running(False)
    assert (
        "boot entry for efi/debian/shimx64.efi" in node("vm", "import", "finish", "web")["remarks"][-1]["says"].lower()
    )
    seen = node.run_text("vm", "serial", "web").count(PROGRAMS["signed"][2])
    node("vm", "start", "web")
    wait_for_program(node, "web", "signed", seen + 1)


@pytest.mark.parametrize("point", BOOT_ENTRY_FAILPOINTS)
def test_boot_entry_is_written_despite_a_killed_agent(node, tmp_path: Path, point):
    (fuse := node.host.root / "fuse").write_text(point)
    options = ("--name", "web", "--network", "lab", "--disk-bus", "virtio", "--memory", "256", AS_IT_IS)
    done = node("vm", "import", str(debian_like_disk("unsigned", tmp_path / "efi.raw")), *options)
    assert (done["state"], fuse.exists()) == ("done", False)
    node("vm", "start", "web")
    wait_for_program(node, "web", "unsigned")
