"""The drivers with real KVM and vhost-net, in an emulated host. All tests read the results of one run there."""

from __future__ import annotations

import json
import sys
from typing import Any

import pytest

from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.kvm_host import KvmHost
from tests.support.lab.lab_node import CHECKOUT

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def found() -> dict[str, Any]:
    with KernelHosts(1, memory_mib=1024, kind=KvmHost) as lab:
        (host,) = lab.hosts
        assert isinstance(host, KvmHost)
        host.start_libvirt()
        done = host.run("env", "-C", CHECKOUT, sys.executable, "-m", "tests.support.lab.kvm_scenario", timeout=900)
        return dict(json.loads(done.stdout))


def test_probe_finds_kvm(found: dict[str, Any]) -> None:
    assert found["probe"] == "kvm"


def test_guest_runs_with_kvm_and_vhost_net(found: dict[str, Any]) -> None:
    assert (found["state"], found["has_kvm"], found["has_vhost"]) == (["running", "booted"], True, True)


@pytest.mark.xfail(strict=True, reason="the driver reports a pause without a reason")
def test_guest_that_kvm_has_stopped_is_not_taken_for_a_paused_one(found: dict[str, Any]) -> None:
    assert found["state_after_failure"] != ["paused", ""]


@pytest.mark.xfail(strict=True, reason="host-passthrough gives svm to each guest")
def test_guest_gets_no_nested_virtualization_by_default(found: dict[str, Any]) -> None:
    assert not found["has_svm"]
