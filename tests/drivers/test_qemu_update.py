"""The processor of an AMD host with real KVM, before and after an update of QEMU. All tests share one run."""

from __future__ import annotations

import re
import sys

import msgspec
import pytest

from girginosvm.core.host.processor_types import GuestProcessor, HostProcessor
from girginosvm.features.cluster.processor.compatibility import lacks_to_continue, lost_features
from tests.support.lab import later_qemu
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.kvm_host import KvmHost
from tests.support.lab.lab_node import CHECKOUT

pytestmark = pytest.mark.lab


class Found(msgspec.Struct):
    """``really_has``: QEMU's answer for svm, and for each feature of the old guest that the new host does not list."""

    old_host: HostProcessor
    new_host: HostProcessor
    old_guest: GuestProcessor
    new_guest: GuestProcessor
    really_has: dict[str, bool]
    with_threads: str


@pytest.fixture(scope="module")
def found() -> Found:
    scenario = ("-m", "tests.support.lab.qemu_update_scenario", *later_qemu.install_command())
    with KernelHosts(1, memory_mib=1024, kind=KvmHost) as lab:
        (host,) = lab.hosts
        assert isinstance(host, KvmHost)
        host.start_libvirt()
        done = host.run("env", "-C", CHECKOUT, sys.executable, *scenario, timeout=2400)
        print(done.stdout)
        return msgspec.json.decode(done.stdout, type=Found)


def test_qemu_answers_for_each_machine_type(found: Found) -> None:
    assert [(host.acceleration, host.probe_error) for host in (found.old_host, found.new_host)] == [("kvm", "")] * 2
    assert found.new_host.machine_types[0] not in found.old_host.machine_types
    assert len(msgspec.msgpack.encode(found.new_host)) < 8192


def test_guest_can_continue_although_the_new_host_lists_fewer_features(found: Found) -> None:
    assert set(found.old_guest.features.split()) - set(found.new_host.features)
    assert lacks_to_continue(found.new_host, found.old_guest) is None
    assert not lost_features(found.old_host, found.new_host) & set(found.old_guest.features.split())


def test_guest_of_the_new_qemu_is_recorded_with_the_features_that_it_really_has(found: Found) -> None:
    recorded = found.new_guest.features.split()
    assert found.new_guest.machine_type == found.old_guest.machine_type
    assert {name: name in recorded for name in found.really_has} == found.really_has
    assert any(found.really_has.values())


def test_guest_without_nested_virtualization_is_recorded_without_it(found: Found) -> None:
    assert {"svm", "npt"} <= set(found.old_host.features)
    assert not {"svm", "npt"} & set(found.old_guest.features.split())


def test_guest_with_two_threads_is_told_which_vcpus_share_a_core(found: Found) -> None:
    (options,) = re.findall(r"-cpu (\S+)", found.with_threads)
    assert "topoext=on" in options.split(",")
