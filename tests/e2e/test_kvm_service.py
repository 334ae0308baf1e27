"""The agent in its own unit on a booted host with KVM. The host has had KVM, but the agent starts without the module.

The tests build on each other. The host needs a whole core: no setting lengthens the time for a scan of the disks.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.kvm_service_host import KvmServiceHost
from tests.support.lab.namespaces import wait_until
from tests.support.unit_devices import allowed_devices

pytestmark = [pytest.mark.lab, pytest.mark.soak, pytest.mark.alone]

TIMEOUT_S = 900


@pytest.fixture(scope="module")
def host() -> Iterator[KvmServiceHost]:
    with KernelHosts(1, memory_mib=2048, kind=KvmServiceHost) as lab:
        (host,) = lab.hosts
        assert isinstance(host, KvmServiceHost)
        host.install()
        host.run("touch", "/var/lib/girginosvm/had-kvm")
        host.run("modprobe", "--remove", "kvm_amd", "kvm", timeout=TIMEOUT_S)
        host.run("test", "!", "-e", "/dev/kvm")
        host.run("systemctl", "start", "girginosvm", timeout=TIMEOUT_S)
        yield host


def wait_for_event(host: KvmServiceHost, kind: str) -> None:
    def has_happened() -> bool:
        time.sleep(5)  # each start of curl takes the only processor from the node
        return any(event["kind"] == kind for event in host.get("/v1/events").get("items", ()))

    wait_until(has_happened, TIMEOUT_S, f"the event {kind}")


def agent_pid(host: KvmServiceHost) -> int:
    return int(host.run("systemctl", "show", "-P", "MainPID", "girginosvm").stdout)


def test_agent_gets_kvm_without_a_restart_when_the_module_is_loaded_later(host: KvmServiceHost) -> None:
    wait_for_event(host, "node.kvm-lost")
    pid = agent_pid(host)
    host.run("modprobe", "kvm_amd", timeout=TIMEOUT_S)
    wait_for_event(host, "node.kvm-back")
    (node,) = host.get("/v1/nodes")["items"]
    assert (node["acceleration"], agent_pid(host)) == ("kvm", pid)


def test_numbers_in_the_units_are_those_of_the_devices(host: KvmServiceHost) -> None:
    host.run("modprobe", "--all", "kvm_amd", "dm_mod", "loop", "fuse", timeout=TIMEOUT_S)
    numbers, names = zip(*(pair for pair in allowed_devices() if pair[1]), strict=True)
    assert tuple(host.run("stat", "--format=/dev/char/%Hr:%Lr", *names).stdout.split()) == numbers


def test_selftest_passes_with_kvm_and_vhost_net(host: KvmServiceHost) -> None:
    done = host.run("girginosvm", "selftest", "--host", timeout=2 * TIMEOUT_S)
    print(done.stdout)
    assert {
        "KVM: ok: VMs run with hardware acceleration",
        "start: ok: QEMU runs as user qemu",
        "vhost-net: ok: QEMU uses it",
        "this host runs VMs",
    } <= set(done.stdout.splitlines())
