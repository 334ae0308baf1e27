"""Dedicated cores, Secure Boot and the TPM on real libvirt and QEMU. Pinning is read from the kernel."""

import os
from contextlib import suppress
from pathlib import Path

import pytest

from girginosvm.hypervisor.cloud_init_iso import build_iso
from tests.support.lab.cluster import LabCluster
from tests.support.lab.efi_disks import PROGRAMS, efi_disk
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, CommandError, LabNode
from tests.support.lab.namespaces import wait_until
from tests.support.lab.serial_guest import Guest

pytestmark = pytest.mark.lab

OPTIONS = ("--network", "lab", "--image", "unsigned")
REFUSED = "Access Denied"


@pytest.fixture(scope="module")
def node(host: LabHost) -> LabNode:
    lab_node = LabNode(host)
    lab_node.write_settings({"unsigned": efi_disk("unsigned")})
    lab_node.start()
    lab_node("image", "pull", "unsigned")
    lab_node("net", "pool", "add", *NETWORK_OPTIONS)
    return lab_node


def qemu_of(node: LabNode, vm: str) -> int:
    (pid,) = node.pids("-uuid", node("vm", "show", vm)["id"])
    return pid


def allowed_cpus(pid: int) -> set[int]:
    """Those of QEMU's main thread and vCPUs. For the others libvirt needs cgroups, which a virtual host lacks."""
    threads = [int(file.parent.name) for file in Path(f"/proc/{pid}/task").glob("*/comm") if is_vcpu(file)]
    assert threads
    return set().union(*map(os.sched_getaffinity, (pid, *threads)))


def is_vcpu(name_file: Path) -> bool:
    with suppress(OSError):  # a worker thread has ended
        return name_file.read_text().startswith("CPU ")
    return False


def wait_for_firmware(node: LabNode, vm: str, *outputs: str, after: int = 0) -> str:
    """The first of ``outputs`` that the serial port shows, after so many characters."""

    def find() -> str:
        text = node.run_text("vm", "serial", vm)[after:]
        return min((output for output in outputs if output in text), key=text.index, default="")

    return wait_until(find, 180, f"the firmware of {vm}")


def tpm_state(node: LabNode, vm: str) -> Path:
    return node.host.state / "libvirt/swtpm" / vm / "tpm2/tpm2-00.permall"


def test_dedicated_core_is_used_by_its_vm_only(node: LabNode) -> None:
    if not node("node", "numa")[0]["free_cpus"]:
        with pytest.raises(CommandError, match="numa-node-full"):  # the only core stays with the host
            node("vm", "create", "own", *OPTIONS, "--plan", "vds-1")
        return
    node("vm", "create", "shared", *OPTIONS, "--memory", "64")
    shared = qemu_of(node, "shared")
    everywhere = allowed_cpus(shared)
    node("vm", "create", "own", *OPTIONS, "--plan", "vds-1")
    pinning, own = node("vm", "show", "own")["pinning"], qemu_of(node, "own")
    assert allowed_cpus(own) == set(pinning["cpus"]) < everywhere
    assert f"bind:{pinning['numa_node']}" in Path(f"/proc/{own}/numa_maps").read_text()
    arguments = Path(f"/proc/{own}/cmdline").read_text()
    assert f'"aio":"{node("node", "numa")[0]["disk_io"]}"' in arguments
    assert '"rx_queue_size":1024' in arguments
    wait_until(lambda: allowed_cpus(shared).isdisjoint(pinning["cpus"]), 30, "the other VM to leave the core")
    node("vm", "delete", "own", "--force", "--purge", "--yes")
    wait_until(lambda: allowed_cpus(shared) >= everywhere, 30, "the other VM to use all cores again")
    node("vm", "delete", "shared", "--force", "--purge", "--yes")


def test_secure_boot_refuses_unsigned_program_in_existing_vm_and_tpm_stays(node: LabNode) -> None:
    started = PROGRAMS["unsigned"][2]
    vm = node("vm", "create", "locked", *OPTIONS, "--memory", "128", "--firmware", "uefi", "--tpm")["vm"]
    node("vm", "stop", "locked", "--force")  # it has UEFI variables without keys now
    state, printed = tpm_state(node, vm).read_bytes(), len(node.run_text("vm", "serial", "locked"))
    node("vm", "set", "locked", "--secure-boot")
    assert tpm_state(node, vm).read_bytes() == state
    node("vm", "start", "locked")
    assert wait_for_firmware(node, "locked", started, REFUSED, after=printed) == REFUSED
    node("vm", "stop", "locked", "--force")
    node("vm", "set", "locked", "--no-tpm")
    node("vm", "delete", "locked", "--force", "--purge", "--yes")
    assert not tpm_state(node, vm).exists()
    assert not list((node.host.state / "libvirt/qemu/nvram").iterdir())


@pytest.mark.soak
def test_kept_disks_keep_their_tpm(node: LabNode) -> None:
    vm = node("vm", "create", "kept", *OPTIONS, "--memory", "64", "--tpm")["vm"]
    node("vm", "delete", "kept", "--force", "--yes")
    assert tpm_state(node, vm).exists()


@pytest.mark.soak
def test_vm_with_dedicated_core_secure_boot_and_tpm_migrates() -> None:
    started = PROGRAMS["signed"][2]
    with LabCluster(2) as lab:
        lab.start_nodes(efi_disk("signed"))
        lab.join("h2")
        first, second = lab.nodes.values()
        options = ("--image", "tiny", "--network", "lab", "--node", "h1", "--plan", "vds-1", "--firmware", "uefi")
        vm = first("vm", "create", "all", *options, "--secure-boot", "--tpm")["vm"]
        assert wait_for_firmware(first, "all", started, REFUSED) == started
        wait_until(lambda: len(first("node", "numa")) == 2, 90, "the report of h2")
        first("vm", "migrate", "all", "--target", "h2", timeout=300)
        assert allowed_cpus(qemu_of(second, "all")) == set(first("vm", "show", "all")["pinning"]["cpus"])
        free_on_first, free_on_second = (row["free_cpus"] for row in first("node", "numa"))
        assert free_on_first > free_on_second
        assert tpm_state(second, vm).exists()
        wait_until(lambda: not tpm_state(first, vm).exists(), 60, "h1 to delete the TPM")
        first("vm", "stop", "all", "--force")
        printed = len(first.run_text("vm", "serial", "all"))
        first("vm", "start", "all")
        assert wait_for_firmware(second, "all", started, REFUSED, after=printed) == started


@pytest.mark.soak
def test_dedicated_vm_moves_back_and_forth_with_iso_and_snapshots(tiny: Path, tmp_path: Path) -> None:
    with LabCluster(2) as lab:
        lab.start_nodes(tiny)
        lab.join("h2")
        first, second = lab.nodes.values()
        (tmp_path / "tools.iso").write_bytes(build_iso({"readme": b"from the drive"}))
        first("image", "upload", "tools", "--file", str(tmp_path / "tools.iso"))
        options = ("--image", "tiny", "--network", "lab", "--node", "h1", "--plan", "vds-1", "--no-start")
        vm = first("vm", "create", "web", *options)["vm"]
        first("vm", "disk", "add", "web", "--size", "1")
        first("vm", "set", "web", "--iso", "tools")
        first("vm", "start", "web")
        guest = Guest(first)
        guest.wait_for_boot()
        state = "sync; echo 3 >/proc/sys/vm/drop_caches; cat /disk/state; head -c 4 /dev/vdc"
        for name, memory in (("cold", ()), ("warm", ("--memory",)), ("", ())):
            guest.run(f"echo {name or 'last'} | tee /disk/state >/dev/vdc; sync")
            if name:
                first("vm", "snapshot", "create", "web", "--name", name, *memory)
        wait_until(lambda: len(first("node", "numa")) == 2, 90, "the report of h2")
        for target in ("h2", "h1", "h2"):
            pool = lab.hosts[target].root / "var/lib/girginosvm/storage"
            wait_until(lambda pool=pool: not list(pool.glob(f"{vm}*")), 60, "the old files to be deleted")
            first("vm", "migrate", "web", "--target", target, timeout=300)
            assert guest.run(state) == "last last"
        first("vm", "snapshot", "revert", "web", "--name", "warm", "--yes")
        assert guest.run(state) == "warm warm"
        assert allowed_cpus(qemu_of(second, "web")) == set(first("vm", "show", "web")["pinning"]["cpus"])
        first("vm", "snapshot", "revert", "web", "--name", "cold", "--yes")
        guest.wait_for_boot()
        assert guest.run(state) == "cold cold"
        first("vm", "stop", "web", "--force")
        for disk in first("vm", "show", "web")["disks"]:
            lab.hosts["h2"].run("qemu-img", "check", f"{lab.hosts['h2'].root}{disk['path']}")
