"""What an operator does with one running VM, on real libvirt and QEMU. The guest is checked through its console."""

import asyncio
from pathlib import Path

import pytest

from girginosvm.hypervisor.cloud_init_iso import build_iso
from tests.support import consoles, vnc_client
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, CommandError, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest
from tests.support.node_processes import LocalApi

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def node(host: LabHost, tiny: Path) -> LabNode:
    lab_node = LabNode(host)
    lab_node.write_settings({"tiny": tiny})
    lab_node.start()
    lab_node("image", "pull", "tiny")
    lab_node("net", "pool", "add", *NETWORK_OPTIONS)
    return lab_node


@pytest.fixture(scope="module")
def web(node: LabNode) -> Guest:
    node("vm", "create", "web", "--image", "tiny", "--network", "lab", "--memory", "192")
    guest = Guest(node)
    guest.wait_for_boot()
    return guest


def test_running_guest_gets_and_loses_a_disk_and_an_interface(node: LabNode, web: Guest) -> None:
    node("vm", "disk", "add", "web", "--size", "1")
    web.wait_for("cat /sys/block/vdc/size", str(2**21))
    node("vm", "disk", "resize", "web", "--number", "1", "--size", "2")
    web.wait_for("cat /sys/block/vdc/size", str(2**22))
    node("vm", "nic", "add", "web", "--network", "lab")
    web.wait_for("cat /sys/class/net/eth1/address", node("vm", "show", "web")["nics"][1]["mac"])
    node("vm", "nic", "rm", "web", "--number", "1")
    node("vm", "disk", "rm", "web", "--number", "1", "--yes")
    assert web.run("ls /sys/block /sys/class/net | grep -e vd -e eth") == "vda vdb eth0"
    assert [disk["size_gb"] for disk in node("storage", "disk", "list")] == [2]
    assert not node("vm", "show", "web")["restart_needed"]


def test_limits_apply_to_running_vm(node: LabNode, web: Guest) -> None:
    node("vm", "set", "web", "--disk-iops", "500")
    assert "<total_iops_sec>500<" in web.definition()
    node("vm", "set", "web", "--disk-iops", "0")
    assert "iotune" not in web.definition()


async def test_vnc_shows_the_screen_and_the_guest_gets_its_keys(node: LabNode, web: Guest) -> None:
    # Instead of restarting, the kernel answers Ctrl-Alt-Del with a signal for the process that reads the keyboard.
    reader = 'trap "echo ctrl-alt-del" INT; echo $$ >cad_pid; echo 0 >ctrl-alt-del; while :; do head -1; done'
    web.run(f"cd /proc/sys/kernel; openvt -c 1 -- sh -c 'exec >/typed; {reader}'")
    web.wait_for("cat /proc/sys/kernel/ctrl-alt-del", "0")
    api = LocalApi(node.host.root)
    async with asyncio.timeout(120):
        screen = vnc_client.VncClient(await consoles.connect(api, consoles.create_ticket(api, "web", "vnc")))
        await screen.handshake()
        assert len(set(await screen.read_frame())) > 1
        await screen.press(vnc_client.CONTROL, vnc_client.ALT, vnc_client.DELETE)
        for key in (*b"hello", vnc_client.RETURN):
            await screen.press(key)
        await asyncio.to_thread(web.wait_for, "sort /typed", "ctrl-alt-del hello")
        await screen.close()


def test_revert_with_memory_continues_the_guest_and_clone_has_the_snapshot(node: LabNode, web: Guest) -> None:
    web.run("echo old >/disk/state")  # not flushed: the guest agent does that
    wait_until(lambda: node("vm", "show", "web")["agent"], 60, "the guest agent")
    node("vm", "snapshot", "create", "web", "--name", "cold")
    web.run("echo warm | tee /disk/state >/in-memory")
    node("vm", "snapshot", "create", "web", "--name", "warm", "--memory")
    assert [row["consistency"] for row in node("vm", "snapshot", "list", "web")] == ["frozen", "memory"]
    web.run("echo new | tee /disk/state >/in-memory; sync")
    node("vm", "snapshot", "revert", "web", "--name", "warm", "--yes")
    assert web.run("sync; echo 3 >/proc/sys/vm/drop_caches; cat /disk/state /in-memory") == "warm warm"
    assert node.host.answers_ping(node("vm", "show", "web")["addresses"][0])

    node("vm", "clone", "web", "copy", "--snapshot", "cold")
    copy = Guest(node, "copy")
    copy.wait_for_boot()
    assert copy.run("hostname; cat /disk/state") == "copy old"
    node("vm", "delete", "copy", "--force", "--purge", "--yes")


def test_revert_boots_from_old_disk_with_new_size_and_iso(node: LabNode, web: Guest, tmp_path: Path) -> None:
    (tmp_path / "tools.iso").write_bytes(build_iso({"readme": b"from the drive"}))
    node("image", "upload", "tools", "--file", str(tmp_path / "tools.iso"))
    node("vm", "set", "web", "--vcpu", "2", "--iso", "tools")
    assert node("vm", "show", "web")["restart_needed"]
    with pytest.raises(CommandError, match="does not fit"):
        node("vm", "snapshot", "revert", "web", "--name", "warm", "--yes")
    node("vm", "snapshot", "revert", "web", "--name", "cold", "--yes")
    web.wait_for_boot()
    assert web.run("nproc; cat /disk/state") == "2 old"
    iso = node("image", "show", "tools")["id"]
    assert (iso in web.definition(), node("vm", "show", "web")["restart_needed"]) == (True, False)
    node("vm", "set", "web", "--iso", "")
    assert iso not in web.definition()


def test_deleted_snapshots_leave_a_sound_disk(node: LabNode, web: Guest) -> None:
    for name in ("cold", "warm"):
        node("vm", "snapshot", "rm", "web", "--name", name, "--yes")
    disk = Path(node.host.root, node("vm", "show", "web")["disks"][0]["path"].lstrip("/"))
    assert node.host.run("qemu-img", "snapshot", "-U", "-l", str(disk)).stdout == ""
    assert node.host.run("find", str(disk.parent), "-name", "*.memory").stdout == ""
    assert web.run("cat /disk/state") == "old"


def test_top_shows_the_running_vm(node: LabNode, web: Guest) -> None:
    (row,) = wait_until(lambda: node("vm", "top"), 60, "two samples")
    assert (row["name"], row["cpu_percent"] > 0, 0 < row["memory_bytes"] <= 192 << 20) == ("web", True, True)


def test_rebuild_replaces_the_disk_and_keeps_the_address(node: LabNode, web: Guest) -> None:
    (address,) = node("vm", "show", "web")["addresses"]
    node("vm", "rebuild", "web", "--confirm", "--purge")
    web.wait_for_boot()
    assert web.run("ls /disk | grep -c state") == "0"
    assert node.host.fetch_page(address) == "tiny web"
