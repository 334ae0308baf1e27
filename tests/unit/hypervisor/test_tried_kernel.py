"""The service for packages remembers a kernel as tried only if the host goes off to boot it."""

import contextlib
from unittest.mock import AsyncMock

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.packages import service
from girginosvm.hypervisor.packages.dnf import boot_loader, rpm_database
from girginosvm.hypervisor.packages.dnf.manager import DnfManager
from girginosvm.hypervisor.packages.protocol import Order

RUNNING, SECOND, THIRD = "6.1.0-1.x86_64", "6.2.0-1.x86_64", "6.3.0-1.x86_64"
REFUSED = HostError("program-failed", "Failed to start reboot.target: Connection timed out")


@pytest.fixture
def reboot(tmp_path, monkeypatch):
    """Orders a reboot of a host whose programs are mocks, and returns the kernel that then counts as tried."""
    answers = []
    monkeypatch.setattr(service, "_send", answers.append)
    monkeypatch.setattr(service, "delay_shutdown", lambda: None)
    monkeypatch.setattr(service.running_system, "kernel", lambda: RUNNING)
    monkeypatch.setattr(service.running_system, "vms_with_old_qemu", tuple)
    monkeypatch.setattr(boot_loader, "default_kernel", lambda: RUNNING)
    monkeypatch.setattr(boot_loader, "set_next", AsyncMock())
    monkeypatch.setattr(rpm_database, "is_in_transaction", AsyncMock(return_value=False))
    monkeypatch.setattr(rpm_database, "installed_packages", AsyncMock(return_value=[]))

    async def reboot(kernel, *, error=None, goes_off=True):
        monkeypatch.setattr(service, "run_checked", AsyncMock(side_effect=error))
        monkeypatch.setattr(service.systemd_units, "is_host_going_off", AsyncMock(return_value=goes_off))
        order = Order("reboot", kernel=kernel, boot_id=service.running_system.boot_id())
        with contextlib.nullcontext() if goes_off else pytest.raises(HostError, match="timed out"):
            await service._Service(tmp_path, DnfManager(tmp_path)).serve(order)
        await service._Service(tmp_path, DnfManager(tmp_path)).serve(Order("observe"))
        return answers[-1].software.tried_kernel

    return reboot


async def test_failed_reboot_leaves_the_tried_kernel_as_it_was(reboot):
    assert await reboot(SECOND, error=REFUSED, goes_off=False) == ""
    assert await reboot(SECOND) == SECOND
    assert await reboot(THIRD, error=REFUSED, goes_off=False) == SECOND


async def test_kernel_is_tried_if_the_host_goes_off_although_systemctl_fails(reboot):
    assert await reboot(SECOND, error=REFUSED) == SECOND
