"""A VM that returns from a backup meets what its deletion has kept for the retained disks."""

from pathlib import Path

import pytest

from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, outcome, with_destination
from tests.simulation.walk.test_vm_restores import create_with_firmware, restore

KEPT = "/var/lib/girginosvm/retained-firmware"


def kept_texts(node):
    return {path.read_text() for path in Path(node.host.path(KEPT)).rglob("*") if path.is_file()}


@pytest.mark.parametrize("backup_has_firmware", [True, False])
@with_destination
async def test_tpm_and_variables_of_retained_disks_outlast_the_restored_vm(run, backup_has_firmware):
    if backup_has_firmware:
        await create_with_firmware(run)
    name, node = "db" if backup_has_firmware else "web", run.cluster.node("h1")
    vm, saved = run.find_vm(name).id, await back_up(run, name)
    await step(run, "DestroyVm", vm=name, force=True)
    newer = {"tpms": "newer key", "uefi_variables": "newer boot entry"}
    for section, text in newer.items():
        with node.host.state.edit(section) as files:
            files[vm] = text

    run.world.archive.is_away = True
    await step(run, "RestoreBackup", backup=saved.backup, node="h1")
    assert outcome(run, "vm.restore") == "destination-failed"
    assert {section: node.host.state.section(section).get(vm) for section in newer} == newer

    run.world.archive.is_away = False
    await restore(run, saved, node="h1")
    await step(run, "DestroyVm", vm=name, force=True, purge=True)
    assert kept_texts(node) == set(newer.values())
