"""An imported guest keeps its network, and its trial boot tests that without a frame in any real network."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e import test_host_import, test_imports
from tests.e2e.test_imports import ADDRESS, sign_in
from tests.support.import_sources import MAC, SourceHost, run
from tests.support.lab import debian_servers
from tests.support.lab.lab_node import LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = [pytest.mark.lab, pytest.mark.soak]
disk, node, source = test_imports.disk, test_host_import.node, test_host_import.source
BOOT_S = 240
ISOLATION_FAILPOINTS = ("agent/guest_probes.probe_isolated:before", "agent/guest_probes.probe_isolated:after")
# Listens on all devices of the host: bridges, taps, the uplink and the loopback.
CAPTURE = """
import socket, sys
with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)) as link, open(sys.argv[2], "w", 1) as seen:
    while True:
        frame, (device, *_) = link.recvfrom(65536)
        if bytes.fromhex(sys.argv[1]) in frame:
            print(device, file=seen)
"""


@pytest.fixture
def seen(node: LabNode) -> Iterator[Path]:
    """A file that names the device of each frame with the guest's MAC address."""
    file = node.host.root / "captured"
    capture = node.host.spawn(sys.executable, "-c", CAPTURE, MAC.replace(":", ""), str(file))
    wait_until(file.exists, 30, "the capture")
    yield file
    capture.kill()
    capture.wait()


def tried(found: dict) -> list[tuple]:
    return [(each["result"], each["answered"], each["has_ssh"]) for each in found["trial_interfaces"]]


@pytest.mark.parametrize("point", ISOLATION_FAILPOINTS)
def test_no_frame_of_a_trial_reaches_the_host_despite_a_killed_agent(
    node: LabNode, source: SourceHost, disk: Path, seen: Path, point: str
) -> None:
    url = source.add_proxmox_vm(100, disk, config=f"cores: 2\nipconfig0: ip={ADDRESS}/24,gw=10.78.0.1")
    options = ("--name", "web", "--map-network", "vmbr0=lab", "--no-keep-interface-names")
    node("vm", "import", url, *options, *sign_in(source))
    node("vm", "import", "try", "web", "--duration", "200", "--no-wait")
    (guest := Guest(node)).wait_for_boot()
    where = "readlink /sys/class/net/eth0; cat /sys/class/net/eth0/address"
    place = guest.run(f"{where}; ping -q 10.78.0.1 >/dev/null 2>&1 & sleep 2")
    assert seen.read_text() == ""
    (fuse := node.host.root / "fuse").write_text(point)
    wait_until(lambda: not fuse.exists(), 10, "the kill")
    node.wait_ready()
    assert node("vm", "import", "show", "web")["trial"]["result"] == "running"
    found = wait_until(
        lambda: (now := node("vm", "import", "show", "web"))["trial"]["result"] != "running" and now, 200, "the trial"
    )
    assert seen.read_text() == ""
    assert (found["trial"]["result"], tried(found)) == ("passed", [("answered", [ADDRESS], False)])
    assert not list((node.host.root / "run/girginosvm/vm").glob("*.nic*"))

    source.set_running(False)
    node("vm", "import", "finish", "web", *sign_in(source))
    guest.boots = node.run_text("vm", "serial", "web").count("TINY READY")
    node("vm", "start", "web")
    guest.wait_for_boot()
    assert guest.run(where) == place
    assert node.host.fetch_page(ADDRESS) == "tiny web"
    assert "br-vsw" in seen.read_text()


def raw_copy(image: Path, folder: Path) -> Path:
    run("qemu-img", "convert", "-O", "raw", image, folder / "server.raw")
    return folder / "server.raw"


def add_esxi_server(source: SourceHost, folder: Path) -> tuple[str, ...]:
    """Return the arguments of its import. The image has no drivers for SATA, and no boot loader that virt-v2v knows."""
    config = 'firmware = "efi"\nmemSize = "512"\nguestOS = "debian12-64"\n'
    config += 'ethernet0.virtualDev = "vmxnet3"\nethernet0.pciSlotNumber = "192"\n'
    url = source.add_esxi_vm(raw_copy(debian_servers.esxi_server(), folder), config=config)
    return url, "--disk-bus", "virtio"


def add_proxmox_server(source: SourceHost, folder: Path) -> tuple[str, ...]:
    """Return the arguments of its import."""
    disk = raw_copy(debian_servers.proxmox_server(), folder)
    return (source.add_proxmox_vm(100, disk, config="bios: ovmf\nmemory: 512"),)


def log_in(node: LabNode, address: str) -> str:
    """Return the guest's name and the interface that has the address, or nothing if SSH does not answer."""
    options = ("-Fnone", "-oBatchMode=yes", "-oConnectTimeout=10", "-oStrictHostKeyChecking=no", "-oIdentityAgent=none")
    login = ("ssh", *options, "-oUserKnownHostsFile=/dev/null", f"-i{debian_servers.login_key()}", f"root@{address}")
    words = node.host.run_outside(*login, f"hostname; ip -brief address show to {address}", check=False).stdout.split()
    return " ".join(words[:2])


def test_debian_of_esxi_answers_on_its_address(node: LabNode, source: SourceHost, tmp_path: Path) -> None:
    source.set_running(False)
    arguments = (*add_esxi_server(source, tmp_path), "--name", "web", "--network", "lab")
    assert node("vm", "import", *arguments, *sign_in(source), timeout=600)["state"] == "done"
    node("vm", "start", "web")
    assert wait_until(lambda: log_in(node, debian_servers.ESXI_ADDRESS), BOOT_S, "SSH") == "from-esxi ens192"


def test_debian_of_proxmox_answers_in_its_trial_and_afterwards(
    node: LabNode, source: SourceHost, tmp_path: Path, seen: Path
) -> None:
    address = debian_servers.PROXMOX_ADDRESS
    arguments = (*add_proxmox_server(source, tmp_path), "--name", "web", "--network", "lab")
    assert node("vm", "import", *arguments, *sign_in(source), timeout=600)["state"] == "waiting"
    found = node("vm", "import", "try", "web", "--duration", str(BOOT_S), timeout=600)
    assert (tried(found), seen.read_text()) == ([("answered", [address], True)], "")
    source.set_running(False)
    assert node("vm", "import", "finish", "web", timeout=600)["state"] == "done"
    node("vm", "start", "web")
    assert wait_until(lambda: log_in(node, address), BOOT_S, "SSH") == "from-proxmox ens18"


def test_debian_without_its_names_is_silent(node: LabNode, source: SourceHost, tmp_path: Path) -> None:
    address = debian_servers.PROXMOX_ADDRESS
    arguments = (*add_proxmox_server(source, tmp_path), "--name", "web", "--network", "lab", "--address", address)
    node("vm", "import", *arguments, "--no-keep-interface-names", *sign_in(source), timeout=600)
    found = node("vm", "import", "try", "web", "--duration", str(BOOT_S), timeout=600)
    assert (found["trial"]["result"], tried(found)) == ("passed", [("silent", [], False)])
    source.set_running(False)
    node("vm", "import", "finish", "web", timeout=600)
    prompts = node.run_text("vm", "serial", "web").count("from-proxmox login:")
    node("vm", "start", "web")
    wait_until(lambda: node.run_text("vm", "serial", "web").count("from-proxmox login:") > prompts, BOOT_S, "the boot")
    assert (node.host.answers_ping(address), log_in(node, address)) == (False, "")
