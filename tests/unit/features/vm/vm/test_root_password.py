"""The password of a new VM: what is refused, and which seeds have its hash."""

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.vm.repair.access import SetGuestPassword
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.repair.root_password_handlers import hash_password
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.hypervisor.cloud_init_iso import read_iso
from tests.unit.features.vm.vm.on_host.test_reconciler import harness
from tests.unit.features.vm.vm.test_growth import started
from tests.unit.features.vm.vm.test_tasks import do
from tests.unit.hypervisor.test_boot_hooks import parts, seed

__all__ = ["harness"]

OWN_PASSWORD = "#cloud-config\npassword: other\n"


@pytest.mark.parametrize(
    ("password", "user_data"), [("1234567", ""), ("ş" * 37, ""), ("two long\nlines", ""), ("long enough", OWN_PASSWORD)]
)
def test_refusal_does_not_repeat_the_password(password, user_data):
    with pytest.raises(Invalid) as refusal:
        hash_password(password, user_data)
    assert password not in refusal.value.detail


@pytest.mark.parametrize(("user_data", "has_hash"), [("#!/bin/sh\ntrue\n", True), (OWN_PASSWORD, False)])
def test_seed_has_the_hash_beside_user_data_without_passwords(user_data, has_hash):
    user, own = parts(seed(password_hash="HASH", user_data=user_data))
    assert (user, "HASH" in own) == (user_data, has_hash)


async def test_rebuild_sets_the_password_until_it_is_replaced_and_a_clone_never(harness):
    def has_hash(vm):
        return b"HASH" in read_iso(harness.context.seed_path(vm))["user-data"]

    vm = await started(harness, password="HASH")
    assert await do(harness, CloneVm(vm=vm, name="copy")) == "done"
    assert (has_hash(vm), has_hash(harness.row("SELECT id FROM vm WHERE name = 'copy'")["id"])) == (True, False)
    for user in ("ada", "root"):
        assert await do(harness, SetGuestPassword(vm=vm, user=user, password="another")) == "done"
        assert await do(harness, RebuildVm(vm=vm, confirm=True)) == "done"
        assert has_hash(vm) == (user != "root")
