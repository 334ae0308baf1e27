"""The drivers with real KVM and vhost-net, in an emulated host. All tests read the results of one run there."""

from __future__ import annotations

import json
import sys
from typing import Any

import pytest

from girginosvm.core.guests.pauses import INTERNAL_ERROR, pause_kind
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


def test_guest_that_kvm_has_stopped_counts_as_crashed_and_starts_again(found: dict[str, Any]) -> None:
    power, reason = found["state_after_failure"]
    assert (power, reason, pause_kind(reason)) == ("paused", INTERNAL_ERROR, "crash")
    assert found["state_after_new_start"] == ["running", "booted"]


def test_guest_has_nested_virtualization_only_if_it_is_allowed_and_its_record_agrees(found: dict[str, Any]) -> None:
    assert (found["nesting_by_default"], found["nesting_if_allowed"]) == ([False, False], [True, True])
