"""Imports from a real SSH server and from files, with real libvirt and QEMU. The imported guests boot."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.core.parsing.units import MIB
from tests.e2e.test_disk_safety import Lab, lab, shared_lab  # noqa: F401 - fixtures
from tests.support.import_files import as_format, ova, vmware_ovf
from tests.support.import_sources import MAC, UUID, SourceHost, run
from tests.support.lab import loop_lvm
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, CommandError, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = pytest.mark.lab
ADDRESS = "10.78.0.150"
# The tiny guest has only virtio drivers, and no system that virt-v2v knows.
AS_IT_IS = "--no-keep-interface-names"  # an emulated appliance would add a minute to each import
OPTIONS = ("--name", "web", "--network", "lab", "--disk-bus", "virtio", "--memory", "128", "--vcpu", "1", AS_IT_IS)
MARKER_MIB = 120


@pytest.fixture
def disk(tiny: Path, tmp_path: Path) -> Path:
    """The tiny guest, with a marker behind its partition."""
    path = tmp_path / "tiny.raw"
    run("qemu-img", "convert", "-O", "raw", tiny, path)
    assert path.stat().st_size <= MARKER_MIB * MIB
    mark(path, "before")
    return path


@pytest.fixture
def hosts(request: pytest.FixtureRequest) -> Lab:
    return request.getfixturevalue("lab")


@pytest.fixture
def source(hosts: Lab, tmp_path: Path) -> Iterator[SourceHost]:
    """A host that both nodes reach, at the address of h1."""
    with serve(hosts.h1, hosts.h1.address, tmp_path) as server:
        hosts.h1.run("firewall-cmd", f"--add-port={server.port}/tcp")
        yield server


def serve(host: LabHost, address: str, folder: Path) -> SourceHost:
    return SourceHost(folder / "source", address=address, enter=("nsenter", f"--net=/proc/{host.pid}/ns/net"))


def sign_in(source: SourceHost) -> tuple[str, ...]:
    return "--host-key", source.fingerprint, "--private-key", str(source.key_file)


def mark(disk: Path, marker: str) -> None:
    with disk.open("r+b") as file:
        file.seek(MARKER_MIB * MIB)
        file.write(marker.encode().ljust(MIB, b"\0"))


def boot(node: LabNode, command: str = "cat /sys/class/net/eth0/address") -> list[str]:
    """Return the marker that the guest reads, and the output of a command."""
    node("vm", "start", "web")
    guest = Guest(node)
    guest.wait_for_boot()
    return guest.run(f"dd if=/dev/vda bs=1M skip={MARKER_MIB} count=1 2>&- | strings; {command}").split()


def test_proxmox_guest_boots_with_its_last_change_and_its_addresses(disk: Path, tmp_path: Path) -> None:
    with LabHost() as host:
        node = LabNode(host)
        node.write_settings({})
        node.start()
        node("net", "pool", "add", *NETWORK_OPTIONS)
        host.run("ip", "address", "add", "192.0.2.77/32", "dev", "lo")
        with serve(host, "192.0.2.77", tmp_path) as source:
            url = source.add_proxmox_vm(100, disk, config=f"ipconfig0: ip={ADDRESS}/24,gw=10.78.0.1")
            source.set_running(True)
            first = node("vm", "import", url, "--name", "web", "--map", "vmbr0=lab", AS_IT_IS, *sign_in(source))
            assert first["state"] == "waiting"
            mark(disk, "changed")
            source.set_running(False)
            changed_ns = disk.stat().st_mtime_ns
            last = node("vm", "import", "finish", "web")
        assert 0 < last["copied_bytes"] < first["copied_bytes"] / 2
        assert disk.stat().st_mtime_ns == changed_ns
        assert boot(node) == ["changed", MAC]
        assert host.fetch_page(ADDRESS) == "tiny web"
        secret = source.key_file.read_text().splitlines()[3]
        found = host.run("grep", "-rlF", "-e", secret, str(host.root), str(host.state / "agent.log"), check=False)
        assert (found.returncode, found.stdout) == (1, "")


@pytest.mark.soak
def test_ova_with_two_disks_boots_from_lvm_on_another_node(hosts: Lab, disk: Path, tmp_path: Path) -> None:
    contents = {"system.vmdk": disk.read_bytes(), "data.vmdk": b"second".ljust(MIB, b"\0")}
    files = {name: as_format(content, "vmdk-stream") for name, content in contents.items()}
    (tmp_path / "web.ova").write_bytes(ova({"web.ovf": vmware_ovf(*files), **files}))
    hosts.add_pool("lvm", volume_group=loop_lvm.GROUP)
    node = hosts.cluster.nodes["h2"]
    node("vm", "import", str(tmp_path / "web.ova"), *OPTIONS, "--node", "h1", "--pool", "lvm")
    assert boot(node, "head -c 6 /dev/vdb") == ["before", "second"]


@pytest.mark.soak
def test_guest_that_gets_no_drivers_keeps_its_data_and_has_sata(hosts: Lab, disk: Path) -> None:
    done = hosts.cluster.nodes["h1"]("vm", "import", str(disk), "--name", "web", "--network", "lab", timeout=600)
    assert "SATA" in done["remarks"][-1]["says"]
    copy = f"{hosts.h1.root}{hosts.show('web')['disks'][0]['path']}"
    assert "identical" in run("qemu-img", "compare", disk, copy)


@pytest.mark.soak
@pytest.mark.parametrize("platform", ["esxi", "libvirt"])
def test_guest_of_another_platform_boots(hosts: Lab, source: SourceHost, disk: Path, platform: str) -> None:
    devices = f"""<disk type='file'><driver type='raw'/><source file='{disk}'/><target dev='vda' bus='virtio'/></disk>
        <interface type='bridge'><source bridge='br0'/><mac address='{MAC}'/></interface>"""
    url = source.add_esxi_vm(disk) if platform == "esxi" else source.add_libvirt_vm(devices)
    source.set_running(True)
    node = hosts.cluster.nodes["h1"]
    node("vm", "import", url, *OPTIONS, "--node", "h2", *sign_in(source))
    with pytest.raises(CommandError, match="import-source-running"):
        node("vm", "import", "finish", "web")
    mark(disk, "changed")
    source.set_running(False)
    node("vm", "import", "finish", "web")
    assert boot(node) == ["changed", MAC]


@pytest.mark.soak
def test_disk_of_a_physical_host_boots(hosts: Lab, source: SourceHost, disk: Path) -> None:
    device, node = run("losetup", "--find", "--show", "--read-only", disk), hosts.cluster.nodes["h1"]
    try:
        done = node("vm", "import", source.url("ssh", device[1:]), *OPTIONS, "--mac", "auto", *sign_in(source))
    finally:
        run("losetup", "--detach", device)
    assert done["state"] == "done"
    assert boot(node, "true") == ["before"]


@pytest.mark.soak
def test_import_continues_after_a_kill_of_the_agent(hosts: Lab, source: SourceHost, disk: Path) -> None:
    data, node = disk.with_name("data.raw"), hosts.cluster.nodes["h2"]
    data.write_bytes(random.Random(1).randbytes(48 * MIB))
    url = source.add_proxmox_vm(100, disk, data)
    node("vm", "import", url, *OPTIONS, "--node", "h2", "--bandwidth", "8", "--no-wait", *sign_in(source))
    copy = Path(f"{hosts.h2.root}{wait_until(lambda: hosts.show('web').get('disks'), 30, 'the VM')[1]['path']}")
    wait_until(lambda: copy.exists() and copy.stat().st_blocks * 512 > 12 * MIB, 90, "a part of the second disk")
    node.kill("agent")
    paused = hosts.api.wait_for("/v1/imports/web", lambda found: found["state"] != "copying")
    assert paused["problem"]["code"] == "import-credentials-needed"
    done = node("vm", "import", "resume", "web", "--bandwidth", "0", *sign_in(source))
    assert 0 < done["copied_bytes"] < 48 * MIB
    assert "identical" in run("qemu-img", "compare", data, copy)
    assert boot(node) == ["before", MAC]


@pytest.mark.soak
def test_copy_on_lvm_is_tried_and_its_settings_outlast_a_migration(hosts: Lab, source: SourceHost, disk: Path) -> None:
    (data := disk.with_name("data.raw")).write_bytes(bytes(MIB))
    config = f"virtio1: {data},serial=DATA01\nnet0: virtio={MAC},bridge=vmbr0,link_down=1,trunks=20"
    url, node = source.add_proxmox_vm(100, disk, config=config), hosts.cluster.nodes["h2"]
    hosts.add_pool("lvm", volume_group=loop_lvm.GROUP)
    source.set_running(True)
    node("vm", "import", url, *OPTIONS, "--node", "h1", "--map-pool", "local=lvm", *sign_in(source))
    assert node("vm", "import", "try", "web", timeout=200)["trial"]["result"] == "passed"
    assert node("vm", "import", "screenshot", "web")["png"]
    source.set_running(False)
    node("vm", "import", "finish", "web")
    assert "identical" in hosts.h1.run("qemu-img", "compare", str(disk), hosts.show("web")["disks"][0]["path"]).stdout
    guest = Guest(node)
    guest.boots = node.run_text("vm", "serial", "web").count("TINY READY")
    node("vm", "start", "web")
    guest.wait_for_boot()
    node("vm", "migrate", "web", "--target", "h2", "--to-pool", "default", timeout=300)
    seen = guest.run("cd /sys; cat class/dmi/id/product_uuid class/net/eth0/carrier block/vdb/serial")
    assert seen.split() == [UUID, "0", "DATA01"]
