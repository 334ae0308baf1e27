"""A UEFI guest that needs its boot entry fails over and back, with real DRBD, between hosts with different firmware."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.hypervisor.firmware.state_files import read_image
from girginosvm.hypervisor.firmware.variable_store import read_variables
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader
from tests.support.lab.boot_entry_guest import boot_entry_disk, boot_numbers, write_small_firmware
from tests.support.lab.drbd_nodes import DrbdNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.warm_standbys import has_warm_standby, vm_domains

pytestmark = [pytest.mark.lab, pytest.mark.soak]
STALE_AFTER_S = 20
OLD_MACHINE_TYPE = "pc-q35-7.2"


@pytest.fixture
def cluster() -> Iterator[KernelCluster]:
    with KernelCluster(has_small_disks=True) as cluster:
        yield cluster


def serial_log(node: DrbdNode, path: str) -> str:
    command = f"cat {node.root}/var/lib/girginosvm/{path} | tr -cd '[:print:]\\n'"
    return node.host.run("sh", "-c", command).stdout


def variable_files(node: DrbdNode) -> list[Path]:
    return list((node.host.state / "libvirt/qemu/nvram").iterdir())


def tpm_state(node: DrbdNode) -> bytes:
    (file,) = (node.host.state / "libvirt/swtpm").glob("*/tpm2/tpm2-00.permall")
    return file.read_bytes()


def endorsement_certificate(node: DrbdNode) -> bytes:
    """Return the beginning of the certificate, with its key, that a TPM gets when it is created."""
    state = tpm_state(node)
    return state[state.index(b"swtpm-localca") :][:400]


def has_reported_variables(node: DrbdNode) -> bool:
    (file,) = variable_files(node)
    digest = hashlib.sha256(read_variables(asyncio.run(read_image(file)))).hexdigest()
    with contextlib.closing(sqlite.open_reader(node.root / "var/lib/girginosvm/db/state.db")) as db:
        return Reader(db).column("SELECT digest FROM vm_uefi") == [digest]


@pytest.mark.parametrize("has_tpm", [False, True], ids=["warm", "tpm"])
def test_guest_keeps_its_firmware_state_through_failovers_and_drills(cluster: KernelCluster, has_tpm: bool) -> None:
    first, second = cluster.nodes.values()
    small = second.root / "firmware"
    write_small_firmware(small)
    second.host.run("mount", "--bind", str(small), "/usr/share/qemu/firmware")
    first.upload_image("installer", boot_entry_disk())
    settings = {"firmware": "uefi", "tpm": has_tpm, "memory_mb": 128, "start": False}
    vm = cluster.run("/v1/vms", name="uefi", image="installer", node="h1", **settings)["vm"]
    cluster.run(f"/v1/vms/{vm}/settings", machine_type=OLD_MACHINE_TYPE)
    cluster.run(f"/v1/vms/{vm}/start")

    def wait_for_boot(node: DrbdNode, number: int) -> None:
        def has_booted(_: object) -> bool:
            text = serial_log(node, f"serial/{vm}.log")
            assert "No bootable option" not in text, text
            return number in boot_numbers(text)

        cluster.wait_for("/v1/vms", has_booted, f"boot {number} on {node.host.name}")

    def wait_until_protected() -> None:
        def is_protected(reply: dict[str, list[dict[str, str]]]) -> bool:
            return [(row["state"], row["detail"]) for row in reply["items"]] == [("protected", "")]

        cluster.wait_for("/v1/ha/vms", is_protected, "protection")

    def has_made_way(node: DrbdNode) -> bool:
        """A VM with a TPM gets no warm standby."""
        return not vm_domains(node.host) if has_tpm else has_warm_standby(node.host, vm)

    def fail_over(old: DrbdNode, new: DrbdNode, boot: int) -> None:
        cluster.wait_for("/v1/vms", lambda _: has_reported_variables(old), "the report of the variables")
        certificate = endorsement_certificate(old) if has_tpm else b""
        old.power_off()
        wait_for_boot(new, boot)
        if has_tpm:
            assert endorsement_certificate(new) == certificate
        time.sleep(STALE_AFTER_S)  # lab hosts keep their uptime, so a quicker boot would count as a gap in the network
        old.boot()
        wait_until_protected()
        cluster.wait_for("/v1/vms", lambda _: has_made_way(old), "the old VM to make way")
        assert boot - 1 in boot_numbers(serial_log(old, f"takeovers/{vm}/*/{vm}.log"))
        assert list((old.root / "var/lib/girginosvm/takeovers").glob(f"{vm}/*/*_VARS.*"))
        assert not vm_domains(old.host)

    wait_for_boot(first, 1)
    assert "installer deleted" in serial_log(first, f"serial/{vm}.log")
    cluster.run(f"/v1/vms/{vm}/replicas")
    cluster.api.call("POST", "/v1/ha/arm", {})
    wait_until_protected()

    fail_over(first, second, boot=2)
    assert [path.suffix for path in variable_files(second)] == [".qcow2"]
    assert f"machine='{OLD_MACHINE_TYPE}'" in second.host.run("virsh", "dumpxml", vm).stdout
    fail_over(second, first, boot=3)
    assert [path.suffix for path in variable_files(first)] == [".fd"]

    for depth in ("check", "switch", "compare"):
        cluster.run(f"/v1/vms/{vm}/drills", depth=depth)
    events = cluster.api.call("GET", "/v1/events?filter=kind=vm.drill-passed")["items"]
    assert len(events) == 3
