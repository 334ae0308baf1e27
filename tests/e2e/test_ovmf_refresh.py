"""`doctor run-script ovmf-refresh` with real libvirt and OVMF, and what `doctor logs` finds in their logs."""

import os
import signal

import pytest

from girginosvm.cli.diagnostics.logs.files import read_qemu_logs
from girginosvm.cli.diagnostics.logs.findings import Findings
from tests.e2e.test_plans_and_secure_boot import REFUSED, qemu_of, tpm_state, wait_for_firmware
from tests.support.lab.boot_entry_guest import boot_entry_disk
from tests.support.lab.efi_disks import PROGRAMS, efi_disk
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import CHECKOUT, NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]

OPTIONS = ("--network", "lab", "--memory", "128", "--firmware", "uefi")


@pytest.fixture(scope="module")
def node(host: LabHost) -> LabNode:
    lab_node = LabNode(host)
    images = {"unsigned": efi_disk("unsigned"), "installer": boot_entry_disk()}
    lab_node.write_settings(images)
    lab_node.start()
    for name in images:
        lab_node("image", "pull", name)
    lab_node("net", "pool", "add", *NETWORK_OPTIONS)
    return lab_node


@pytest.fixture(autouse=True)
def checkout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(CHECKOUT))


def boot(node: LabNode, vm: str, *outputs: str) -> str:
    """Start a VM, and stop it when it has shown one of ``outputs``. Returns which."""
    printed = len(node.run_text("vm", "serial", vm))
    node("vm", "start", vm)
    shown = wait_for_firmware(node, vm, *outputs, after=printed)
    node("vm", "stop", vm, "--force")
    return shown


def test_guest_that_needs_its_boot_entry_boots_again_after_the_undo(node: LabNode) -> None:
    node("vm", "create", "old", "--image", "installer", *OPTIONS)
    wait_for_firmware(node, "old", "boot number 1")
    node("vm", "snapshot", "create", "old", "--name", "before", "--memory")
    node("vm", "stop", "old", "--force")
    assert "old: has new UEFI variables" in node.run_text("run-script", "ovmf-refresh")
    assert boot(node, "old", "boot number", "failed to load") == "failed to load"
    node("vm", "uefi-reset", "old", "--undo")
    assert boot(node, "old", "boot number 2", "failed to load") == "boot number 2"

    # Saved memory has the variables of its time.
    node.run_text("run-script", "ovmf-refresh")
    node("vm", "snapshot", "revert", "old", "--name", "before", "--yes")
    node("vm", "stop", "old", "--force")
    assert boot(node, "old", "boot number 2", "failed to load") == "boot number 2"


def test_damaged_variables_are_replaced_and_secure_boot_and_tpm_stay(node: LabNode) -> None:
    vm = node("vm", "create", "locked", "--image", "unsigned", *OPTIONS, "--secure-boot", "--tpm")["vm"]
    node("vm", "stop", "locked", "--force")
    (file,) = (node.host.state / "libvirt/qemu/nvram").glob("locked-*")
    file.write_bytes(bytes(file.stat().st_size))
    state = tpm_state(node, vm).read_bytes()
    assert "locked: skipped: it has a TPM" in node.run_text("run-script", "ovmf-refresh")
    node.run_text("run-script", "ovmf-refresh", "--vm", "locked")
    assert (file.exists(), tpm_state(node, vm).read_bytes()) == (False, state)
    assert boot(node, "locked", PROGRAMS["unsigned"][2], REFUSED) == REFUSED


def test_only_a_killed_qemu_is_a_cause_in_its_log(node: LabNode) -> None:
    def causes() -> list[tuple[str, set[str]]]:
        findings = Findings(0)
        assert read_qemu_logs(f"/proc/{node.host.pid}/root", findings).entries
        return [(finding.cause.code, finding.vms) for finding in findings.in_order()]

    vm = node("vm", "create", "killed", "--image", "unsigned", "--network", "lab", "--memory", "64")["vm"]
    assert causes() == []
    os.kill(qemu_of(node, "killed"), signal.SIGKILL)
    assert wait_until(causes, 60, "libvirt to log the end") == [("vm-crashed", {f"killed-{vm[:8]}"})]
